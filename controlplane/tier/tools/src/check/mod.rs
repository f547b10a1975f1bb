//! `pollux tier check`.

mod gaps;
mod inspection;
mod orphans;
mod report;

use crate::inventory::Inventory;
use crate::metadata::{SegmentRecords, now};
use crate::store::{LocalNode, OpenStore, StoreSources, failed};
use commands::{Context, counted};
use gaps::LocalStarts;
use orphans::Orphans;
use report::Report;
use std::time::Duration;
use terminal::{CommandError, CommandResult, Confirmation, Progress, format_size};
use tier_manager::SegmentState;
use tier_process::StoreAccess;

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux tier check --config /etc/pollux/pollux.toml
  pollux tier check --set tier.store=/mnt/tier --verify --remove-orphans

The exit code is 1 if the check finds a problem or fails. Orphans are no problem.")]
pub(crate) struct Check {
    #[command(flatten)]
    store: StoreSources,
    /// Download every segment, and verify its checksums.
    #[arg(long)]
    verify: bool,
    /// Delete the objects of this cluster that belong to no live segment or running copy.
    #[arg(long)]
    remove_orphans: bool,
    /// Only objects of at least this age are orphans.
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = client::parse_duration)]
    older_than: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Check {
    /// A broker records a copy before it writes objects, and a deletion before it removes them. So an object must be in
    /// the listing if its segment is finished both before and after, and the later metadata knows each listed object.
    pub async fn run(self, context: &mut Context, local: LocalNode) -> CommandResult {
        let store =
            self.store.open(if self.remove_orphans { StoreAccess::ReadWrite } else { StoreAccess::ReadOnly }, local)?;
        let before = SegmentRecords::load(context, None)?;
        let modified_max = now().saturating_sub(self.older_than.as_millis().try_into().unwrap_or(i64::MAX));
        let progress = Progress::waiting("Listing the store");
        let inventory = Inventory::new(store.layout, store.list("").await?);
        drop(progress);
        let finished: Vec<_> = before.in_state(SegmentState::CopyFinished).collect();
        let mut suspects = inspection::inspect_all(&store, &inventory, &finished, self.verify).await?;

        let listed = inventory.segments.keys().map(|name| name.topic_name.as_str());
        let names = listed.chain(before.catalog.partitions().map(|(_, partition)| partition.topic_name())).collect();
        let starts = context.work("Reading the offsets", |cluster| LocalStarts::read(cluster, &names))?;
        let after = SegmentRecords::load(context, None)?;
        let gaps = context.work("Reading the offsets", |cluster| starts.gaps(cluster, &after))?;
        suspects.retain(|(segment, _)| after.state(segment.partition, segment.id) == Some(SegmentState::CopyFinished));

        let cluster = context.work("Reading the topics", |cluster| cluster.metadata(None))?;
        let orphans = Orphans::find(&store, &inventory, &after, &cluster, modified_max).await?;
        let gap_doubt = (!gaps.is_empty()).then(|| "the metadata lacks segments that partitions need".to_owned());
        let mut report = Report {
            segments: finished.len(),
            bytes: finished.iter().map(|segment| u64::from(segment.bytes)).sum(),
            running_copies: after.in_state(SegmentState::CopyStarted).count(),
            problems: suspects.into_iter().flat_map(|(_, problems)| problems).chain(gaps).collect(),
            orphans: orphans.objects().map(Into::into).collect(),
            orphan_bytes: orphans.objects().map(|object| object.bytes).sum(),
            removed: 0,
            incomplete_metadata: after.doubt.or(gap_doubt),
            recent_objects: orphans.recent_objects,
            foreign_objects: orphans.foreign_objects,
            unknown_objects: inventory.unknown_objects,
        };
        let removal = self.remove(context, &store, &orphans, &mut report).await;
        context.output.show(&report, |page| report.describe(page))?;
        removal?;
        if report.problems.is_empty() { Ok(()) } else { Err(CommandError::Reported) }
    }

    async fn remove(
        &self,
        context: &mut Context,
        store: &OpenStore,
        orphans: &Orphans<'_>,
        report: &mut Report<'_>,
    ) -> CommandResult {
        if !self.remove_orphans || report.orphans.is_empty() {
            return Ok(());
        }
        if let Some(why) = &report.incomplete_metadata {
            return Err(failed(format!("nothing was removed, because {why}; the objects may still be needed")));
        }
        let count = counted(report.orphans.len(), "orphan");
        let question = format!("Delete {count} with {} from {}?", format_size(report.orphan_bytes), store.location);
        self.confirmation.preview(report.orphan_table())?;
        context.confirm(self.confirmation, &question)?;
        orphans.remove(store, &mut report.removed).await
    }
}
