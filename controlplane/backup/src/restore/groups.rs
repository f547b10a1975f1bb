//! Restores the offsets that groups had in the restored topics.

use super::report::{Report, some_names};
use super::topics::TopicPlan;
use crate::error::{BackupError, Result};
use crate::format::point::{GroupOffsets, Point};
use crate::pattern::{Pattern, any_matches};
use admin_client::{GroupKind, NewOffset, list_groups, store_offsets};
use base::SortedMap;
use client::{ClientResult, Cluster};
use terminal::Progress;

/// A coordinator writes the offsets of a request as one batch, which must not exceed its limit of 1 MiB.
const BYTES_PER_REQUEST_MAX: usize = 512 << 10;
/// What the record of an offset takes besides the texts.
const RECORD_BYTES: usize = 64;

pub(super) struct GroupPlan<'a> {
    name: &'a str,
    kind: GroupKind,
    /// The new name of the topic, the partition, the offset and its metadata.
    offsets: Vec<(String, i32, i64, &'a str)>,
}

pub(super) fn plan_groups<'a>(
    cluster: &mut Cluster,
    point: &'a Point,
    topics: &[TopicPlan<'_>],
    skipped: &[Pattern],
    report: &mut Report,
) -> Result<Vec<GroupPlan<'a>>> {
    // The offsets in an open topic were restored, and its groups may have gone on since.
    let mut by_source: SortedMap<&str, Vec<&TopicPlan<'_>>> = SortedMap::new();
    for topic in topics.iter().filter(|topic| !topic.is_finished()) {
        by_source.entry(&topic.origin.topic).or_default().push(topic);
    }
    let plain = point.groups.0.iter().map(|group| (group, GroupKind::Classic));
    let all = plain.chain(point.share_groups.iter().map(|group| (group, GroupKind::Share)));
    let mut plans = Vec::new();
    for ((name, offsets), kind) in all.filter(|((name, _), _)| !any_matches(skipped, name)) {
        let plan = GroupPlan::make(name, kind, offsets, &by_source, report);
        plans.extend((!plan.offsets.is_empty()).then_some(plan));
    }
    report.groups = plans.iter().map(|plan| plan.name.to_owned()).collect();
    ensure_free(cluster, &plans)?;
    Ok(plans)
}

impl<'a> GroupPlan<'a> {
    fn make(
        name: &'a str,
        kind: GroupKind,
        stored: &'a GroupOffsets,
        by_source: &SortedMap<&str, Vec<&TopicPlan<'_>>>,
        report: &mut Report,
    ) -> GroupPlan<'a> {
        let mut offsets = Vec::new();
        let mut lowered = 0;
        for (source, partitions) in stored {
            for topic in by_source.get(source.as_str()).into_iter().flatten() {
                for (index, stored) in partitions.iter().filter(|(_, stored)| stored.offset >= 0) {
                    let Some(partition) = topic.stored.partitions.get(*index as usize) else { continue };
                    lowered += usize::from(stored.offset > partition.log.end);
                    let offset = stored.offset.min(partition.log.end);
                    offsets.push((topic.new.name.clone(), *index, offset, stored.metadata.as_str()));
                }
            }
        }
        if lowered > 0 {
            report.notes.push(format!(
                "the group {name} was beyond the end of {lowered} of its partitions, and gets their ends"
            ));
        }
        GroupPlan { name, kind, offsets }
    }
}

fn ensure_free(cluster: &mut Cluster, plans: &[GroupPlan<'_>]) -> Result<()> {
    let existing = list_groups(cluster)?;
    let is_taken = |plan: &&GroupPlan<'_>| {
        existing.binary_search_by(|group| group.name.as_str().cmp(plan.name)).is_ok_and(|index| {
            let group = &existing[index];
            let has_members = !matches!(group.state.as_deref(), Some("Empty" | "Dead"));
            has_members || (group.kind == GroupKind::Share) != (plan.kind == GroupKind::Share)
        })
    };
    let taken: Vec<&str> = plans.iter().filter(is_taken).map(|plan| plan.name).collect();
    if taken.is_empty() {
        return Ok(());
    }
    Err(BackupError::Refused(format!(
        "these groups have members or are of another kind now, so their offsets cannot be restored: {}; stop their \
         consumers, or leave them out with --skip-group",
        some_names(&taken)
    )))
}

pub(super) fn restore_groups(cluster: &mut Cluster, plans: &[GroupPlan<'_>]) -> ClientResult<()> {
    let progress = Progress::counting("Restoring groups");
    for (done, plan) in plans.iter().enumerate() {
        progress.set(done as u64, plans.len() as u64);
        let offsets = plan.offsets.iter().map(|(topic, partition, offset, metadata)| NewOffset {
            topic,
            partition: *partition,
            offset: *offset,
            metadata,
        });
        let offsets: Vec<NewOffset<'_>> = offsets.collect();
        let longest = offsets.iter().map(|it| it.topic.len() + it.metadata.len()).max().unwrap_or(0);
        for part in offsets.chunks(BYTES_PER_REQUEST_MAX.div_ceil(plan.name.len() + longest + RECORD_BYTES)) {
            store_offsets(cluster, plan.name, plan.kind, part)?;
        }
    }
    Ok(())
}
