//! A producer with transactions. It repeats each request until it succeeds, so each transaction ends as it has decided.

use super::producer::{produce, some_partition};
use crate::share::checks::SharedLedger;
use crate::share::terms::PARTITIONS;
use crate::{
    Checked, ClientAction, ClientProgress, History, ModelClient, Pace, VersionedRequest, all_succeed, error_codes,
};
use base::{Monotonic, ProducerEpoch, ProducerId, Random, Sequence, WallMillis};
use batch::BatchProducer;
use std::time::Duration;
use wire::messages::{EndTxnRequest, InitProducerIdRequest};
use wire::{ApiKey, ResponseKind};

const TRANSACTIONAL_ID: &str = "transactor";
/// Longer than a run.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Transaction {
    producer_id: i64,
    producer_epoch: i16,
    sequences: [i32; PARTITIONS as usize],
    batches: Vec<u64>,
}

#[derive(Debug)]
pub struct Transactor {
    id: String,
    ledger: SharedLedger,
    pace: Pace,
    transaction: Transaction,
    /// The producer repeats this request until it succeeds.
    request: Option<VersionedRequest>,
}

impl Transactor {
    pub fn new(ledger: SharedLedger, random: Random) -> Transactor {
        let request = Some(initialization(TRANSACTIONAL_ID));
        Transactor {
            id: TRANSACTIONAL_ID.to_owned(),
            ledger,
            pace: Pace::new(PAUSE_MAX, random),
            transaction: Transaction::default(),
            request,
        }
    }

    fn begin(&mut self, producer_id: i64, producer_epoch: i16) {
        self.transaction = Transaction { producer_id, producer_epoch, ..Transaction::default() };
    }

    fn add_batch(&mut self, wall: WallMillis) -> VersionedRequest {
        let ledger = &mut *self.ledger.lock();
        let partition = some_partition(&mut self.pace.random);
        let sent = ledger.tick();
        let (number, mut batch) = ledger.records.new_batch(partition, sent, wall, &mut self.pace.random);
        let sequence = &mut self.transaction.sequences[partition as usize];
        batch.transactional(true).producer(BatchProducer {
            id: ProducerId(self.transaction.producer_id),
            epoch: ProducerEpoch(self.transaction.producer_epoch),
            base_sequence: Some(Sequence(*sequence)),
        });
        *sequence += batch.count() as i32;
        self.transaction.batches.push(number);
        produce(Some(&self.id), partition, &batch)
    }

    fn end(&mut self) -> VersionedRequest {
        let committed = self.pace.random.chance(1, 2);
        if committed {
            self.transaction.batches.iter().for_each(|number| self.ledger.lock().records.commit(*number));
        }
        let Transaction { producer_id, producer_epoch, .. } = self.transaction;
        let transactional_id = self.id.as_str().into();
        VersionedRequest::new(
            5,
            EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() },
        )
    }
}

fn initialization(id: &str) -> VersionedRequest {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
        ..Default::default()
    };
    VersionedRequest::new(5, request)
}

impl ModelClient for Transactor {
    fn on_stray(&mut self, api: ApiKey, until: Monotonic, _: &mut History) {
        // The stray would fence this producer, so it takes another id.
        if api == ApiKey::InitProducerId {
            self.id = format!("{TRANSACTIONAL_ID}-{}", until.0);
            self.request = Some(initialization(&self.id));
        }
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if self.request.is_none() {
            let is_open = !self.transaction.batches.is_empty();
            if history.is_ending() && !is_open {
                return ClientAction::Done;
            }
            if let Some(pause) = self.pace.pause() {
                return pause;
            }
            let ends = is_open && (history.is_ending() || self.pace.random.chance(1, 2));
            self.request = Some(if ends { self.end() } else { self.add_batch(history.now().wall) });
        }
        ClientAction::Send(Vec::from_iter(self.request.clone()))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [response] = responses else { return Ok(ClientProgress::Retry) };
        if !all_succeed(response.api().name(), error_codes(response))? {
            return Ok(ClientProgress::Retry);
        }
        match response {
            ResponseKind::InitProducerId(response) => self.begin(response.producer_id, response.producer_epoch),
            ResponseKind::EndTxn(response) => self.begin(response.producer_id, response.producer_epoch),
            ResponseKind::Produce(response) => {
                let number = *self.transaction.batches.last().expect("the request had a batch");
                self.ledger
                    .lock()
                    .records
                    .on_stored(number, response.responses[0].partition_responses[0].base_offset)?;
            }
            other => unreachable!("the producer sends no {}", other.api()),
        }
        self.request = None;
        Ok(ClientProgress::Made)
    }
}
