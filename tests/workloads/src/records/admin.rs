//! An operator, who moves replicas, elects leaders and deletes records.

use super::ledger::{Log, RecordTopic, SharedLedger};
use crate::requests::{UNCLEAN_ELECTION, delete_records_request, elect, move_and_elect};
use crate::{
    Checked, ClientAction, ClientProgress, Excuse, History, ModelClient, Pace, VersionedRequest, WorkloadSite,
    all_succeed, pick,
};
use base::{GROUP_TOPIC, TRANSACTION_TOPIC};
use wire::{ErrorCode, ResponseKind};

#[derive(Debug)]
pub struct Admin {
    site: WorkloadSite,
    ledger: SharedLedger,
    pace: Pace,
}

impl Admin {
    pub fn new(site: WorkloadSite, ledger: SharedLedger, pace: Pace) -> Admin {
        Admin { site, ledger, pace }
    }

    /// Gives each partition of a topic any replicas in any order, and makes the first of them the leader.
    fn move_topic(&mut self) -> Vec<VersionedRequest> {
        let random = &mut self.pace.random;
        let (name, count) = if random.chance(1, 4) {
            (pick(random, &[GROUP_TOPIC, TRANSACTION_TOPIC]), self.site.coordinator_partitions as i32)
        } else {
            let topic = pick(
                random,
                &[RecordTopic::Kept, RecordTopic::Kept, RecordTopic::Keyed, RecordTopic::Trimmed, RecordTopic::Unclean],
            );
            (topic.name(), topic.partitions())
        };
        let some_replicas = |_| {
            let mut left = self.site.brokers.clone();
            (0..self.site.replicas()).map(|_| left.swap_remove(random.below(left.len() as u64) as usize)).collect()
        };
        move_and_elect(name, &(0..count).map(some_replicas).collect::<Vec<_>>())
    }

    /// The new log start often lies inside a batch.
    fn delete_records(&mut self) -> VersionedRequest {
        let log = Log { topic: RecordTopic::Trimmed, index: 0 };
        let mut ledger = self.ledger.lock();
        let offset = (ledger.known_end(log) - self.pace.random.below(6) as i64).max(0);
        ledger.allow_deletion(log, offset);
        delete_records_request(log.topic.name(), log.index, offset)
    }
}

fn codes_of(response: &ResponseKind, history: &mut History) -> Vec<i16> {
    match response {
        ResponseKind::AlterPartitionReassignments(response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).chain([response.error_code]).collect()
        }
        ResponseKind::ElectLeaders(response) => {
            let partitions = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
            let codes = partitions.map(|partition| partition.error_code).chain([response.error_code]);
            codes.filter(|code| *code != ErrorCode::ElectionNotNeeded.code()).collect()
        }
        ResponseKind::DeleteRecords(response) => match response.topics[0].partitions[0].error_code {
            code if code == ErrorCode::OffsetOutOfRange.code() => {
                history.excuse(Excuse::EARLY_DELETION);
                vec![ErrorCode::OffsetNotAvailable.code()]
            }
            code => vec![code],
        },
        other => unreachable!("the admin sends no {}", other.api()),
    }
}

impl ModelClient for Admin {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        if self.ledger.lock().has_administration_ended() {
            return ClientAction::Done;
        }
        self.pace.pause().unwrap_or_else(|| {
            ClientAction::Send(match self.pace.random.below(10) {
                0 => vec![elect(UNCLEAN_ELECTION, RecordTopic::Unclean.name(), RecordTopic::Unclean.partitions())],
                4.. if self.site.moves_replicas => self.move_topic(),
                _ => vec![self.delete_records()],
            })
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let mut progress = ClientProgress::Retry;
        for response in responses {
            if all_succeed(response.api().name(), codes_of(response, history))? {
                history.count(&format!("{} requests that succeeded", response.api()));
                progress = ClientProgress::Made;
            }
        }
        Ok(progress)
    }
}
