//! `pollux backup restore`.

mod administration;
mod appender;
mod batches;
mod groups;
mod plan;
mod records;
mod report;
mod topics;

use crate::error::{BackupError, Result};
use crate::origin::read_origins;
use crate::pace::{Pace, RateOption};
use crate::pattern::Pattern;
use crate::points::Points;
use crate::store::{Store, StoreArgs};
use client::{AclAction, Cluster, is_allowed_on_cluster};
use commands::{CommandError, CommandResult, Confirmation, Context, counted, parse_time};
use plan::{Plan, TopicChoice, Wishes};
use report::Report;
use tier_process::StoreAccess;
use tier_tools::LocalNode;

#[derive(clap::Args, Debug)]
pub(crate) struct Restore {
    #[command(flatten)]
    store: StoreArgs,
    /// The restore point. The default is that of an interrupted restore, or else the newest that has the chosen topics.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
    /// Take the last restore point before this time, such as '10m ago', 14:30 or 2026-05-01T14:30:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_moment, conflicts_with = "point")]
    at: Option<i64>,
    /// Restore only these topics and the offsets in them. A `*` stands for any text, and NAME=NEW gives a topic another
    /// name. May be repeated.
    #[arg(long, value_name = "NAME[=NEW]")]
    topic: Vec<TopicChoice>,
    /// Leave these topics out. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<Pattern>,
    /// Leave the offsets of these groups out. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    skip_group: Vec<Pattern>,
    /// The default is that of each topic, or the number of running brokers if that is lower.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    #[command(flatten)]
    rate: RateOption,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn parse_moment(text: &str) -> Result<i64, String> {
    parse_time(text).ok_or_else(|| "write a time such as '10m ago', 14:30 or 2026-05-01T14:30:00Z".to_owned())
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
        let wishes = Wishes {
            point: self.point,
            time_ms: self.at,
            topics: self.topic,
            excluded: self.exclude,
            skipped_groups: self.skip_group,
            replication_factor: self.replication_factor,
        };
        let names: Vec<String> = cluster.metadata(None)?.topics.into_keys().collect();
        let existing = read_origins(&mut cluster, &names)?;
        let point = wishes.choose_point(&points, &existing)?;
        let (plan, mut report) = Plan::make(&mut cluster, &point, &wishes, &existing)?;
        let changes_nothing = self.dry_run || plan.is_done;
        if changes_nothing || !context.output.json {
            context.output.show(&report, |page| report.describe_plan(page))?;
        }
        if changes_nothing {
            return Ok(());
        }
        let question = format!("Restore {} from the point {}?", counted(plan.topics.len(), "topic"), point.number);
        self.confirmation.ask(&format!("Cluster {}: {question}", cluster.config().bootstrap()[0]))?;
        let planned = report.shown();
        carry_out(&mut cluster, &store, &plan, &mut Pace::new(self.rate), &mut report).map_err(|error| {
            let advice = match error {
                BackupError::Damaged { .. } => "to use another point, first delete the topics that are not finished",
                _ => "to go on, run the same command again",
            };
            CommandError::Failed(format!("{}; {advice}", CommandError::from(error)))
        })?;
        context.output.show(&report, |page| report.describe_result(page, planned))
    }
}

/// Each step may be repeated. The topics open last, so open topics prove that all other steps were done.
fn carry_out(
    cluster: &mut Cluster,
    store: &Store,
    plan: &Plan<'_>,
    pace: &mut Pace,
    report: &mut Report,
) -> Result<()> {
    // The ACLs come first, so that no record can be read without them.
    plan.administration.restore_rules(cluster, report)?;
    let unfinished: Vec<_> = plan.topics.iter().filter(|topic| !topic.is_finished()).collect();
    topics::create_closed(cluster, &unfinished)?;
    records::restore_records(cluster, store, plan.point, &unfinished, pace)?;
    groups::restore_groups(cluster, &plan.groups)?;
    plan.administration.restore_quotas(cluster, report)?;
    topics::open(cluster, &unfinished, report)?;
    report.finish();
    Ok(())
}
