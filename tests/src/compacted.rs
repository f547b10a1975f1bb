//! A producer and a slow consumer of one compacted partition. The record at each offset follows from that offset, so
//! the consumer knows exactly what it must have seen when it reaches the end of the log.

use crate::Result;
use base::{ProducerEpoch, ProducerId, Random, Sequence, SortedMap, WallMillis};
use batch::{BatchBuilder, BatchProducer, Batches};
use perf::client::{CallError, Connection, fetch_request, produce_request};
use std::time::Duration;
use wire::ErrorCode;

/// The settings of the topic. Each batch rolls a segment, and each rolled segment makes the log due for a pass.
pub(crate) const TOPIC_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];

const RECORDS_A_BATCH: i64 = 20;
const KEYS: u64 = 200;
/// For each batch that is written, the consumer fetches so many, one at a time.
const FETCHES_A_BATCH: usize = 3;
const TIME: i64 = 1_700_000_000_000;
/// No broker gives out this id in a test.
const PRODUCER: ProducerId = ProducerId(1 << 40);
const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 12;
const PATIENCE: Duration = Duration::from_secs(10);

/// The key and the value of the record at an offset. Small keys are frequent, so others stay in the log for many
/// passes. Every tenth record is a tombstone.
fn record_at(offset: i64) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut random = Random::from_seed(offset as u64);
    let key = random.below(KEYS).min(random.below(KEYS));
    let value = format!("{offset} ").repeat(1 + random.below(50) as usize);
    (key.to_string().into_bytes(), (!random.chance(1, 10)).then(|| value.into_bytes()))
}

#[derive(Debug, Default)]
pub(crate) struct CompactedPartition {
    topic: String,
    /// The end of the acknowledged records.
    end: i64,
    /// The offset of the newest record of each key.
    newest: SortedMap<Vec<u8>, i64>,
    /// The consumer's position, and the same map of the records that it has seen since it began at offset 0.
    position: i64,
    seen: SortedMap<Vec<u8>, i64>,
    complete_reads: u64,
    /// Offsets without a record that the consumer has passed.
    gaps: u64,
}

impl CompactedPartition {
    /// The topic must be empty, and have `TOPIC_SETTINGS`.
    pub(crate) fn new(topic: &str) -> CompactedPartition {
        CompactedPartition { topic: topic.to_owned(), ..CompactedPartition::default() }
    }

    /// How often the consumer has read the whole log, and has seen the newest record of every key.
    pub(crate) fn complete_reads(&self) -> u64 {
        self.complete_reads
    }

    /// Whether the consumer has seen that the cleaner removes records.
    pub(crate) fn has_seen_gaps(&self) -> bool {
        self.gaps > 0
    }

    /// Writes one batch, and reads a few. After a `CallError`, the caller may go on with a new connection. Any other
    /// error is a fault of the broker.
    pub(crate) fn advance(&mut self, connection: &mut Connection) -> Result<()> {
        self.write(connection)?;
        (0..FETCHES_A_BATCH).try_for_each(|_| self.read(connection))
    }

    fn write(&mut self, connection: &mut Connection) -> Result<()> {
        let (offsets, mut batch) = (self.end..self.end + RECORDS_A_BATCH, BatchBuilder::new());
        let base_sequence = Some(Sequence(i32::try_from(self.end)?));
        batch.producer(BatchProducer { id: PRODUCER, epoch: ProducerEpoch(0), base_sequence });
        for (offset, (key, value)) in offsets.clone().map(|offset| (offset, record_at(offset))) {
            batch.append(WallMillis(TIME + offset), Some(&key), value.as_deref(), &[]);
        }
        let request = produce_request(&self.topic, 0, batch.build().into(), -1, PATIENCE);
        let answer = connection.call(PRODUCE_VERSION, &request)?;
        let answer = answer.responses.first().and_then(|topic| topic.partition_responses.first());
        let answer = answer.ok_or("the response to a produce request has no partition")?;
        check_code(answer.error_code)?;
        if answer.base_offset != self.end {
            return Err(format!("the batch for offset {} got offset {}", self.end, answer.base_offset).into());
        }
        self.end = offsets.end;
        self.newest.extend(offsets.map(|offset| (record_at(offset).0, offset)));
        Ok(())
    }

    fn read(&mut self, connection: &mut Connection) -> Result<()> {
        let request = fetch_request(&self.topic, 0, self.position, 1, Duration::ZERO);
        let answer = connection.call(FETCH_VERSION, &request)?;
        let answer = answer.responses.first().and_then(|topic| topic.partitions.first());
        let answer = answer.ok_or("the response to a fetch request has no partition")?;
        check_code(answer.error_code)?;
        let bytes = answer.records.as_deref().unwrap_or_default();
        let batch =
            Batches::new(bytes).next().ok_or_else(|| format!("no batch from offset {} on", self.position))??;
        batch.check_crc()?;
        let mut records = 0;
        for record in batch.records().ok_or("a batch is compressed")? {
            let record = record?;
            let offset = batch.header().offset_at(record.offset_delta).0;
            let (key, value) = record_at(offset);
            if offset < self.position || (record.key, record.value) != (Some(&key), value.as_deref()) {
                return Err(format!("a fetch from {} got a wrong record at offset {offset}", self.position).into());
            }
            self.seen.insert(key, offset);
            records += 1;
        }
        self.gaps += u64::try_from(batch.next_offset().0 - self.position - records)?;
        self.position = batch.next_offset().0;
        if self.position == self.end { self.compare_and_begin_again() } else { Ok(()) }
    }

    fn compare_and_begin_again(&mut self) -> Result<()> {
        if let Some((key, offset)) = self.newest.iter().find(|(key, offset)| self.seen.get(*key) != Some(offset)) {
            let (seen, key) = (self.seen.get(key), String::from_utf8_lossy(key));
            return Err(format!("the newest record of key {key} is at {offset}, but the consumer saw {seen:?}").into());
        }
        self.seen.clear();
        self.position = 0;
        self.complete_reads += 1;
        Ok(())
    }
}

/// An error that a client would retry becomes a `CallError`.
fn check_code(code: i16) -> Result<()> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(error) if error.is_retriable() => Err(CallError::Malformed(error.name().to_owned()).into()),
        _ => Err(format!("the broker answers with error {code}").into()),
    }
}
