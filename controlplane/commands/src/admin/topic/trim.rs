//! `pollux topic trim`.

use crate::admin::context::{Context, counted};
use admin_client::TrimPlan;
use base::SortedMap;
use client::{SeekPosition, TopicPartition};
use serde::Serialize;
use terminal::{
    CommandError, CommandResult, Confirmation, POSITION_HELP, Page, Table, format_time, parse_past_position,
};

const EXAMPLES: &str = "Examples:
  pollux topic trim orders --before '7d ago' --dry-run
  pollux topic trim orders --before 1500 --partition 0
  pollux topic trim orders --before end              # empties the topic";

#[derive(clap::Args, Debug)]
#[command(after_help = format!("{POSITION_HELP}\n\n{EXAMPLES}"))]
pub(super) struct Trim {
    /// The name of the topic.
    topic: String,
    /// The first record that stays.
    #[arg(long, value_name = "POSITION", value_parser = parse_past_position)]
    before: SeekPosition,
    /// Only these partitions, separated by commas.
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Only show the new start offsets.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct TrimmedTopic<'a> {
    name: &'a str,
    partitions: &'a [TrimmedPartition],
    dry_run: bool,
}

#[derive(Serialize)]
struct TrimmedPartition {
    partition: i32,
    old_start_offset: i64,
    /// Unknown after an error.
    new_start_offset: Option<i64>,
    end_offset: i64,
    error: Option<String>,
}

impl Trim {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let plan = self.plan(context)?;
        let cuts = plan.cuts();
        let mut results = SortedMap::new();
        if !self.dry_run && !cuts.is_empty() {
            let records = counted(plan.records_max(), "record");
            let amount = format!("up to {records} in {}", counted(cuts.len(), "partition"));
            let limit = match self.before {
                SeekPosition::Time(time) => format!(" before {}", format_time(time)),
                _ => String::new(),
            };
            context.confirm(self.confirmation, &format!("Delete {amount} of the topic {}{limit}?", self.topic))?;
            results = context.work("Deleting records", |cluster| Ok(admin_client::apply_cuts(cluster, &cuts)))?;
        }
        let partitions = plan.partitions.iter().map(|(key, place)| {
            let result = results.get(key).cloned().unwrap_or(Ok(place.nearest()));
            TrimmedPartition {
                partition: key.partition,
                old_start_offset: place.start,
                new_start_offset: result.as_ref().ok().copied(),
                end_offset: place.end,
                error: result.err().map(|error| error.to_string()),
            }
        });
        let partitions: Vec<TrimmedPartition> = partitions.collect();
        let topic = TrimmedTopic { name: &self.topic, partitions: &partitions, dry_run: self.dry_run };
        let shown = context.output.show(&topic, |page| self.describe(&partitions, page));
        results.into_values().try_for_each(|result| result.map(drop))?;
        shown
    }

    fn plan(&self, context: &mut Context) -> CommandResult<TrimPlan> {
        let is_offset = matches!(self.before, SeekPosition::Offset(_));
        let mut partitions: Vec<_> =
            self.partition.iter().map(|index| TopicPartition::new(&self.topic, *index)).collect();
        if partitions.is_empty() {
            partitions = context.work("Reading the topic", |cluster| cluster.topic(&self.topic))?.topic_partitions();
            if is_offset && partitions.len() > 1 {
                return Err(CommandError::Usage("each partition has its own offsets; add --partition".to_owned()));
            }
        }
        let plan = context.work("Reading the offsets", |cluster| TrimPlan::new(cluster, &partitions, self.before))?;
        match plan.overshot() {
            Some((key, end)) => {
                Err(CommandError::Failed(format!("{} ends at offset {end}; `--before end` empties it", key.subject())))
            }
            None => Ok(plan),
        }
    }

    fn describe(&self, partitions: &[TrimmedPartition], page: &mut Page) {
        let mut table = Table::new(&["PARTITION", "OLD-START", "NEW-START", "END"]);
        for row in partitions {
            let start = row.new_start_offset.map_or_else(|| "unknown".to_owned(), |offset| offset.to_string());
            table.row(&[&row.partition, &row.old_start_offset, &start, &row.end_offset]);
        }
        page.table(table);
        if self.dry_run {
            page.line("This was a dry run, so nothing was deleted.");
        }
    }
}
