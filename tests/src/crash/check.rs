//! Reads partitions and compares them with the acknowledged records.

use super::places::WrittenPartition;
use super::value::value_of;
use super::writer::{AcknowledgedBatch, AcknowledgedRecords};
use crate::Result;
use batch::{BatchView, Batches, Records, inflate};
use client::connection::{CallError, Connection, fetch_request};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wire::ErrorCode;

const FETCH_VERSION: i16 = 12;
const PATIENCE: Duration = Duration::from_secs(60);
const LIST_OFFSETS_VERSION: i16 = 6;
const EARLIEST: i64 = -2;
const INFLATED_MAX: usize = 16 << 20;

/// Up to where partitions are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Up to the records that were acknowledged when the check began. The writers continue.
    Acknowledged,
    /// Up to the end of the log.
    Everything,
}

/// Settings of retention for the topics of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// retention.bytes
    pub bytes: u64,
    /// segment.bytes
    pub segment: u64,
}

/// What was read from a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadRange {
    /// The first offset that was read. If the check began below the log start, this is the log start.
    pub start: i64,
    pub end: i64,
    pub bytes: u64,
}

/// Reads partitions from the given offsets and checks that every acknowledged record is there once, in order, with
/// the right bytes. Records that retention has deleted do not count.
pub fn verify(
    address: SocketAddr,
    places: &[WrittenPartition],
    from: &[i64],
    acknowledged_records: &[Arc<AcknowledgedRecords>],
    extent: Extent,
    retention: Option<Retention>,
) -> Result<Vec<ReadRange>> {
    let mut found = Vec::new();
    for ((place, from), acknowledged_records) in places.iter().zip(from).zip(acknowledged_records) {
        let read = PartitionReader::new(address, place, *from, acknowledged_records, retention)?.run(extent);
        found.push(read.map_err(|fault| format!("{}-{}: {fault}", place.topic, place.partition))?);
    }
    Ok(found)
}

/// The state of reading one partition.
struct PartitionReader<'a> {
    address: SocketAddr,
    connection: Connection,
    place: &'a WrittenPartition,
    /// The number of acknowledged records when the check began.
    acknowledged: u64,
    acknowledged_records: &'a AcknowledgedRecords,
    retention: Option<Retention>,
    numbers: RecordOrder,
    found: ReadRange,
    /// The high watermark from the first response.
    goal: Option<i64>,
}

impl PartitionReader<'_> {
    fn new<'a>(
        address: SocketAddr,
        place: &'a WrittenPartition,
        from: i64,
        acknowledged_records: &'a AcknowledgedRecords,
        retention: Option<Retention>,
    ) -> Result<PartitionReader<'a>> {
        let connection = Connection::open(address, PATIENCE)?;
        let (acknowledged, numbers) =
            (acknowledged_records.count(), RecordOrder::new(place, acknowledged_records, from));
        let found = ReadRange { start: from, end: from, bytes: 0 };
        Ok(PartitionReader {
            address,
            connection,
            place,
            acknowledged,
            acknowledged_records,
            retention,
            numbers,
            found,
            goal: None,
        })
    }

    fn run(mut self, extent: Extent) -> Result<ReadRange> {
        let until = Instant::now() + PATIENCE;
        loop {
            let next = self.found.end;
            if Instant::now() > until {
                return Err(format!("it cannot be read past offset {next}").into());
            }
            let WrittenPartition { topic, partition, .. } = self.place;
            let request = fetch_request(topic, *partition, next, 4 << 20, Duration::from_millis(100));
            let answer = match self.connection.call(FETCH_VERSION, &request) {
                // Retention may delete records while a slow reader receives them. Then the connection ends in the
                // middle of the response.
                Err(CallError::Closed) if self.retention.is_some() => {
                    self.connection = Connection::open(self.address, PATIENCE)?;
                    continue;
                }
                answer => answer?,
            };
            let Some(partition) = answer.responses.first().and_then(|topic| topic.partitions.first()) else {
                return Err("an answer without the partition".into());
            };
            match ErrorCode::from_code(partition.error_code) {
                Some(ErrorCode::None) => {}
                Some(ErrorCode::OffsetOutOfRange) if self.retention.is_some() => {
                    self.skip_to_start()?;
                    continue;
                }
                Some(error) if error.is_retriable() => continue,
                _ => return Err(format!("Fetch at {next} answers {}", partition.error_code).into()),
            }
            let bytes = partition.records.as_deref().unwrap_or_default();
            let (end, size) = read_batches(bytes, self.place.key, next, &mut self.numbers)?;
            self.found = ReadRange { end, bytes: self.found.bytes + size, ..self.found };
            let at_the_end = end == next && partition.high_watermark <= next;
            // Beyond this offset, the log may be smaller than `retention.bytes`.
            let goal = *self.goal.get_or_insert(partition.high_watermark);
            let enough = self.numbers.reached(self.acknowledged, end) && end >= goal && extent == Extent::Acknowledged;
            if at_the_end || enough {
                return self.finish();
            }
        }
    }

    /// Continues at the log start after retention has deleted the next records.
    fn skip_to_start(&mut self) -> Result<()> {
        let start = log_start(&mut self.connection, &self.place.topic, self.place.partition)?;
        if start <= self.found.end {
            return Err(format!("offset {} is out of range, and the log starts at {start}", self.found.end).into());
        }
        self.found = ReadRange { start, end: start, bytes: 0 };
        self.numbers = RecordOrder::new(self.place, self.acknowledged_records, start);
        self.goal = None;
        Ok(())
    }

    fn finish(self) -> Result<ReadRange> {
        if !self.numbers.reached(self.acknowledged, self.found.end) {
            return Err(format!("{} records were acknowledged, {:?} are there", self.acknowledged, self.numbers).into());
        }
        let ReadRange { start, end, bytes } = self.found;
        if let Some(retention) = self.retention.filter(|retention| start > 0 && bytes < retention.bytes) {
            let kept = retention.bytes;
            return Err(format!("retention left {bytes} bytes ({start} to {end}) where it has to leave {kept}").into());
        }
        Ok(self.found)
    }
}

pub fn log_start(connection: &mut Connection, topic: &str, partition: i32) -> std::result::Result<i64, CallError> {
    let mut request = harness::topics::offsets_request(topic, 1, EARLIEST);
    request.topics[0].partitions[0].partition_index = partition;
    let answer = connection.call(LIST_OFFSETS_VERSION, &request)?;
    let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.filter(|partition| partition.error_code == 0);
    partition
        .map(|partition| partition.offset)
        .ok_or_else(|| CallError::Malformed("ListOffsets answers an error".into()))
}

/// Which record may follow another in a partition.
enum RecordOrder {
    /// Record n is at offset n.
    Offsets,
    /// Without an idempotent producer, batches that were not acknowledged may appear twice. Acknowledged batches are
    /// at the offsets that the broker named.
    Again {
        last: Option<u64>,
        highest: Option<u64>,
        batches: std::vec::IntoIter<AcknowledgedBatch>,
        wanted: Option<AcknowledgedBatch>,
    },
}

impl std::fmt::Debug for RecordOrder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RecordOrder::Offsets => f.write_str("fewer"),
            RecordOrder::Again { highest, wanted, .. } => write!(f, "those up to {highest:?} (next is {wanted:?})"),
        }
    }
}

impl RecordOrder {
    fn new(place: &WrittenPartition, acknowledged_records: &AcknowledgedRecords, from: i64) -> RecordOrder {
        if place.idempotent {
            return RecordOrder::Offsets;
        }
        RecordOrder::again(acknowledged_records.batches_from(from))
    }

    fn again(batches: Vec<AcknowledgedBatch>) -> RecordOrder {
        let mut batches = batches.into_iter();
        let wanted = batches.next();
        RecordOrder::Again { last: None, highest: None, batches, wanted }
    }

    /// Checks that record `number` may be at this offset.
    fn next(&mut self, offset: i64, number: u64, begins_batch: bool) -> Result<()> {
        match self {
            RecordOrder::Offsets if number == offset as u64 => Ok(()),
            RecordOrder::Offsets => Err(format!("offset {offset} holds record {number}").into()),
            RecordOrder::Again { last, highest, batches, wanted } => {
                let follows = last.is_none_or(|last| number == last + 1 || (number <= last && begins_batch));
                if !follows {
                    return Err(format!("record {number} at {offset} follows {last:?}").into());
                }
                if let Some(batch) = wanted.filter(|wanted| wanted.offset <= offset) {
                    if batch != (AcknowledgedBatch { offset, first: number }) {
                        return Err(format!(
                            "record {number} is at offset {offset}, but the broker acknowledged {batch:?}"
                        )
                        .into());
                    }
                    *wanted = batches.next();
                }
                *last = Some(number);
                *highest = Some(highest.map_or(number, |highest| highest.max(number)));
                Ok(())
            }
        }
    }

    /// Returns whether all acknowledged records were seen, if the log was read up to `end`.
    fn reached(&self, acknowledged: u64, end: i64) -> bool {
        match self {
            RecordOrder::Offsets => end >= acknowledged as i64,
            RecordOrder::Again { highest, wanted, .. } => {
                let seen = highest.map_or(0, |highest| highest + 1);
                acknowledged == 0 || (seen >= acknowledged && wanted.is_none_or(|wanted| wanted.first >= acknowledged))
            }
        }
    }
}

/// Checks all whole batches from an offset on. Returns the next offset and the size of the batches.
fn read_batches(bytes: &[u8], place: i32, from: i64, numbers: &mut RecordOrder) -> Result<(i64, u64)> {
    let (mut next, mut size) = (from, 0);
    for batch in Batches::new(bytes) {
        let view = batch.and_then(|batch| BatchView::parse_whole(batch.bytes())).map_err(|error| error.to_string())?;
        let header = view.header();
        let body = inflate(view.codec()?, view.body(), INFLATED_MAX).map_err(|error| error.to_string())?;
        size += u64::from(header.size);
        for record in Records::new(&body, view.records_count()) {
            let record = record.map_err(|error| error.to_string())?;
            let offset = header.offset_at(record.offset_delta).0;
            // A fetch from inside a batch returns the whole batch.
            if offset < next {
                continue;
            }
            if offset != next {
                return Err(format!("offset {offset} follows {next}").into());
            }
            let value = record.value.unwrap_or_default();
            let (key, number) = named(value).ok_or_else(|| format!("offset {offset} holds no record of ours"))?;
            if key != place || value != value_of(place, number) {
                return Err(format!("offset {offset} holds another record (number {number} of place {key})").into());
            }
            numbers.next(offset, number, record.offset_delta == 0)?;
            next += 1;
        }
    }
    Ok((next, size))
}

/// Partition key and number from the bytes of a record.
fn named(value: &[u8]) -> Option<(i32, u64)> {
    let (key, rest) = value.split_first_chunk()?;
    Some((i32::from_be_bytes(*key), u64::from_be_bytes(*rest.first_chunk()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, WallMillis};
    use batch::BatchBuilder;

    fn batch(base: i64, values: &[Vec<u8>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.base_offset(Offset(base));
        for value in values {
            builder.append(WallMillis(1), None, Some(value), &[]);
        }
        builder.build()
    }

    fn read(bytes: &[u8], from: i64) -> Result<i64> {
        read_batches(bytes, 3, from, &mut RecordOrder::Offsets).map(|(end, _)| end)
    }

    #[test]
    fn good_batches_are_counted_and_a_cut_one_is_left() {
        let (first, second) = (batch(0, &[value_of(3, 0), value_of(3, 1)]), batch(2, &[value_of(3, 2)]));
        let both = [first.clone(), second.clone()].concat();
        assert_eq!(read(&both, 0).ok(), Some(3));
        assert_eq!(read(&both[..both.len() - 1], 0).ok(), Some(2));
        assert_eq!(read(&both, 1).ok(), Some(3), "from inside a batch");
    }

    #[test]
    fn lost_repeated_and_swapped_records_are_found() {
        let lost = [batch(0, &[value_of(3, 0)]), batch(2, &[value_of(3, 2)])].concat();
        assert!(read(&lost, 0).is_err());
        let repeated = [batch(0, &[value_of(3, 0)]), batch(1, &[value_of(3, 0)])].concat();
        assert!(read(&repeated, 0).is_err());
        assert!(read(&batch(0, &[value_of(2, 0)]), 0).is_err(), "another partition's record");
        let mut flipped = batch(0, &[value_of(3, 0)]);
        let last = flipped.len() - 1;
        flipped[last] ^= 1;
        assert!(read(&flipped, 0).is_err());
    }

    #[test]
    fn without_an_idempotent_producer_batches_may_repeat_and_must_not_be_missing() {
        let batches = || vec![AcknowledgedBatch { offset: 0, first: 0 }, AcknowledgedBatch { offset: 4, first: 2 }];
        let mut numbers = RecordOrder::again(batches());
        for (offset, number, begins) in
            [(0, 0, true), (1, 1, false), (2, 2, true), (3, 3, false), (4, 2, true), (5, 3, false)]
        {
            numbers.next(offset, number, begins).expect("a batch that was sent again");
        }
        assert!(numbers.reached(4, 6) && !numbers.reached(5, 6));
        assert!(RecordOrder::again(batches()).next(0, 1, true).is_err(), "not where it was acknowledged");
        let mut gap = RecordOrder::again(batches());
        gap.next(0, 0, true).expect("the first");
        assert!(gap.next(1, 2, true).is_err(), "one is missing");
        let mut inside = RecordOrder::again(batches());
        inside.next(0, 0, true).expect("the first");
        inside.next(1, 1, false).expect("the second");
        assert!(inside.next(2, 1, false).is_err(), "half a batch again");
    }
}
