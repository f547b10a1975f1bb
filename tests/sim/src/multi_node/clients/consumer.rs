//! A consumer of all partitions of the ledger that have clean elections. Whatever it reads is committed.

use super::pace::Pace;
use crate::multi_node::checks::{Log, SharedLedger, Topic};
use batch::Batches;
use std::collections::BTreeMap;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::{ErrorCode, ResponseKind};
use workloads::{
    Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed,
};

const FETCH_WAIT_MS: i32 = 300;
const PARTITION_BYTES_MAX: i32 = 1 << 20;

#[derive(Debug)]
pub struct Consumer {
    ledger: SharedLedger,
    pace: Pace,
    positions: BTreeMap<Log, i64>,
    rewinds: bool,
    has_rack: bool,
}

impl Consumer {
    pub fn new(ledger: SharedLedger, pace: Pace) -> Consumer {
        let positions = Log::all().filter(|log| log.topic != Topic::Unclean).map(|log| (log, 0)).collect();
        Consumer { ledger, pace, positions, rewinds: false, has_rack: false }
    }

    /// Until the workload ends, the consumer often goes back to any earlier offset.
    pub fn rewinding(self) -> Consumer {
        Consumer { rewinds: true, ..self }
    }

    /// The consumer reads from any broker, and so from followers too (KIP-392).
    pub fn with_rack(self) -> Consumer {
        Consumer { has_rack: true, ..self }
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
        let topic = |topic: Topic| FetchTopic {
            topic: topic.name().into(),
            partitions: self.positions.iter().filter(|(log, _)| log.topic == topic).map(partition).collect(),
            ..Default::default()
        };
        let topics = Topic::ALL.map(topic).into();
        let rack_id = if self.has_rack { "rack" } else { "" }.into();
        VersionedRequest::new(
            12,
            FetchRequest { max_wait_ms: FETCH_WAIT_MS, min_bytes: 1, topics, rack_id, ..Default::default() },
        )
    }

    /// Returns whether the partition was served.
    fn on_partition(&mut self, log: Log, data: &PartitionData) -> Checked<bool> {
        let mut ledger = self.ledger.lock();
        let position = self.positions.entry(log).or_default();
        if data.error_code == ErrorCode::OffsetOutOfRange.code()
            && let Some(log_start) = ledger.log_start_after(log, *position)
        {
            *position = log_start;
            return Ok(true);
        }
        // A follower's log may end before the position. Kafka's clients ask the leader then.
        if data.error_code == ErrorCode::OffsetOutOfRange.code() && self.has_rack {
            return Ok(false);
        }
        for batch in Batches::new(data.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
            let skips = batch.base_offset().0 > *position && log.topic != Topic::Keyed;
            if skips || batch.next_offset().0 <= *position {
                return Err(Violation(format!(
                    "a Fetch from {position} of {log} gets the batch at {}",
                    batch.base_offset()
                )));
            }
            ledger.on_read(log, &batch)?;
            *position = batch.next_offset().0;
        }
        all_succeed(&format!("a Fetch from {position} of {log}"), [data.error_code])
    }
}

impl ModelClient for Consumer {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if history.is_ending() && self.positions.iter().all(|(log, at)| *at >= self.ledger.lock().known_end(*log)) {
            return ClientAction::Done;
        }
        if self.rewinds {
            if history.is_ending() {
                return ClientAction::Done;
            }
            self.rewind();
        }
        self.pace.pause().unwrap_or_else(|| ClientAction::Send(vec![self.fetch()]))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Fetch(response)] = responses else { return Ok(ClientProgress::Retry) };
        let mut succeeds = all_succeed("Fetch", [response.error_code])?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let log = Log::named(topic.topic.as_str(), data.partition_index);
                succeeds &= self.on_partition(log.ok_or_else(|| Violation("Fetch adds a partition".into()))?, data)?;
            }
        }
        Ok(if succeeds { ClientProgress::Made } else { ClientProgress::Retry })
    }
}
