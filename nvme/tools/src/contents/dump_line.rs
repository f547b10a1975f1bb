//! One line of a dump, as text or as JSON.

use nvme_format::BlockMap;
use nvme_format::blob::{CleanedLog, GivenUp};
use nvme_format::record::{AppendDirect, AppendFacts, JournalChange, JournalRecord, JournalRecordView};
use serde_json::{Map, Value, json};
use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub struct DumpLine {
    pub kind: &'static str,
    pub values: Vec<(&'static str, Value)>,
}

impl DumpLine {
    pub(crate) fn new(kind: &'static str) -> DumpLine {
        DumpLine { kind, values: Vec::new() }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl Into<Value>) -> DumpLine {
        self.values.push((name, value.into()));
        self
    }

    pub fn to_json(&self) -> Value {
        let values = self.values.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        let mut map: Map<String, Value> = values.collect();
        map.insert("kind".to_owned(), self.kind.into());
        Value::Object(map)
    }
}

impl fmt::Display for DumpLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind)?;
        for (name, value) in &self.values {
            match value {
                Value::String(text) => write!(f, " {name}={text}")?,
                other => write!(f, " {name}={other}")?,
            }
        }
        Ok(())
    }
}

/// Describes a journal record.
pub(crate) fn record_line(sequence: u64, view: &JournalRecordView<'_>) -> DumpLine {
    let line = |kind| DumpLine::new(kind).with("sequence", sequence).with("shard", view.shard.0);
    match &view.record {
        JournalRecord::Partition(link, change) => {
            let line = line(change.name())
                .with("partition", link.partition.to_string())
                .with("version", link.version.0)
                .with("previous", link.previous.0);
            change_line(line, change)
        }
        JournalRecord::SlabTaken { slab } => line("slab-taken").with("slab", *slab),
        JournalRecord::SlabReleased { slab } => line("slab-released").with("slab", *slab),
        JournalRecord::ViewPart { metadata_offset, total, at, bytes } => line("view-part")
            .with("metadata_offset", *metadata_offset)
            .with("total", *total)
            .with("at", *at)
            .with("bytes", bytes.len()),
        JournalRecord::CheckpointPublished { sequence, root } => {
            line("checkpoint-published").with("covers", *sequence).with("root", *root)
        }
    }
}

fn facts_line(line: DumpLine, facts: &AppendFacts) -> DumpLine {
    line.with("previous_end", facts.previous_end.0)
        .with("position", facts.position.0)
        .with("tenancy", facts.tenancy.0)
        .with("appended_at", facts.appended_at.0)
        .with("rolls", facts.rolls)
}

fn done_line(line: DumpLine, done: &AppendDirect<'_>) -> DumpLine {
    line.with("direct_block", done.direct_block.0)
        .with("direct_from", done.direct_from.0)
        .with("direct_len", done.direct_len)
        .with("direct_crc", done.direct_crc)
        .with("entries", done.entries.len())
        .with("batches", done.headers().count())
        .with("remainder", done.remainder.len())
}

/// Returns the first offset of each range, and the first one behind it.
pub(crate) fn ranges_value(ranges: &[GivenUp]) -> Vec<Value> {
    ranges.iter().map(|range| json!([range.first.0, range.next.0])).collect()
}

/// Adds the first block of a map, its size, and the first block and the length of each of its ranges.
pub(crate) fn blocks_line(line: DumpLine, blocks: &BlockMap) -> DumpLine {
    let ranges: Vec<Value> = blocks.ranges().map(|range| json!([range.start.0, range.count])).collect();
    line.with("block", blocks.start().0).with("bytes", blocks.bytes()).with("block_ranges", ranges)
}

pub(crate) fn cleaned_line(line: DumpLine, log: &CleanedLog) -> DumpLine {
    let extents: Vec<u64> = log.extents.iter().map(|extent| extent.blocks.start().0).collect();
    line.with("end", log.end.0)
        .with("end_position", log.end_position.0)
        .with("records", log.records)
        .with("segments", log.segments.len())
        .with("extents", extents)
}

fn change_line(line: DumpLine, change: &JournalChange<'_>) -> DumpLine {
    match change {
        JournalChange::Cleaned(cleaned) => cleaned_line(line, &cleaned.log)
            .with("dirty_offset", cleaned.dirty_offset.0)
            .with("aborted_kept", cleaned.aborted_kept.len()),
        JournalChange::CleanerStep(step) => cleaned_line(line, &step.log)
            .with("dirty_offset", step.keys_read_until.0)
            .with("aborted_kept", step.aborted_kept.len())
            .with("from", step.from.map(|from| from.0))
            .with("cut", step.cut.0),
        JournalChange::Rejoined | JournalChange::Rolled => line,
        JournalChange::AppendInline { facts, batches } => facts_line(line, facts).with("bytes", batches.len()),
        JournalChange::AppendDirect { facts, done } => done_line(facts_line(line, facts), done),
        JournalChange::Created { created_at } => line.with("created_at", *created_at),
        JournalChange::Deleted => line,
        JournalChange::ExtentTaken(taken) => blocks_line(line, &taken.blocks)
            .with("tenancy", taken.tenancy.0)
            .with("position", taken.position.0)
            .with("base_offset", taken.base_offset.0)
            .with("job", Value::Null),
        JournalChange::ExtentFreed { extent, tenancy } => {
            blocks_line(line, &extent.blocks()).with("tenancy", tenancy.0)
        }
        JournalChange::ExtentGrown { tenancy, blocks } => blocks_line(line, blocks).with("tenancy", tenancy.0),
        JournalChange::ExtentShrunk { tenancy, blocks } => line.with("tenancy", tenancy.0).with("blocks", *blocks),
        JournalChange::Reindexed { tenancy, entries } => line.with("tenancy", tenancy.0).with("entries", entries.len()),
        JournalChange::Truncated(cut) => line
            .with("to", cut.to.0)
            .with("position", cut.position.0)
            .with("entries", cut.entries.len())
            .with("producers", cut.producers.len()),
        JournalChange::Continued(continued) => line
            .with("log_start", continued.log_start.0)
            .with("at", continued.at.0)
            .with("epochs", continued.epochs.len())
            .with("producers", continued.producers.len()),
        JournalChange::LogStartMoved { to } | JournalChange::LocalStartMoved { to } => line.with("to", to.0),
        JournalChange::Restarted { at } => line.with("at", at.0),
        JournalChange::EpochStarted { epoch, offset } => line.with("epoch", epoch.0).with("offset", offset.0),
        JournalChange::HighWatermark { offset } | JournalChange::DirtyOffset { offset } => {
            line.with("offset", offset.0)
        }
        JournalChange::TransactionEnded(ended) => line
            .with("producer", ended.producer.0)
            .with("epoch", ended.epoch.0)
            .with("coordinator_epoch", ended.coordinator_epoch)
            .with("marker", ended.marker.0)
            .with("aborted", ended.aborted),
        JournalChange::Moved { namespace, state } => {
            line.with("namespace", namespace.to_string()).with("state", json!(format!("{state:?}").to_lowercase()))
        }
        JournalChange::LossAccepted { end } => line.with("end", end.0),
        JournalChange::GivenUp { tenancy, ranges } => {
            line.with("tenancy", tenancy.0).with("ranges", ranges_value(ranges))
        }
    }
}
