//! A producer without transactions. It sends each batch once. In some seeds, it also deletes records.

use crate::requests::{ACKS_ALL, TIMEOUT_MS, delete_records_request, produce_body};
use crate::share::checks::SharedLedger;
use crate::share::scenario::Removal;
use crate::share::terms::{PARTITIONS, TOPIC};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, Pace, VersionedRequest, all_succeed, pick};
use base::Random;
use batch::BatchBuilder;
use std::time::Duration;
use wire::ResponseKind;
use wire::messages::ProduceRequest;

const PAUSE_MAX: Duration = Duration::from_millis(700);
/// DeleteRecords keeps fewer records than this, so it often meets acquired ones.
const KEPT_RECORDS_MAX: u64 = 12;

/// The last partition is mostly idle.
pub fn some_partition(random: &mut Random) -> i32 {
    pick(random, &[0, 0, 0, 0, 0, 1, 1, 1, 2])
}

/// Builds a request of version 12, with which the broker adds the partition to the transaction.
pub fn produce(transactional_id: Option<&str>, index: i32, batch: &BatchBuilder) -> VersionedRequest {
    let body = produce_body(TOPIC, index, ACKS_ALL, batch.build().into());
    let request = ProduceRequest { transactional_id: transactional_id.map(Into::into), timeout_ms: TIMEOUT_MS, ..body };
    VersionedRequest::new(12, request)
}

#[derive(Debug)]
pub struct Producer {
    removal: Removal,
    ledger: SharedLedger,
    pace: Pace,
    last_batch: u64,
    goals: Option<[i64; PARTITIONS as usize]>,
}

impl Producer {
    pub fn new(removal: Removal, ledger: SharedLedger, random: Random) -> Producer {
        Producer { removal, ledger, pace: Pace::new(PAUSE_MAX, random), last_batch: 0, goals: None }
    }

    /// The producer makes no pauses, and ends when the partitions have reached these offsets.
    pub fn up_to(self, ends: [i64; PARTITIONS as usize]) -> Producer {
        Producer { goals: Some(ends), ..self }
    }
}

impl ModelClient for Producer {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        let ledger = &mut *self.ledger.lock();
        if history.is_ending() {
            return ClientAction::Done;
        }
        if self.goals.is_none()
            && let Some(pause) = self.pace.pause()
        {
            return pause;
        }
        let random = &mut self.pace.random;
        let partition = match self.goals {
            Some(goals) => (0..PARTITIONS).find(|at| ledger.records.known_end(*at) < goals[*at as usize]),
            None => Some(some_partition(random)),
        };
        let Some(partition) = partition else { return ClientAction::Done };
        if self.removal == Removal::DeleteRecords && random.chance(1, 8) {
            let end = ledger.records.known_end(partition);
            let offset = (end - random.below(KEPT_RECORDS_MAX) as i64).max(0);
            ledger.records.allow_deletion(partition, offset);
            return ClientAction::Send(vec![delete_records_request(TOPIC, partition, offset)]);
        }
        let sent = ledger.tick();
        let (number, batch) = ledger.records.new_batch(partition, sent, history.now().wall, random);
        ledger.records.commit(number);
        self.last_batch = number;
        ClientAction::Send(vec![produce(None, partition, &batch)])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Produce(response)] = responses else { return Ok(ClientProgress::Made) };
        let result = &response.responses[0].partition_responses[0];
        if !all_succeed("Produce", [result.error_code])? {
            return Ok(ClientProgress::Retry);
        }
        self.ledger.lock().records.on_stored(self.last_batch, result.base_offset)?;
        Ok(ClientProgress::Made)
    }
}
