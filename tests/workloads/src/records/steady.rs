//! A steady load with one producer for each partition, and one consumer. The caller chooses the rate and the
//! partitions. No admin moves leaders or deletes records, so only a fault can cause an error.

use super::consumer::{Consumer, FAILED_FETCHES};
use super::ledger::{Log, RecordTopic, SharedLedger};
use super::producer::{BatchShape, FAILED_BATCHES, Guarantee, Producer};
use crate::dialect::Dialect;
use crate::requests::topic_creation_with;
use crate::tools::{LogAudit, ReadLog};
use crate::vocabulary::fork;
use crate::{Checked, Operator, Pace, Participant, Situations, Violation, Workload};
use base::{Random, SortedMap};
use batch::{Batches, Codec};
use std::time::Duration;

const PADDING_BYTES_MAX: u64 = 3000;
/// An audit of the recent records begins this many records before the end of the previous audit.
const OVERLAP: i64 = 1000;
/// Retention has this long to delete the segments that are due.
const RETENTION_TIME_MAX: Duration = Duration::from_secs(90);
const TOO_LARGE: &str = "is too large";

#[derive(Clone, Copy, Debug)]
pub struct SizeRetention {
    pub retention_bytes: usize,
    pub segment_bytes: usize,
}

#[derive(Clone, Debug)]
pub struct SteadyOptions {
    pub topics: Vec<&'static str>,
    /// Of each topic.
    pub partitions: i32,
    /// After each pause, a producer sends up to five batches.
    pub mean_pause: Duration,
    pub batch_records_max: u64,
    /// Each partition uses the next codec.
    pub varies_codecs: bool,
    /// Every third partition has a producer without idempotence.
    pub varies_idempotence: bool,
    pub retention: Option<SizeRetention>,
}

/// Clones share their ledger.
#[derive(Clone)]
pub struct SteadyRecords {
    options: SteadyOptions,
    ledger: SharedLedger,
    /// Where the next audit of recent records begins.
    unaudited: SortedMap<Log, i64>,
    random: Random,
}

impl SteadyRecords {
    pub const READER: &str = "the reader of the newest records";

    pub fn new(options: SteadyOptions, random: Random) -> SteadyRecords {
        let logs_of = |name| (0..options.partitions).map(move |index| Log { topic: RecordTopic::Steady(name), index });
        let unaudited = options.topics.iter().copied().flat_map(logs_of).map(|log| (log, 0)).collect();
        SteadyRecords { options, ledger: SharedLedger::default(), unaudited, random }
    }

    /// The errors and the new connections of the clients. KAFKA_STORAGE_ERROR does not count: a namespace may be full.
    pub fn disturbances(situations: &Situations) -> u64 {
        let connections = situations.get("connections of Plain: Common");
        assert!(connections > 0, "the clients have connected");
        connections + situations.get(FAILED_BATCHES) + situations.get(FAILED_FETCHES)
    }

    pub fn committed_records(&self) -> i64 {
        self.ends().values().sum()
    }

    /// Returns a client that checks the records since the last call, while the producers keep writing.
    /// With retention, it checks all records that are left.
    pub fn audit_recent(&mut self) -> Participant {
        let next = self.ends().into_iter().map(|(log, end)| (log, (end - OVERLAP).max(0))).collect();
        let positions = std::mem::replace(&mut self.unaudited, next);
        self.audit_from(positions, usize::MAX)
    }

    fn ends(&self) -> SortedMap<Log, i64> {
        self.unaudited.keys().map(|log| (*log, self.ledger.lock().known_end(*log))).collect()
    }

    fn consumer(&mut self, positions: SortedMap<Log, i64>) -> Consumer {
        Consumer::at(positions, self.ledger.clone(), Pace::new(Duration::ZERO, fork(&mut self.random)))
    }

    fn audit_from(&mut self, positions: SortedMap<Log, i64>, bytes_max: usize) -> Participant {
        let name = "the audit of the steady records";
        let Some(SizeRetention { retention_bytes, .. }) = self.options.retention else {
            return Participant::new(name, self.consumer(positions).up_to_present_ends());
        };
        let check = RetentionCheck { ledger: self.ledger.clone(), ends: self.ends(), retention_bytes, bytes_max };
        let audit =
            LogAudit::new(self.options.topics.clone(), move |logs, _| logs.iter().try_for_each(|log| check.judge(log)));
        Participant::new(name, audit.with_patience(RETENTION_TIME_MAX, TOO_LARGE))
    }
}

impl Workload for SteadyRecords {
    fn name(&self) -> &'static str {
        "steady records"
    }

    fn broker_settings(&self) -> Vec<String> {
        Vec::new()
    }

    fn setup(&mut self) -> Vec<Participant> {
        let SteadyOptions { topics, partitions, retention, .. } = &self.options;
        let sizes = retention.map(|sizes| [sizes.retention_bytes, sizes.segment_bytes].map(|bytes| bytes.to_string()));
        let values = sizes.iter().flatten().map(String::as_str);
        let settings = Vec::from_iter(["retention.bytes", "segment.bytes"].into_iter().zip(values));
        let creations = topics.iter().map(|topic| topic_creation_with(topic, *partitions, &settings));
        vec![Participant::new("the setup of the steady records", Operator::without_pauses(creations.collect()))]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let reader = self.consumer(self.ends().into_iter().take(1).collect());
        let options = &self.options;
        let reader = if options.retention.is_some() { reader.skipping_deletions() } else { reader };
        let mut clients = vec![Participant::new(SteadyRecords::READER, reader)];
        for (number, log) in self.unaudited.keys().copied().enumerate() {
            let is_idempotent = !(options.varies_idempotence && number % 3 == 2);
            let guarantee = if is_idempotent { Guarantee::Idempotent } else { Guarantee::AllReplicas };
            // This dialect repeats an idempotent batch until it is acknowledged.
            let dialect = Dialect::FranzGo;
            let pace = Pace::new(2 * options.mean_pause, fork(&mut self.random));
            let codec = if options.varies_codecs { Codec::ALL[number % Codec::ALL.len()] } else { Codec::None };
            let shape = BatchShape { records_max: options.batch_records_max, padding_max: PADDING_BYTES_MAX, codec };
            let producer = Producer::new(log, guarantee, dialect, self.ledger.clone(), pace).with_shape(shape);
            clients.push(Participant::new(format!("the producer of {log}"), producer));
        }
        clients
    }

    fn audit(&mut self) -> Vec<Participant> {
        // Retention keeps the active segment, and the segment that reaches `retention.bytes`.
        let bytes_max = self.options.retention.map(|sizes| sizes.retention_bytes + 2 * sizes.segment_bytes);
        let beginnings = self.unaudited.keys().map(|log| (*log, 0)).collect();
        vec![self.audit_from(beginnings, bytes_max.unwrap_or(usize::MAX))]
    }
}

struct RetentionCheck {
    ledger: SharedLedger,
    /// The committed end offset of each log when the audit began.
    ends: SortedMap<Log, i64>,
    retention_bytes: usize,
    bytes_max: usize,
}

impl RetentionCheck {
    fn judge(&self, read: &ReadLog) -> Checked<()> {
        let log = Log { topic: RecordTopic::Steady(read.topic), index: read.index };
        let mut offsets = Vec::new();
        for batch in Batches::new(&read.batches).map_while(Result::ok) {
            offsets.extend(self.ledger.lock().on_read(log, &batch)?);
        }
        let kept = offsets.first().map_or(0, |first| *first)..offsets.last().map_or(0, |last| last + 1);
        let bytes = read.batches.len();
        let objections = [
            (read.first_gap.is_some() || kept.end < self.ends[&log], "has lost records"),
            (kept.start > 0 && bytes < self.retention_bytes, "is smaller than retention.bytes"),
            (bytes > self.bytes_max, TOO_LARGE),
        ];
        match objections.into_iter().find(|(holds, _)| *holds) {
            Some((_, objection)) => Err(Violation(format!("{log} {objection}: it has {bytes} bytes at {kept:?}"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, WallMillis};
    use batch::BatchBuilder;

    #[test]
    fn retention_leaves_the_end_and_a_size_within_its_bounds() {
        let log = Log { topic: RecordTopic::Steady(""), index: 0 };
        let ledger = SharedLedger::default();
        let value = ledger.lock().new_record(log, 100).value;
        let mut read = ReadLog::default();
        read.batches =
            BatchBuilder::new().base_offset(Offset(7)).append(WallMillis(1), None, Some(&value), &[]).build();
        let passes = |end, retention_bytes, bytes_max| {
            let check =
                RetentionCheck { ledger: ledger.clone(), ends: [(log, end)].into(), retention_bytes, bytes_max };
            check.judge(&read).is_ok()
        };
        assert!(passes(8, 100, 300));
        assert!(!passes(9, 100, 300), "the last record is lost");
        assert!(!passes(8, 300, 300), "too much is deleted");
        assert!(!passes(8, 100, 100), "too little is deleted");
    }
}
