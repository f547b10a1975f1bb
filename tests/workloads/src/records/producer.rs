//! A producer of one partition, without transactions.

use super::ledger::{Log, RecordTopic, SharedLedger};
use crate::dialect::Dialect;
use crate::requests::{ACKS_ALL, produce_to};
use crate::transactions::reports_gap;
use crate::{
    Checked, ClientAction, ClientProgress, Excuse, History, ModelClient, Pace, VersionedRequest, Violation, all_succeed,
};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer, Codec, Compression};
use bytes::Bytes;
use wire::messages::InitProducerIdRequest;
use wire::{ErrorCode, ResponseKind};

/// After one failure in so many, the batches of an idempotent producer reach their delivery timeout.
const EXPIRY_INTERVAL: u64 = 8;
/// A batch with such a value takes the data plane's path for large batches.
const LARGE_VALUE_BYTES: u64 = 20_000;
/// As in Kafka, a consumer never gets a batch that is larger than its quota for all windows.
const LARGE_VALUES_MAX: u32 = 2;
pub const FAILED_BATCHES: &str = "Produce requests that failed for another cause than the storage";

#[derive(Clone, Copy, Debug)]
pub struct BatchShape {
    pub records_max: u64,
    pub padding_max: u64,
    pub codec: Codec,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// acks=all, and each batch is repeated until it is acknowledged or expires.
    Idempotent,
    /// acks=all, and each batch is sent once.
    AllReplicas,
    /// acks=1, and each batch is sent once.
    LeaderOnly,
}

#[derive(Debug)]
struct SentBatch {
    numbers: Vec<u64>,
    bytes: Bytes,
}

#[derive(Debug)]
pub struct Producer {
    log: Log,
    guarantee: Guarantee,
    dialect: Dialect,
    ledger: SharedLedger,
    pace: Pace,
    /// Without it, most batches are small.
    shape: Option<BatchShape>,
    id: Option<ProducerId>,
    epoch: i16,
    /// A batch of this epoch is acknowledged.
    is_epoch_known: bool,
    sequence: i32,
    unacknowledged: Vec<SentBatch>,
    /// The producer has sent these batches more than once.
    is_repeating: bool,
    /// The base offset of the last batch that acks=all has confirmed.
    last_offset: Option<i64>,
    is_done: bool,
}

impl Producer {
    pub fn new(log: Log, guarantee: Guarantee, dialect: Dialect, ledger: SharedLedger, pace: Pace) -> Producer {
        Producer {
            log,
            guarantee,
            dialect,
            ledger,
            pace,
            shape: None,
            id: None,
            epoch: 0,
            is_epoch_known: false,
            sequence: 0,
            unacknowledged: Vec::new(),
            is_repeating: false,
            last_offset: None,
            is_done: false,
        }
    }

    pub fn with_shape(self, shape: BatchShape) -> Producer {
        Producer { shape: Some(shape), ..self }
    }

    fn add_batch(&mut self, wall: WallMillis) {
        let random = &mut self.pace.random;
        let mut builder = BatchBuilder::new();
        if let Some(id) = self.id {
            builder.producer(BatchProducer {
                id,
                epoch: ProducerEpoch(self.epoch),
                base_sequence: Some(Sequence(self.sequence)),
            });
        }
        let mut numbers = Vec::new();
        let mut large_values = 0;
        let records_max = if random.chance(1, 5) { 30 } else { 3 };
        let shape = self.shape.unwrap_or(BatchShape { records_max, padding_max: 40, codec: Codec::None });
        builder.compression(Compression { codec: shape.codec, ..Compression::NONE });
        for _ in 0..=random.below(shape.records_max) {
            let is_large = random.chance(1, 300) && large_values < LARGE_VALUES_MAX;
            large_values += u32::from(is_large);
            let padding = if is_large { LARGE_VALUE_BYTES } else { random.below(shape.padding_max) };
            let record = self.ledger.lock().new_record(self.log, padding as usize);
            builder.append(wall, Some(&record.key), Some(&record.value), &[]);
            numbers.push(record.number);
            self.sequence += 1;
        }
        self.unacknowledged.push(SentBatch { numbers, bytes: builder.build().into() });
    }

    /// The batches may be stored or not. So the sequences begin anew, in an epoch that no coordinator has given out.
    fn give_up(&mut self, history: &mut History) {
        history.count("epochs bumped by an idempotent producer");
        self.unacknowledged.clear();
        self.epoch += 1;
        self.is_epoch_known = false;
        self.sequence = 0;
    }

    /// Drops the first repeated batches if the leader refused them as out of order, and returns the other responses.
    /// A leader that starts from a producer snapshot knows only the last batch.
    /// This hides no loss: if a dropped batch is not stored, the leader refuses the last batch too.
    fn drop_forgotten<'a>(&mut self, responses: &'a [ResponseKind], history: &mut History) -> &'a [ResponseKind] {
        let forgotten = responses.iter().take_while(|response| reports_gap(response)).count();
        if !history.has_tiering || !self.is_repeating || forgotten == responses.len() {
            return responses;
        }
        self.unacknowledged.drain(..forgotten).for_each(|_| history.excuse(Excuse::FORGOTTEN_BATCH));
        &responses[forgotten..]
    }

    fn on_acknowledged(&mut self, batch: &SentBatch, offset: i64, history: &mut History) -> Checked<()> {
        if self.guarantee == Guarantee::LeaderOnly {
            history.excuse(if self.log.topic == RecordTopic::Unclean {
                Excuse::UNCLEAN_TOPIC
            } else {
                Excuse::LEADER_ONLY
            });
            return Ok(());
        }
        // Such a producer is alone in its log, and gives up no batch.
        if self.log.topic.is_steady() && self.id.is_some() && offset != batch.numbers[0] as i64 {
            return Err(Violation(format!("record {} of {} has the offset {offset}", batch.numbers[0], self.log)));
        }
        history.count("batches acknowledged with acks=all");
        self.is_epoch_known = true;
        let mut ledger = self.ledger.lock();
        batch
            .numbers
            .iter()
            .zip(offset..)
            .try_for_each(|(number, offset)| ledger.on_committed(self.log, *number, offset))
    }
}

impl ModelClient for Producer {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if self.is_done {
            return ClientAction::Done;
        }
        if self.guarantee == Guarantee::Idempotent && self.id.is_none() {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            return ClientAction::Send(vec![VersionedRequest::new(4, request)]);
        }
        self.is_repeating = !self.unacknowledged.is_empty();
        if !self.is_repeating {
            if let Some(pause) = self.pace.pause() {
                return pause;
            }
            // A partition takes any first sequence from a new producer, and the cleaner keeps only its last batch.
            let may_pipeline = self.is_epoch_known && self.log.topic != RecordTopic::Keyed;
            let in_flight_max = if may_pipeline { self.dialect.in_flight_max(self.id.is_some()) } else { 1 };
            for _ in 0..=self.pace.random.below(in_flight_max) {
                self.add_batch(history.now().wall);
            }
        }
        let acks = if self.guarantee == Guarantee::LeaderOnly { 1 } else { ACKS_ALL };
        let request = |batch: &SentBatch| produce_to(self.log.topic.name(), self.log.index, acks, batch.bytes.clone());
        ClientAction::Send(self.unacknowledged.iter().map(request).collect())
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        if self.unacknowledged.is_empty() {
            let [ResponseKind::InitProducerId(response)] = responses else { return Ok(ClientProgress::Retry) };
            self.id = all_succeed("InitProducerId", [response.error_code])?.then_some(ProducerId(response.producer_id));
            return Ok(if self.id.is_some() { ClientProgress::Made } else { ClientProgress::Retry });
        }
        let responses = self.drop_forgotten(responses, history);
        let mut has_failed = false;
        for (batch, response) in std::mem::take(&mut self.unacknowledged).into_iter().zip(responses) {
            let follows_gap = has_failed && reports_gap(response);
            let ResponseKind::Produce(response) = response else { unreachable!("the producer has sent batches") };
            let result = &response.responses[0].partition_responses[0];
            if !follows_gap && all_succeed(&format!("Produce to {}", self.log), [result.error_code])? {
                self.on_acknowledged(&batch, result.base_offset, history)?;
            } else {
                if !follows_gap && result.error_code != ErrorCode::KafkaStorageError.code() {
                    history.count(FAILED_BATCHES);
                }
                has_failed = true;
            }
            if has_failed {
                self.unacknowledged.extend(self.id.map(|_| batch));
            } else if self.guarantee != Guarantee::LeaderOnly
                && self.last_offset.replace(result.base_offset) >= Some(result.base_offset)
            {
                return Err(Violation(format!("the batch at {} of {} is out of order", result.base_offset, self.log)));
            }
        }
        if !self.unacknowledged.is_empty()
            && self.dialect.gives_up_batches()
            && self.pace.random.chance(1, EXPIRY_INTERVAL)
        {
            self.give_up(history);
        }
        self.is_done = history.is_ending() && !has_failed;
        Ok(if has_failed { ClientProgress::Retry } else { ClientProgress::Made })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode::OutOfOrderSequenceNumber as Gap;
    use base::Random;
    use std::time::Duration;
    use wire::messages::ProduceResponse;
    use wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

    fn response(error: ErrorCode) -> ResponseKind {
        let partition = PartitionProduceResponse { error_code: error.code(), base_offset: 70, ..Default::default() };
        let topic = TopicProduceResponse { partition_responses: vec![partition], ..Default::default() };
        ProduceResponse { responses: vec![topic], ..Default::default() }.into()
    }

    /// Returns whether a producer accepts these responses to two batches.
    fn accepts(errors: [ErrorCode; 2], has_tiering: bool, is_repeating: bool) -> bool {
        let log = Log { topic: RecordTopic::Kept, index: 0 };
        let pace = Pace::new(Duration::ZERO, Random::from_seed(1));
        let mut producer = Producer::new(log, Guarantee::Idempotent, Dialect::Java, SharedLedger::default(), pace);
        producer.id = Some(ProducerId(1));
        producer.is_repeating = is_repeating;
        producer.add_batch(WallMillis(0));
        producer.add_batch(WallMillis(0));
        let mut history = History::default();
        history.has_tiering = has_tiering;
        producer.on_responses(&errors.map(response), &mut history).is_ok()
    }

    #[test]
    fn a_leader_may_forget_only_a_repeated_batch_of_a_tiered_log() {
        assert!(accepts([Gap, ErrorCode::None], true, true));
        assert!(!accepts([Gap, Gap], true, true), "a snapshot has the last batch");
        assert!(!accepts([Gap, ErrorCode::None], false, true), "no replica starts from a snapshot");
        assert!(!accepts([Gap, ErrorCode::None], true, false), "a new batch is in no snapshot");
    }
}
