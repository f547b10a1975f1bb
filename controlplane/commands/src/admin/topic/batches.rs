//! `pollux topic batches`.

use crate::admin::context::{Context, counted};
use admin_client::BatchFacts;
use clap::value_parser;
use client::{ClientResult, Cluster, OffsetSpec, SeekPosition, TopicPartition};
use serde::Serialize;
use std::ops::Range;
use terminal::{
    CommandError, CommandResult, POSITION_HELP, Page, Table, format_time, joined, optional, parse_position,
};

/// The command keeps its whole list in memory.
const COUNT_MAX: i64 = 1_000_000;
const EXAMPLES: &str = "Examples:
  pollux topic batches orders --partition 0
  pollux topic batches orders --partition 3 --from end-1000 --node 2
  pollux topic batches orders --partition 3 --from '1h ago' --count 5000 --json | jq '.batches[].size_bytes'";

#[derive(clap::Args, Debug)]
#[command(after_help = format!("{POSITION_HELP}\n\n{EXAMPLES}"))]
pub(super) struct Batches {
    /// The name of the topic.
    topic: String,
    /// The partition. A topic with only one needs no number.
    #[arg(long, short, value_name = "NUMBER")]
    partition: Option<i32>,
    /// Begin with the batch that has this position.
    #[arg(long, value_name = "POSITION", value_parser = parse_position, default_value = "start")]
    from: SeekPosition,
    /// Leave out the batches that begin at this position or later.
    #[arg(long, value_name = "POSITION", value_parser = parse_position, default_value = "end")]
    until: SeekPosition,
    /// Stop after so many batches.
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 100)]
    #[arg(value_parser = value_parser!(u32).range(1..=COUNT_MAX))]
    count: u32,
    /// Read the replica on this broker [default: the leader].
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
}

#[derive(Serialize)]
struct Listing {
    #[serde(flatten)]
    partition: TopicPartition,
    batches: Vec<BatchFacts>,
    /// Where the rest of the range begins. `None` if the list is complete.
    next_offset: Option<i64>,
}

impl Batches {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let partition = self.partition(context)?;
        let range = context.work("Reading the offsets", |cluster| {
            let mut offset = |position| {
                let offsets = client::offsets_at(cluster, std::slice::from_ref(&partition), position, OffsetSpec::End);
                offsets.map(|offsets| offsets[&partition])
            };
            Ok(offset(self.from)?..offset(self.until)?)
        })?;
        if range.start > range.end {
            return Err(CommandError::Usage("--until lies before --from; swap them".to_owned()));
        }
        let mut listing = Listing { partition, batches: Vec::new(), next_offset: None };
        let outcome = context.work("Reading the batches", |cluster| self.read(cluster, range, &mut listing));
        if outcome.is_ok() || !listing.batches.is_empty() {
            context.output.show(&listing, |page| listing.describe(page))?;
        }
        Ok(outcome?)
    }

    fn partition(&self, context: &mut Context) -> CommandResult<TopicPartition> {
        let topic = context.work("Reading the topic", |cluster| cluster.topic(&self.topic))?;
        let Ok([partition]) = <[TopicPartition; 1]>::try_from(topic.chosen_partitions(self.partition.as_slice())?)
        else {
            let partitions = counted(topic.partitions.len(), "partition");
            return Err(CommandError::Usage(format!("the topic {} has {partitions}; add --partition", topic.name)));
        };
        let found = topic.partitions.iter().filter(|it| it.partition == partition.partition);
        let replicas: Vec<i32> = found.flat_map(|it| it.replicas.clone()).collect();
        if let Some(node) = self.node.filter(|node| !replicas.contains(node)) {
            let text =
                format!("node {node} has no replica of {}; name one of {}", partition.subject(), joined(replicas));
            return Err(CommandError::Failed(text));
        }
        context.ensure_running(self.node)?;
        Ok(partition)
    }

    /// After an error, the listing has the batches before it.
    fn read(&self, cluster: &mut Cluster, range: Range<i64>, listing: &mut Listing) -> ClientResult<()> {
        let mut next = range.start;
        while next < range.end {
            listing.next_offset = Some(next);
            let room = self.count as usize - listing.batches.len();
            if room == 0 {
                return Ok(());
            }
            let batches = admin_client::fetch_batches(cluster, &listing.partition, self.node, next)?;
            if batches.is_empty() {
                return Ok(());
            }
            for batch in batches.into_iter().take(room) {
                next = batch.last_offset + 1;
                listing.batches.extend((batch.base_offset < range.end).then_some(batch));
            }
        }
        listing.next_offset = None;
        Ok(())
    }
}

impl Listing {
    fn describe(&self, page: &mut Page) {
        let mut table = Table::new(&[
            "OFFSETS",
            "RECORDS",
            "BYTES",
            "CODEC",
            "MAX-TIME",
            "LEADER-EPOCH",
            "PRODUCER-ID",
            "EPOCH",
            "SEQUENCES",
            "KIND",
            "CRC",
        ]);
        for batch in &self.batches {
            let sequences = batch.base_sequence.zip(batch.last_sequence).map(|(base, last)| format!("{base}-{last}"));
            table.row(&[
                &format!("{}-{}", batch.base_offset, batch.last_offset),
                &batch.record_count,
                &batch.size_bytes,
                &batch.codec,
                &optional(batch.max_timestamp.map(format_time)),
                &batch.leader_epoch,
                &optional(batch.producer_id),
                &optional(batch.producer_epoch),
                &optional(sequences),
                &kind(batch),
                &if batch.crc_valid { "valid" } else { "INVALID" },
            ]);
        }
        page.table(table);
        if let Some(offset) = self.next_offset {
            page.line(&format!("The range goes on. `--from {offset}` shows the next batches."));
        }
    }
}

fn kind(batch: &BatchFacts) -> &'static str {
    match batch.marker {
        Some(marker) => marker,
        None if batch.control => "control",
        None if batch.transactional => "transactional",
        None => "data",
    }
}
