//! The records outside transactions. Each has a number. Once acks=all or a consumer has shown a record at an offset,
//! the record has no other offset, the offset has no other record, and only a deletion or the cleaner removes it.

use crate::pattern::checked_body;
use crate::{Checked, Shared, Violation};
use base::{Random, SortedMap, SortedSet};
use batch::{BatchView, Batches, Records};
use std::fmt;

/// The key of a record is its number modulo this.
const KEYS: u64 = 7;
const INFLATED_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordTopic {
    /// Keeps every record.
    Kept,
    /// Compacted.
    Keyed,
    /// DeleteRecords moves its log start.
    Trimmed,
    /// Allows unclean elections, so it may lose anything. Its replicas must still become equal.
    Unclean,
    /// Only plots write to it.
    Staged,
    /// A topic of `SteadyRecords`, with its name.
    Steady(&'static str),
}

impl RecordTopic {
    /// The topics of `RecordWorkload`.
    pub const ALL: [RecordTopic; 5] =
        [RecordTopic::Kept, RecordTopic::Keyed, RecordTopic::Trimmed, RecordTopic::Unclean, RecordTopic::Staged];

    pub const fn name(self) -> &'static str {
        match self {
            RecordTopic::Kept => "kept",
            RecordTopic::Keyed => "keyed",
            RecordTopic::Trimmed => "trimmed",
            RecordTopic::Unclean => "unclean",
            RecordTopic::Staged => "staged",
            RecordTopic::Steady(name) => name,
        }
    }

    pub(super) fn is_steady(self) -> bool {
        matches!(self, RecordTopic::Steady(_))
    }

    pub fn partitions(self) -> i32 {
        if self == RecordTopic::Kept { 2 } else { 1 }
    }
}

/// A partition of such a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Log {
    pub topic: RecordTopic,
    pub index: i32,
}

impl Log {
    pub fn all() -> impl Iterator<Item = Log> {
        RecordTopic::ALL.into_iter().flat_map(|topic| (0..topic.partitions()).map(move |index| Log { topic, index }))
    }

    pub fn named(topic: &str, index: i32) -> Option<Log> {
        Log::all().find(|log| log.is_named(topic, index))
    }

    pub(super) fn is_named(self, topic: &str, index: i32) -> bool {
        self.topic.name() == topic && self.index == index
    }

    /// The number of a record, and then bytes that depend on the log, the number and the length.
    fn value(self, number: u64, padding: usize) -> Vec<u8> {
        let name = self.topic.name().bytes().fold(0u64, |hash, byte| hash.wrapping_mul(31) ^ u64::from(byte));
        let mut value = [&number.to_be_bytes()[..], &vec![0; padding]].concat();
        let seed = name ^ (self.index as u64) << 48 ^ number << 16 ^ padding as u64;
        Random::from_seed(seed).fill(&mut value[size_of::<u64>()..]);
        value
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name(), self.index)
    }
}

#[derive(Default)]
struct KnownLog {
    /// The offset of each record that was sent, by its number.
    offsets: Vec<Option<i64>>,
    numbers: SortedMap<i64, u64>,
    /// The offsets that DeleteRecords has asked for.
    log_starts: SortedSet<i64>,
}

pub struct NewRecord {
    pub number: u64,
    pub key: [u8; 1],
    pub value: Vec<u8>,
}

#[derive(Default)]
pub struct Ledger {
    logs: SortedMap<Log, KnownLog>,
    has_administration_ended: bool,
}

/// The ledger that all clients of a run share.
pub type SharedLedger = Shared<Ledger>;

impl Ledger {
    /// The admin stops, so that no election hides a replica that is stuck.
    pub fn end_administration(&mut self) {
        self.has_administration_ended = true;
    }

    pub fn has_administration_ended(&self) -> bool {
        self.has_administration_ended
    }

    pub fn new_record(&mut self, log: Log, padding: usize) -> NewRecord {
        let offsets = &mut self.logs.entry(log).or_default().offsets;
        let number = offsets.len() as u64;
        offsets.push(None);
        let value = log.value(number, padding);
        NewRecord { number, key: [(number % KEYS) as u8], value }
    }

    pub fn on_committed(&mut self, log: Log, number: u64, offset: i64) -> Checked<()> {
        let known = self.logs.entry(log).or_default();
        let Some(place) = known.offsets.get_mut(number as usize) else {
            return Err(Violation(format!("nobody has sent the record at offset {offset} of {log}")));
        };
        let first = *place.get_or_insert(offset);
        if first != offset {
            return Err(Violation(format!("record {number} of {log} has the offsets {first} and {offset}")));
        }
        let first = *known.numbers.entry(offset).or_insert(number);
        if first != number {
            return Err(Violation(format!("record {first} of {log} is lost: record {number} has its offset {offset}")));
        }
        Ok(())
    }

    /// Checks a committed batch. Returns the offsets of its records.
    pub fn on_read(&mut self, log: Log, batch: &BatchView<'_>) -> Checked<Vec<i64>> {
        let damaged = || Violation(format!("the batch at offset {} of {log} is damaged", batch.base_offset()));
        let body = checked_body(batch, INFLATED_BYTES_MAX).ok_or_else(damaged)?;
        let mut offsets = Vec::new();
        for record in Records::new(&body, batch.records_count()) {
            let record = record.map_err(|_| damaged())?;
            let (number, padding) = record.value.and_then(<[u8]>::split_first_chunk).ok_or_else(damaged)?;
            let number = u64::from_be_bytes(*number);
            let offset = batch.base_offset().0 + i64::from(record.offset_delta);
            if record.value != Some(&log.value(number, padding.len())) {
                return Err(Violation(format!("the record at offset {offset} of {log} has a wrong value")));
            }
            self.on_committed(log, number, offset)?;
            offsets.push(offset);
        }
        let is_whole = offsets.iter().copied().eq(batch.base_offset().0..batch.next_offset().0);
        if is_whole || log.topic == RecordTopic::Keyed { Ok(offsets) } else { Err(damaged()) }
    }

    /// The offset after the last record that is known to be committed.
    pub fn known_end(&self, log: Log) -> i64 {
        self.logs.get(&log).and_then(|known| known.numbers.keys().next_back()).map_or(0, |last| last + 1)
    }

    /// The lowest log start that can explain why this offset is out of range. A higher one may lie after the end of a
    /// deposed leader's log.
    pub fn log_start_after(&self, log: Log, offset: i64) -> Option<i64> {
        self.logs.get(&log)?.log_starts.range(offset + 1..).next().copied()
    }

    pub fn allow_deletion(&mut self, log: Log, below: i64) {
        let known = self.logs.entry(log).or_default();
        known.log_starts.insert(below);
    }

    /// Checks all batches of a replica, which may lack those before `remote_end`. Returns how many records the cleaner
    /// has removed.
    pub fn audit(&mut self, log: Log, remote_end: i64, batches: &[u8]) -> Checked<u64> {
        let mut present = Vec::new();
        for batch in Batches::new(batches).map_while(Result::ok) {
            present.extend(self.on_read(log, &batch)?);
        }
        let known = self.logs.entry(log).or_default();
        let mut has_later_record = [false; KEYS as usize];
        let mut cleaned = 0;
        let deleted_below = known.log_starts.last().copied().unwrap_or(0);
        for (offset, number) in known.numbers.range(deleted_below.max(remote_end)..).rev() {
            let is_superseded = std::mem::replace(&mut has_later_record[(number % KEYS) as usize], true);
            match present.binary_search(offset) {
                Ok(_) => {}
                Err(_) if is_superseded && log.topic == RecordTopic::Keyed => cleaned += 1,
                Err(_) => return Err(Violation(format!("the record at offset {offset} of {log} is lost"))),
            }
        }
        Ok(cleaned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_committed_record_is_stored_once_and_stays() {
        let log = Log { topic: RecordTopic::Trimmed, index: 0 };
        let mut ledger = Ledger::default();
        let [first, second] = [(); 2].map(|()| ledger.new_record(log, 0).number);
        assert_eq!(ledger.on_committed(log, first, 5), Ok(()));
        assert!(ledger.on_committed(log, first, 6).is_err());
        assert!(ledger.on_committed(log, second, 5).is_err());
        ledger.allow_deletion(log, 5);
        assert!(ledger.audit(log, 0, &[]).is_err());
        ledger.allow_deletion(log, 6);
        assert_eq!(ledger.audit(log, 0, &[]), Ok(0));
    }

    #[test]
    fn a_record_of_another_partition_is_found() {
        let logs = [0, 1].map(|index| Log { topic: RecordTopic::Kept, index });
        let mut ledger = Ledger::default();
        let [first, _] = logs.map(|log| ledger.new_record(log, 10));
        let bytes = batch::BatchBuilder::new().append(base::WallMillis(1), None, Some(&first.value), &[]).build();
        assert_eq!(logs.map(|log| ledger.audit(log, 0, &bytes).is_ok()), [true, false]);
    }

    #[test]
    fn a_consumer_skips_one_deletion_at_a_time() {
        let log = Log { topic: RecordTopic::Trimmed, index: 0 };
        let mut ledger = Ledger::default();
        ledger.allow_deletion(log, 54);
        ledger.allow_deletion(log, 69);
        assert_eq!([1, 54, 69].map(|offset| ledger.log_start_after(log, offset)), [Some(54), Some(69), None]);
    }
}
