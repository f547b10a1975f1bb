//! The record browser. It uses no group, and the server keeps nothing between two pages.

mod bookmark;
mod data;
pub(super) mod export;
mod reading;
pub(super) mod resend;
mod scan;
mod selection;
pub(super) mod send;
mod walk;

use super::call::{Answer, Call, parse_json};
use super::place::{chosen_partitions, time_of};
use crate::failure::Failure;
use bookmark::{AT_END, AT_TIME, Bookmark, Offsets};
use client::{Cluster, OffsetSpec, SeekPosition, TopicPartition};
use data::Decoders;
use reading::Reading;
use scan::Scan;
use selection::{Direction, Selection, Wish};
use serde::Deserialize;
use serde_json::json;
use std::time::UNIX_EPOCH;

const DEFAULT_RECORDS: usize = 50;
const RECORDS_MAX: usize = 500;
const LISTED_FIELD_BYTES_MAX: usize = 16 << 10;
const FIELD_BYTES_MAX: usize = 16 << 20;
/// The first pass of a filter reads so many offsets.
const FILTER_OFFSETS: usize = 2000;

#[derive(Deserialize)]
struct Location {
    topic: String,
    partition: i32,
    offset: i64,
    #[serde(default)]
    decode: bool,
}

pub(super) fn read(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let asked: Reading = parse_json(call.body)?;
    let bookmark: Option<Bookmark> = asked.cursor.as_ref().map(|text| parse_json(text.as_bytes())).transpose()?;
    let topic = cluster.topic(&asked.topic)?;
    let topic_id = topic.id.to_string();
    let partition = bookmark.as_ref().map_or(asked.partition, |bookmark| bookmark.partition);
    let partitions = chosen_partitions(&topic, partition)?;
    let (direction, mut bookmark) = match bookmark {
        Some(bookmark) if bookmark.topic_id == topic_id => (Direction::Forward, bookmark),
        Some(_) => return Err(Failure::Invalid("The topic was deleted and created again. Read it anew.".into())),
        None => {
            let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
            let from = asked.from.as_deref().filter(|from| *from != "newest");
            let from = from.map(|from| asked.place(from).position()).transpose()?;
            let direction = if from.is_some() { Direction::Forward } else { Direction::Backward };
            let first = beginning(cluster, from.unwrap_or(SeekPosition::Start), &partitions, asked.end())?;
            (direction, Bookmark::new(topic_id, partition, from.and_then(time_of).unwrap_or(now), first))
        }
    };
    let at_time: Vec<_> = partitions.iter().filter(|key| bookmark.is_at_time(key.partition)).cloned().collect();
    if !at_time.is_empty() {
        bookmark.move_to(offsets(cluster, &at_time, OffsetSpec::Time(bookmark.time))?);
    }
    let ends = offsets(cluster, &partitions, asked.end())?;
    let ranges = bookmark.unread(&ends);
    let unavailable = partitions.len() - ranges.len();
    let limit = asked.limit.unwrap_or(DEFAULT_RECORDS).clamp(1, RECORDS_MAX);
    let filter = asked.filter();
    let first_offsets = if filter.is_empty() { limit } else { FILTER_OFFSETS };
    let decoders = asked.decoders(call);
    let wish = Wish { direction, limit, filter, decoders, field_bytes_max: LISTED_FIELD_BYTES_MAX };
    let mut selection = Selection::new(wish, ranges);
    let mut scan = Scan::new(&topic.name, asked.is_committed(), direction);
    let is_complete = scan.run(cluster, &mut selection, first_offsets)?;
    if direction == Direction::Forward {
        bookmark.move_to(selection.next_offsets().collect());
    } else {
        bookmark.move_to(everywhere(&partitions, AT_END));
        bookmark.move_to(ends.clone());
    }
    let at_end = bookmark.unread(&ends).values().all(|range| range.is_empty());
    Ok(json!({
        "records": selection.into_records(),
        "cursor": bookmark.into_cursor(),
        "scanned": scan.records(),
        "at_end": at_end,
        "partial": !is_complete,
        "unavailable": unavailable,
    }))
}

/// The lowest offsets that the first page may show. An offset after the end stands for the end.
fn beginning(
    cluster: &mut Cluster,
    from: SeekPosition,
    partitions: &[TopicPartition],
    end: OffsetSpec,
) -> client::ClientResult<Offsets> {
    match from {
        SeekPosition::Start => offsets(cluster, partitions, OffsetSpec::Start),
        SeekPosition::Time(_) => Ok(everywhere(partitions, AT_TIME)),
        SeekPosition::Offset(offset) => Ok(everywhere(partitions, offset)),
        SeekPosition::End => Ok(everywhere(partitions, AT_END)),
        SeekPosition::AfterStart(_) | SeekPosition::BeforeEnd(_) => {
            let found = client::offsets_at(cluster, partitions, from, end)?;
            Ok(found.into_iter().map(|(key, offset)| (key.partition, offset)).collect())
        }
    }
}

fn everywhere(partitions: &[TopicPartition], offset: i64) -> Offsets {
    partitions.iter().map(|key| (key.partition, offset)).collect()
}

/// Leaves out the partitions whose leader does not answer.
fn offsets(cluster: &mut Cluster, partitions: &[TopicPartition], query: OffsetSpec) -> client::ClientResult<Offsets> {
    Ok(client::available_offsets(cluster, partitions, query)?
        .into_iter()
        .map(|(key, offset)| (key.partition, offset))
        .collect())
}

pub(super) fn read_one(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Location { topic, partition, offset, decode } = call.query()?;
    let key = TopicPartition::new(&topic, partition);
    let end = client::partition_offsets(cluster, std::slice::from_ref(&key), OffsetSpec::End)?[&key];
    let wish = Wish {
        direction: Direction::Forward,
        limit: 1,
        filter: String::new(),
        decoders: Decoders::new(&call.sources.schemas, &topic, decode),
        field_bytes_max: FIELD_BYTES_MAX,
    };
    let mut selection = Selection::new(wish, [(partition, offset.max(0)..end.min(offset.saturating_add(1)))].into());
    Scan::new(&topic, false, Direction::Forward).run(cluster, &mut selection, 1)?;
    let missing = || Failure::NotFound(format!("Partition {partition} has no record at offset {offset}."));
    selection.into_records().pop().ok_or_else(missing)
}
