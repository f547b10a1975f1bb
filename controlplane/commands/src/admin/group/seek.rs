//! `pollux group seek`.

use crate::admin::context::Context;
use admin_client::{GroupKind, Seek, SeekPlan, SeekTarget};
use clap::ArgGroup;
use clap::builder::NonEmptyStringValueParser;
use client::{SeekPosition, Subject};
use terminal::{CommandError, CommandResult, POSITION_HELP, Page, Table, optional, parse_past_position};
use wire::ErrorCode;

const EXAMPLES: &str = "\
Examples:
  pollux group seek billing --to '1h ago' --dry-run
  pollux group seek billing --by 1 --topic orders --partition 3
  pollux group seek audit --to start --topic orders --create";

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("target").required(true))]
pub struct SeekArgs {
    /// The name of the group.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    group: String,
    /// Where the group reads next.
    #[arg(long, group = "target", value_name = "POSITION", value_parser = parse_past_position)]
    to: Option<SeekPosition>,
    /// Add this number to each offset. A negative number moves back.
    #[arg(long, group = "target", value_name = "COUNT", allow_negative_numbers = true)]
    by: Option<i64>,
    /// The topics, separated by commas [default: all topics of the group].
    #[arg(long, short, value_delimiter = ',')]
    topic: Vec<String>,
    /// The partitions of each topic, separated by commas [default: all of them].
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topic")]
    partition: Vec<i32>,
    /// Create the group if it is missing.
    #[arg(long, requires = "topic", conflicts_with = "by")]
    create: bool,
    /// Create it as a share group. Without this, it can become a group of any other kind.
    #[arg(long, requires = "create")]
    share: bool,
    /// Only show the new offsets.
    #[arg(long)]
    dry_run: bool,
}

#[derive(serde::Serialize)]
struct Outcome {
    #[serde(flatten)]
    plan: SeekPlan,
    dry_run: bool,
}

pub fn help() -> String {
    format!("{POSITION_HELP}\n\n{EXAMPLES}")
}

impl SeekArgs {
    pub(super) fn run(self, context: &mut Context) -> CommandResult {
        let seek = Seek {
            group: self.group,
            target: self.to.map(SeekTarget::To).or(self.by.map(SeekTarget::By)).expect("clap requires one"),
            topics: self.topic.into_iter().map(|topic| (topic, self.partition.iter().copied().collect())).collect(),
            create: self.create.then_some(if self.share { GroupKind::Share } else { GroupKind::Classic }),
        };
        let plan = context.work("Finding the offsets", |cluster| admin_client::plan_seek(cluster, &seek));
        let plan = plan.map_err(|error| match error.code() {
            Some(ErrorCode::GroupIdNotFound) => error.with_advice("--create with --topic makes a new one"),
            _ => error,
        })?;
        if self.share && plan.kind != GroupKind::Share {
            let SeekPlan { group, kind, .. } = plan;
            return Err(CommandError::Failed(format!("{group} is a {kind} group already; choose another name")));
        }
        if let Some(SeekPosition::Offset(offset)) = self.to {
            check_offset(offset, &plan, &self.partition)?;
        }
        if !self.dry_run {
            context.work("Moving the offsets", |cluster| admin_client::apply_seek(cluster, &plan))?;
        }
        let outcome = Outcome { plan, dry_run: self.dry_run };
        context.output.show(&outcome, |page| outcome.describe(page))
    }
}

/// A forgotten option or a mistyped number must not skip the backlog.
fn check_offset(offset: i64, plan: &SeekPlan, named_partitions: &[i32]) -> CommandResult {
    if named_partitions.is_empty() && plan.offsets.len() > 1 {
        let text = "each partition has its own offsets; add --topic and --partition, or write @ before a time";
        return Err(CommandError::Usage(text.to_owned()));
    }
    let Some(short) = plan.offsets.iter().find(|it| it.new_offset < offset) else { return Ok(()) };
    let partition = Subject::Partition(&short.topic, short.partition);
    Err(CommandError::Failed(format!("{partition} ends at offset {}; `--to end` skips all records", short.new_offset)))
}

impl Outcome {
    fn describe(&self, page: &mut Page) {
        let mut table = Table::new(&["TOPIC", "PARTITION", "OLD-OFFSET", "NEW-OFFSET", "LAG"]);
        for row in &self.plan.offsets {
            table.row(&[&row.topic, &row.partition, &optional(row.old_offset), &row.new_offset, &row.lag]);
        }
        page.table(table);
        if self.plan.offsets.iter().any(|row| row.clamped) {
            page.line("Where the target lies outside a partition, the new offset is the partition's start or end.");
        }
        if self.dry_run {
            page.line("Nothing was changed, because this is a dry run.");
        }
        if let Err(error) = self.plan.ensure_inactive() {
            page.line(&format!("The seek would fail, because {error}."));
        }
    }
}
