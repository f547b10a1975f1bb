//! `dump`: prints what a namespace stores, one item per line. Partitions are shown as the next start would find them,
//! and everything else as it is on the medium.

use crate::access::overlay::Overlay;
use crate::access::source::DeviceSource;
use crate::access::trial;
use crate::checking::copies;
use crate::checking::partition_check::{self, Indexes};
use crate::contents::dump_line::{DumpLine, blocks_line, cleaned_line, ranges_value, record_line};
use crate::error::ToolError;
use crate::layout::image::{self, CopyState, ShardImage, SlotState};
use crate::layout::journal_walk;
use crate::layout::log_part::{LogPart, parts_of};
use base::{DeviceName, LaneId, PartitionId, PartitionIndex, ProducerId, TopicId};
use batch::BatchView;
use nvme_format::blob::PartitionBlob;
use nvme_format::decisions::CheckpointState;
use nvme_format::journal::JournalRecords;
use nvme_format::root::Root;
use nvme_format::superblock::Superblock;
use serde_json::{Value, json};
use std::str::FromStr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DumpTarget {
    Superblock,
    Regions,
    Roots,
    Lanes,
    Lane(LaneId),
    Partitions,
    Batches(PartitionId),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} cannot be dumped: use superblock, regions, roots, lanes, lane=N, partitions or TOPIC-PARTITION")]
pub struct DumpTargetError(String);

impl FromStr for DumpTarget {
    type Err = DumpTargetError;

    fn from_str(text: &str) -> Result<DumpTarget, DumpTargetError> {
        let unknown = || DumpTargetError(text.to_owned());
        Ok(match text {
            "superblock" => DumpTarget::Superblock,
            "regions" => DumpTarget::Regions,
            "roots" => DumpTarget::Roots,
            "lanes" => DumpTarget::Lanes,
            "partitions" => DumpTarget::Partitions,
            _ => match text.strip_prefix("lane=") {
                Some(lane) => DumpTarget::Lane(LaneId(lane.parse().map_err(|_| unknown())?)),
                None => DumpTarget::Batches(partition_id(text).ok_or_else(unknown)?),
            },
        })
    }
}

/// Parses a topic id, a dash, and the number of the partition.
fn partition_id(text: &str) -> Option<PartitionId> {
    let (topic, index) = text.rsplit_once('-')?;
    Some(PartitionId { topic: TopicId(topic.parse().ok()?), index: PartitionIndex(index.parse().ok()?) })
}

/// Called with each line. An error ends the dump.
type Out<'a> = &'a mut dyn FnMut(DumpLine) -> std::io::Result<()>;

/// Dumps a namespace. No node can use it meanwhile.
pub fn dump(name: &DeviceName, what: DumpTarget, out: Out<'_>) -> Result<(), ToolError> {
    let mut source = Overlay::new(DeviceSource::open(name)?);
    let superblocks = image::superblocks(&mut source)?;
    let superblock = &superblocks.superblock;
    match what {
        DumpTarget::Superblock => {
            out(superblock_line(superblock).with("media_format", superblocks.media_format))?;
            for (copy, (block, state)) in superblocks.copies.iter().enumerate() {
                let state = match state {
                    CopyState::Equal => "good".to_owned(),
                    CopyState::Zeroes => "empty".to_owned(),
                    CopyState::Differs => "differs".to_owned(),
                    CopyState::Unreadable(error) => error.to_string(),
                };
                out(DumpLine::new("superblock-copy").with("copy", copy).with("block", block.0).with("state", state))?;
            }
        }
        DumpTarget::Regions => regions(superblock, out)?,
        DumpTarget::Roots => {
            for image in image::shards(&mut source, superblock)? {
                roots(&image, out)?;
            }
        }
        DumpTarget::Lanes => {
            for lane in (0..superblock.cores).map(LaneId) {
                dump_lane(&mut source, superblock, lane, out)?;
            }
        }
        DumpTarget::Lane(lane) if lane.0 < superblock.cores => dump_lane(&mut source, superblock, lane, out)?,
        DumpTarget::Lane(lane) => {
            let text = format!("lane {lane} has no journal, because the last run had {} cores", superblock.cores);
            return Err(ToolError::Invalid(text));
        }
        DumpTarget::Partitions => {
            for blob in trial::opened_partitions(&mut source)? {
                partition(&mut source, &blob, out)?;
            }
        }
        DumpTarget::Batches(id) => batches(&mut source, id, out)?,
    }
    source.ensure_readable()
}

fn superblock_line(superblock: &Superblock) -> DumpLine {
    DumpLine::new("superblock")
        .with("sequence", superblock.sequence)
        .with("namespace", superblock.namespace.to_string())
        .with("directory", superblock.directory.to_string())
        .with("cluster", superblock.cluster.as_str())
        .with("node", superblock.node.0)
        .with("blocks", superblock.blocks)
        .with("generation", format!("{:032x}", superblock.generation.0))
        .with("first_sequence", superblock.first_sequence)
        .with("cores", superblock.cores)
        .with("boot", superblock.boot.to_string())
        .with("flush", format!("{:?}", superblock.flush))
        .with("lanes_written", superblock.lanes_written)
        .with("ring_blocks_max", superblock.ring_blocks_max)
}

fn regions(superblock: &Superblock, out: Out<'_>) -> std::io::Result<()> {
    let map = superblock.map;
    let mut region = |name: &str, start: u64, blocks: u64| {
        out(DumpLine::new("region").with("name", name).with("block", start).with("blocks", blocks))
    };
    for (copy, block) in map.superblock_copies().iter().enumerate() {
        region(&format!("superblock {copy}"), block.0, 1)?;
    }
    for lane in (0..map.lanes).map(LaneId) {
        region(&format!("lane {lane}"), map.ring(lane).0, map.ring_blocks)?;
    }
    region("roots", map.roots.0, u64::from(map.shards) * 2)?;
    let slabs = superblock.blocks.saturating_sub(map.slabs.0) / map.slab_blocks;
    region("slabs", map.slabs.0, slabs * map.slab_blocks)?;
    let line = DumpLine::new("slabs").with("count", slabs).with("bytes", map.slab_bytes());
    out(line.with("shards", map.shards).with("blocks_max", map.blocks_max))
}

fn roots(image: &ShardImage, out: Out<'_>) -> std::io::Result<()> {
    for (slot, state) in image.slots.iter().enumerate() {
        let line = DumpLine::new("root").with("shard", image.shard.0).with("slot", slot);
        let line = match state {
            SlotState::Empty => line.with("state", "empty"),
            SlotState::Unreadable => line.with("state", "damaged"),
            SlotState::OtherGeneration(root) => root_line(line.with("state", "of another generation"), root),
            SlotState::Current(root, checkpoint) => {
                let complete = checkpoint.state() == CheckpointState::Complete;
                let state = if complete { "whole" } else { "damaged checkpoint" };
                root_line(line.with("state", state), root).with("partitions", checkpoint.entries().count())
            }
        };
        out(line)?;
    }
    Ok(())
}

fn root_line(line: DumpLine, root: &Root) -> DumpLine {
    line.with("checkpoint", root.checkpoint)
        .with("lane", root.lane.0)
        .with("next_sequence", root.next_sequence)
        .with("position", root.position)
        .with("directory", root.directory.as_ref().map_or(0, |place| place.blocks.start().0))
        .with("directory_bytes", root.directory.as_ref().map_or(0, |place| place.len))
        .with("next_version", root.next_version)
        .with("next_tenancy", root.next_tenancy)
}

fn dump_lane(source: &mut Overlay, superblock: &Superblock, lane: LaneId, out: Out<'_>) -> Result<(), ToolError> {
    let shards = image::shards(source, superblock)?;
    let mut result = Ok(());
    let walk = journal_walk::walk(source, superblock, lane, &shards, &mut |header, payload| {
        if result.is_err() {
            return;
        }
        let kind = format!("{:?}", header.kind).to_lowercase();
        let line = DumpLine::new("commit").with("lane", lane.0).with("sequence", header.sequence).with("is", kind);
        let line = line.with("position", header.position).with("blocks", header.blocks);
        let records = JournalRecords::new(payload).map(|record| match record {
            Ok(view) => record_line(header.sequence, &view),
            Err(_) => DumpLine::new("no-record").with("sequence", header.sequence),
        });
        let lines = std::iter::once(line.with("payload", header.payload_len).with("durable", header.flushed));
        result = lines.chain(records).try_for_each(&mut *out);
    });
    result?;
    for gap in &walk.gaps {
        let line = DumpLine::new("break").with("lane", lane.0).with("sequence", gap.sequence);
        out(line.with("position", gap.position).with("resumed_at", gap.resumed_at))?;
    }
    let line = DumpLine::new("end").with("lane", lane.0).with("is", walk.end.name());
    let line = line.with("next_sequence", walk.next_sequence).with("position", walk.next_position);
    out(line.with("commits", walk.commits).with("durable", walk.durable))?;
    Ok(())
}

fn partition(source: &mut Overlay, blob: &PartitionBlob, out: Out<'_>) -> std::io::Result<()> {
    let id = blob.id.to_string();
    let epochs: Vec<Value> = blob.epochs.iter().map(|start| json!([start.epoch.0, start.offset.0])).collect();
    out(DumpLine::new("partition")
        .with("partition", id.as_str())
        .with("log_start", blob.log_start.0)
        .with("local_start", blob.local_start.0)
        .with("end", blob.end.0)
        .with("high_watermark", blob.high_watermark.0)
        .with("dirty_offset", blob.dirty_offset.map(|offset| offset.0))
        .with("bytes", partition_check::bytes_of(blob))
        .with("created_at", blob.created_at)
        .with("version", blob.version.0)
        .with("suspect", blob.suspect.map(|from| from.0))
        .with("epochs", epochs))?;
    for cleaned in &blob.cleaned {
        out(cleaned_line(DumpLine::new("cleaned").with("partition", id.as_str()), cleaned))?;
    }
    for part in parts_of(blob) {
        log_part(&id, part, out)?;
    }
    for producer in blob.producers.iter().map(|stored| &stored.state) {
        out(DumpLine::new("producer")
            .with("partition", id.as_str())
            .with("producer", producer.id.0)
            .with("epoch", producer.epoch.0)
            .with("coordinator_epoch", producer.coordinator_epoch)
            .with("last_offset", producer.last_offset.0)
            .with("last_sequence", producer.batches.last().map(|batch| batch.last_sequence.0))
            .with("transaction", producer.transaction.map(|first| first.0)))?;
    }
    let (aborted, lost) = copies::aborted(source, blob);
    for range in aborted {
        let line = DumpLine::new("aborted").with("partition", id.as_str()).with("producer", range.producer.0);
        out(line.with("first", range.first.0).with("last", range.last.0))?;
    }
    for page in lost {
        out(DumpLine::new("fault").with("partition", id.as_str()).with("from", page.from.0).with("text", page.text))?;
    }
    Ok(())
}

fn log_part(id: &str, part: LogPart<'_>, out: Out<'_>) -> std::io::Result<()> {
    for segment in part.segments {
        out(DumpLine::new("segment")
            .with("partition", id)
            .with("part", part.name())
            .with("base", segment.base.0)
            .with("position", segment.position.0)
            .with("largest_timestamp", segment.largest_timestamp.0)
            .with("offset_of_largest", segment.offset_of_largest.0))?;
    }
    for extent in part.extents {
        let line = DumpLine::new("extent").with("partition", id).with("part", part.name());
        out(blocks_line(line, &extent.blocks)
            .with("tenancy", extent.tenancy.0)
            .with("position", extent.position.0)
            .with("base_offset", extent.base_offset.0)
            .with("used", extent.len)
            .with("sealed", extent.sealed)
            .with("entries", extent.entries.len())
            .with("indexed", extent.index.map(|place| place.entries))
            .with("given_up", ranges_value(&extent.given_up)))?;
    }
    Ok(())
}

fn batches(source: &mut Overlay, id: PartitionId, out: Out<'_>) -> Result<(), ToolError> {
    let blob = trial::opened_partition(source, id)?;
    let mut result = Ok(());
    let reading = partition_check::read_all(source, &blob, Indexes::MayChange, &mut |part, position, view| {
        if result.is_ok() {
            result = out(batch_line(part, position, view));
        }
    });
    result?;
    for fault in reading.faults {
        out(DumpLine::new("fault").with("from", fault.from.0).with("text", fault.text))?;
    }
    Ok(())
}

fn batch_line(part: &str, position: u64, view: &BatchView<'_>) -> DumpLine {
    let producer = view.producer();
    DumpLine::new("batch")
        .with("base", view.base_offset().0)
        .with("last", view.last_offset().0)
        .with("part", part)
        .with("position", position)
        .with("bytes", view.size())
        .with("records", view.records_count())
        .with("epoch", view.partition_leader_epoch().0)
        .with("base_timestamp", view.base_timestamp().0)
        .with("max_timestamp", view.max_timestamp().0)
        .with("delete_horizon", view.header().delete_horizon().map(|horizon| horizon.0))
        .with("codec", view.codec().map_or_else(|_| "unknown".to_owned(), |codec| format!("{codec:?}").to_lowercase()))
        .with("crc", view.crc())
        .with("producer", producer.map(|stamp| stamp.id).map(|ProducerId(id)| id))
        .with("producer_epoch", producer.map(|stamp| stamp.epoch.0))
        .with("base_sequence", producer.map(|stamp| stamp.base_sequence.0))
        .with("transactional", view.is_transactional())
        .with("control", view.is_control())
}
