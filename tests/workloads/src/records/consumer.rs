//! A consumer of partitions with clean elections. Whatever it reads is committed.

use super::ledger::{Log, RecordTopic, SharedLedger};
use crate::{
    Checked, ClientAction, ClientProgress, Excuse, History, ModelClient, Pace, VersionedRequest, Violation, all_succeed,
};
use base::{SortedMap, SortedSet};
use batch::Batches;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{FetchRequest, OffsetForLeaderEpochRequest};
use wire::{ErrorCode, ResponseKind};

const CONSUMER_REPLICA_ID: i32 = -1;
const FETCH_WAIT_MS: i32 = 300;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
pub const FAILED_FETCHES: &str = "Fetch requests for records that failed";

/// The last batch that a consumer has read from a log. No later leader may end its epoch before it (KIP-320).
#[derive(Clone, Copy, Debug)]
struct LastBatch {
    log: Log,
    leader_epoch: i32,
    end: i64,
}

impl LastBatch {
    fn validation(self) -> VersionedRequest {
        let partition = OffsetForLeaderPartition {
            partition: self.log.index,
            leader_epoch: self.leader_epoch,
            ..Default::default()
        };
        let topic = OffsetForLeaderTopic {
            topic: self.log.topic.name().into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request =
            OffsetForLeaderEpochRequest { replica_id: CONSUMER_REPLICA_ID, topics: vec![topic], ..Default::default() };
        VersionedRequest::new(4, request)
    }

    /// Returns whether the leader has answered.
    fn check(self, response: &ResponseKind, skips_deletions: bool, history: &mut History) -> Checked<bool> {
        let ResponseKind::OffsetForLeaderEpoch(response) = response else { unreachable!("a validation was sent") };
        let answer = &response.topics[0].partitions[0];
        if !all_succeed("OffsetForLeaderEpoch", [answer.error_code])? {
            return Ok(false);
        }
        match answer.end_offset {
            ..0 if self.log.topic == RecordTopic::Trimmed || skips_deletions => history.excuse(Excuse::FORGOTTEN_EPOCH),
            end if end < self.end => return Err(Violation(format!("the log is truncated to {end} after {self:?}"))),
            _ => history.count("positions validated with OffsetForLeaderEpoch"),
        }
        Ok(true)
    }
}

#[derive(Debug)]
pub struct Consumer {
    ledger: SharedLedger,
    pace: Pace,
    positions: SortedMap<Log, i64>,
    last_batches: SortedMap<Log, LastBatch>,
    /// The leaders of these may have changed. Their validations follow each Fetch until they are answered.
    doubted: Vec<LastBatch>,
    rewinds: bool,
    has_rack: bool,
    skips_deletions: bool,
    /// If set, the consumer ends at these offsets. Each comes from the first response for its log.
    goals: Option<SortedMap<Log, i64>>,
}

impl Consumer {
    pub fn new(ledger: SharedLedger, pace: Pace) -> Consumer {
        let positions = Log::all().filter(|log| log.topic != RecordTopic::Unclean).map(|log| (log, 0)).collect();
        Consumer::at(positions, ledger, pace)
    }

    pub fn at(positions: SortedMap<Log, i64>, ledger: SharedLedger, pace: Pace) -> Consumer {
        Consumer {
            ledger,
            pace,
            positions,
            last_batches: SortedMap::new(),
            doubted: Vec::new(),
            rewinds: false,
            has_rack: false,
            skips_deletions: false,
            goals: None,
        }
    }

    /// Until the workload ends, the consumer often goes back to any earlier offset.
    pub fn rewinding(self) -> Consumer {
        Consumer { rewinds: true, ..self }
    }

    /// The consumer reads from any broker, and so from followers too (KIP-392).
    pub fn with_rack(self) -> Consumer {
        Consumer { has_rack: true, ..self }
    }

    /// If retention has deleted its next records, the consumer goes on at the end. An audit must judge that deletion.
    pub fn skipping_deletions(self) -> Consumer {
        Consumer { skips_deletions: true, ..self }
    }

    /// The consumer ends at the first high watermark that it sees in each log, or at the ledger's end if that is higher.
    pub fn up_to_present_ends(self) -> Consumer {
        Consumer { goals: Some(SortedMap::new()), ..self }
    }

    fn has_read_all(&self, history: &History) -> bool {
        self.positions.iter().all(|(log, position)| match &self.goals {
            Some(goals) => goals.get(log).is_some_and(|goal| position >= goal),
            None => history.is_ending() && *position >= self.ledger.lock().known_end(*log),
        })
    }

    fn rewind(&mut self) {
        for position in self.positions.values_mut() {
            if self.pace.random.chance(1, 16) {
                *position = self.pace.random.below(*position as u64 + 1) as i64;
            }
        }
    }

    fn fetch(&self) -> VersionedRequest {
        let partition = |(log, position): (&Log, &i64)| FetchPartition {
            partition: log.index,
            fetch_offset: *position,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        };
        let topic = |topic: RecordTopic| FetchTopic {
            topic: topic.name().into(),
            partitions: self.positions.iter().filter(|(log, _)| log.topic == topic).map(partition).collect(),
            ..Default::default()
        };
        let topics = SortedSet::from_iter(self.positions.keys().map(|log| log.topic)).into_iter().map(topic).collect();
        let rack_id = if self.has_rack { "rack" } else { "" }.into();
        VersionedRequest::new(
            12,
            FetchRequest { max_wait_ms: FETCH_WAIT_MS, min_bytes: 1, topics, rack_id, ..Default::default() },
        )
    }

    /// Returns whether the partition was served.
    fn on_partition(&mut self, log: Log, data: &PartitionData, history: &mut History) -> Checked<bool> {
        let mut ledger = self.ledger.lock();
        let position = self.positions.entry(log).or_default();
        let known_end = ledger.known_end(log);
        if let Some(goals) = self.goals.as_mut().filter(|_| data.error_code == 0) {
            goals.entry(log).or_insert(known_end.max(data.high_watermark));
        }
        let skipped_to = self.skips_deletions.then_some(known_end);
        if data.error_code == ErrorCode::OffsetOutOfRange.code()
            && let Some(log_start) = ledger.log_start_after(log, *position).or(skipped_to)
        {
            *position = log_start;
            return Ok(true);
        }
        if data.error_code == ErrorCode::OffsetOutOfRange.code() && self.has_rack {
            history.excuse(Excuse::SHORT_FOLLOWER);
            return Ok(false);
        }
        if data.error_code == ErrorCode::UnknownServerError.code()
            && history.has_tiering
            && let Some(log_start) = ledger.log_start_after(log, *position)
        {
            history.excuse(Excuse::DELETED_OBJECT);
            *position = log_start;
            return Ok(false);
        }
        if data.error_code != 0 && !self.has_rack {
            self.doubted.extend(self.last_batches.remove(&log));
        }
        for batch in Batches::new(data.records.as_deref().unwrap_or_default()) {
            let batch = batch.map_err(|error| Violation(format!("a Fetch from {position} of {log}: {error}")))?;
            let skips = batch.base_offset().0 > *position && log.topic != RecordTopic::Keyed;
            if skips || batch.next_offset().0 <= *position {
                return Err(Violation(format!(
                    "a Fetch from {position} of {log} gets the batch at {}",
                    batch.base_offset()
                )));
            }
            ledger.on_read(log, &batch)?;
            *position = batch.next_offset().0;
            let leader_epoch = batch.partition_leader_epoch().0;
            self.last_batches.insert(log, LastBatch { log, leader_epoch, end: *position });
        }
        all_succeed(&format!("a Fetch from {position} of {log}"), [data.error_code])
    }
}

impl ModelClient for Consumer {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if self.has_read_all(history) {
            return ClientAction::Done;
        }
        if self.rewinds {
            if history.is_ending() {
                return ClientAction::Done;
            }
            self.rewind();
        }
        // A backlog in the object store comes one small segment at a time, so pauses could outlast the end of a run.
        self.pace.pause().filter(|_| !history.is_ending()).unwrap_or_else(|| {
            let validations = self.doubted.iter().map(|batch| batch.validation());
            ClientAction::Send([self.fetch()].into_iter().chain(validations).collect())
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Fetch(response), validations @ ..] = responses else { return Ok(ClientProgress::Retry) };
        for (index, validation) in validations.iter().enumerate().rev() {
            if self.doubted[index].check(validation, self.skips_deletions, history)? {
                self.doubted.remove(index);
            }
        }
        let positions = self.positions.clone();
        let mut succeeds = all_succeed("Fetch", [response.error_code])?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let log = self.positions.keys().copied().find(|log| log.is_named(&topic.topic, data.partition_index));
                succeeds &=
                    self.on_partition(log.ok_or_else(|| Violation("Fetch adds a partition".into()))?, data, history)?;
            }
        }
        if !succeeds {
            history.count(FAILED_FETCHES);
        }
        let is_starved = |(log, at): (&Log, &i64)| log.topic.is_steady() && positions[log] == *at;
        let is_unfinished = |(log, at): &(&Log, &i64)| self.goals.iter().all(|goals| goals.get(log) > Some(at));
        succeeds &= !self.positions.iter().filter(is_unfinished).all(is_starved);
        Ok(if succeeds { ClientProgress::Made } else { ClientProgress::Retry })
    }
}
