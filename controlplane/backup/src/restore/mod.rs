//! `pollux backup restore`.

mod acls;
mod administration;
mod appender;
mod batches;
mod brokers;
mod groups;
mod plan;
mod records;
mod report;
mod space;
mod topics;
mod trial;
mod wishes;

use crate::error::{BackupError, Result};
use crate::origin::read_origins;
use crate::pace::{Pace, RateOption};
use crate::points::Points;
use crate::scan::AtGap;
use crate::store::{Store, StoreArgs};
use admin_client::{AclAction, is_allowed_on_cluster};
use client::Cluster;
use commands::{Context, counted};
use plan::Plan;
use report::Report;
use terminal::{CommandError, CommandResult, Confirmation};
use tier_process::StoreAccess;
use tier_tools::LocalNode;
use wishes::Wishes;

#[derive(clap::Args, Debug)]
pub(crate) struct Restore {
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    wishes: Wishes,
    #[command(flatten)]
    rate: RateOption,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Restore {
    pub fn run(self, context: &mut Context, local: LocalNode) -> CommandResult {
        let store = self.store.open(StoreAccess::ReadOnly, local)?;
        let points = Points::list(&store)?;
        let mut cluster = Cluster::connect(&context.config()?)?;
        if !is_allowed_on_cluster(&mut cluster, AclAction::Alter)? {
            let text = "a restore needs the right to alter the cluster; log in as an administrator, best a super user";
            return Err(CommandError::Failed(text.to_owned()));
        }
        let mut listed = cluster.metadata(None)?.topics;
        listed.retain(|_, topic| !topic.as_ref().is_ok_and(|topic| topic.is_internal));
        let existing = read_origins(&mut cluster, &Vec::from_iter(listed.into_keys()))?;
        let point = self.wishes.choose_point(&points, &existing)?;
        let sources = self.wishes.sources(&point, &points)?;
        let (plan, mut report) = Plan::make(&mut cluster, &point, &sources, &self.wishes, &existing)?;
        let changes_nothing = self.dry_run || plan.is_done;
        if changes_nothing || !context.output.json {
            context.output.show(&report, |page| report.describe_plan(page))?;
        }
        if let Some(obstacle) = plan.obstacle {
            return Err(CommandError::Failed(obstacle));
        }
        if changes_nothing {
            return Ok(());
        }
        let question = format!("Restore {} from the point {}?", counted(plan.topics.len(), "topic"), point.number);
        self.confirmation.ask(&format!("Cluster {}: {question}", cluster.config().bootstrap()[0]))?;
        let at_gap = if self.wishes.accept_gaps { AtGap::GoOn } else { AtGap::Stop };
        carry_out(&mut cluster, &store, &plan, at_gap, &mut Pace::new(self.rate), &mut report).map_err(|error| {
            let advice = match error {
                BackupError::Damaged { .. } if at_gap == AtGap::Stop => {
                    "to restore all that is intact, add --accept-gaps; to use another point, first delete the topics \
                     that are not finished"
                }
                BackupError::Damaged { .. } => "to use another point, first delete the topics that are not finished",
                _ => "to go on, run the same command again",
            };
            CommandError::Failed(format!("{}; {advice}", CommandError::from(error)))
        })?;
        context.output.show(&report, |page| report.describe_result(page))
    }
}

/// Each step may be repeated. The topics open last, so open topics prove that all other steps were done.
fn carry_out(
    cluster: &mut Cluster,
    store: &Store,
    plan: &Plan<'_>,
    at_gap: AtGap,
    pace: &mut Pace,
    report: &mut Report,
) -> Result<()> {
    // The ACLs come first, so that no record can be read without them.
    plan.acls.restore(cluster)?;
    plan.administration.restore_settings(cluster)?;
    let unfinished: Vec<_> = plan.topics.iter().filter(|topic| !topic.is_finished()).collect();
    topics::create_closed(cluster, &unfinished)?;
    report.gaps = records::restore_records(cluster, store, plan.point, &unfinished, at_gap, pace)?;
    groups::restore_groups(cluster, &plan.groups)?;
    plan.administration.restore_quotas(cluster, report)?;
    topics::open(cluster, &unfinished)?;
    report.finish();
    Ok(())
}
