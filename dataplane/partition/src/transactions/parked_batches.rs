//! Batches that wait until the transaction coordinator has said whether their partition belongs to their transaction
//! (KIP-890). They wait outside the partition's append queue, so they hold up no other producer. Later batches of the
//! same producer wait behind them.

use crate::effects::{Effects, Timer};
use crate::produce::append_queue::{AppendOwner, BatchBytes, ProduceId};
use arena::BufferRef;
use base::{Monotonic, PartitionId, ProducerEpoch, ProducerId, SortedMap, SortedSet, TimerToken};
use batch::header::ProducerStamp;
use handoff::{PartitionNotice, VERIFIED_PARTITIONS_MAX, Verification};
use std::ops::RangeInclusive;
use std::time::Duration;

/// How long a batch waits for the coordinator. Clients give a request 30 s, and have to get a retriable error before.
const VERIFICATION_TIME_MAX: Duration = Duration::from_secs(5);
/// Memory for the parked batches of one core. A single batch may exceed it.
const PARKED_BYTES_MAX: usize = 32 << 20;
/// Parked batches of one producer in one partition. Clients have at most 5 in flight. Each refusal of the coordinator
/// parks all but the first again, within one turn.
const PARKED_A_PRODUCER_MAX: usize = 32;
/// What a batch counts in addition to its own bytes, for its request and its question.
const BATCH_OVERHEAD_BYTES: usize = 1 << 10;

/// From this version of Produce on, the coordinator adds the partition to the transaction (transaction version 2).
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// The batch of a Produce request for one partition. Nothing of it is checked yet.
#[derive(Debug)]
pub(crate) struct ClientBatch {
    pub owner: AppendOwner,
    /// The API version of the request.
    pub version: i16,
    pub bytes: Option<BatchBytes>,
}

impl ClientBatch {
    pub(crate) fn producer(&self) -> Option<ProducerStamp> {
        self.bytes.as_ref()?.producer()
    }

    pub(crate) fn adds_partition(&self) -> bool {
        self.version >= ADDS_PARTITIONS_SINCE
    }
}

#[derive(Debug)]
pub(crate) struct ParkedBatch {
    pub batch: ClientBatch,
    pub transactional_id: Option<Box<str>>,
    /// The time that the request gives the replicas has passed while the batch was parked.
    pub is_overdue: bool,
    /// A marker has ended the transaction of the batch. The coordinator could confirm only the next one.
    pub has_outlived_transaction: bool,
}

/// The batches of one producer for one partition, in the order in which they came.
#[derive(Debug)]
struct ParkedQueue {
    /// The number of the question about the first batch.
    question: u64,
    batches: Vec<ParkedBatch>,
}

#[derive(Debug)]
struct Question {
    producer: ProducerId,
    epoch: ProducerEpoch,
    partitions: Vec<PartitionId>,
    deadline: TimerToken,
}

/// The batches that have waited for one answer.
#[derive(Debug)]
pub(crate) struct Released {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// For each partition of the question, in its order. A list is empty if its batches were refused meanwhile.
    pub batches: Vec<(PartitionId, Vec<ParkedBatch>)>,
}

#[derive(Debug, Default)]
pub(crate) struct ParkedBatches {
    queues: SortedMap<(PartitionId, ProducerId), ParkedQueue>,
    /// The queues in which a request has batches.
    by_request: SortedSet<(PartitionId, ProduceId, ProducerId)>,
    /// The questions without an answer, by their numbers.
    questions: SortedMap<u64, Question>,
    last_question: u64,
    bytes: usize,
}

impl ParkedBatches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(crate) fn has_partition(&self, partition: PartitionId) -> bool {
        self.queues.range(keys_of(partition)).next().is_some()
    }

    pub(crate) fn has_producer(&self, partition: PartitionId, producer: ProducerId) -> bool {
        self.queues.contains_key(&(partition, producer))
    }

    /// Parks a batch behind those of its producer. If there are none, the coordinator is asked about it, so it needs a
    /// transactional id. Returns false if there is no memory for the batch, or if its producer has too many.
    pub(crate) fn park(
        &mut self,
        (now, effects): (Monotonic, &mut Effects),
        (partition, producer): (PartitionId, &ProducerStamp),
        batch: ClientBatch,
        transactional_id: Option<&str>,
    ) -> bool {
        let cost = cost(&batch, transactional_id);
        let before = self.queues.get(&(partition, producer.id)).map_or(0, |queue| queue.batches.len());
        if before >= PARKED_A_PRODUCER_MAX || (self.bytes > 0 && self.bytes + cost > PARKED_BYTES_MAX) {
            return false;
        }
        self.bytes += cost;
        if !self.has_producer(partition, producer.id) {
            let id = transactional_id.expect("only a batch of a transaction is the first to wait");
            let question = self.ask((now, effects), (partition, producer), id, batch.adds_partition());
            self.queues.insert((partition, producer.id), ParkedQueue { question, batches: Vec::new() });
        }
        if let Some(request) = batch.owner.produce_id() {
            self.by_request.insert((partition, request, producer.id));
        }
        // The wait may take seconds, and all connections of the core share the receive memory.
        let copy = |bytes: &BatchBytes| BufferRef::from_vec(bytes.as_slice().to_vec()).into_parcel();
        let bytes = batch.bytes.as_ref().map(copy).map(BatchBytes::Received);
        let (batch, transactional_id) = (ClientBatch { bytes, ..batch }, transactional_id.map(Box::from));
        let queue = self.queues.get_mut(&(partition, producer.id)).expect("it was just found or made");
        queue.batches.push(ParkedBatch { batch, transactional_id, is_overdue: false, has_outlived_transaction: false });
        true
    }

    /// Asks the coordinator about a partition, and returns the number of the question. If the last question is about
    /// the same transaction and has not left the core yet, the partition joins it.
    fn ask(
        &mut self,
        (now, effects): (Monotonic, &mut Effects),
        (partition, producer): (PartitionId, &ProducerStamp),
        transactional_id: &str,
        adds: bool,
    ) -> u64 {
        effects.transaction_counts().verifications += 1;
        if let Some(unsent) = effects.unsent_verification()
            && (unsent.producer_id, unsent.producer_epoch, unsent.adds) == (producer.id, producer.epoch, adds)
            && unsent.transactional_id == transactional_id
            && unsent.partitions.len() < VERIFIED_PARTITIONS_MAX
            && !unsent.partitions.contains(&partition)
            && let Some(question) = self.questions.get_mut(&unsent.number)
        {
            unsent.partitions.push(partition);
            question.partitions.push(partition);
            return unsent.number;
        }
        self.last_question += 1;
        let (number, partitions) = (self.last_question, vec![partition]);
        let deadline = effects.set_timer(now + VERIFICATION_TIME_MAX, Timer::VerificationDeadline(number));
        let question =
            Question { producer: producer.id, epoch: producer.epoch, partitions: partitions.clone(), deadline };
        self.questions.insert(number, question);
        effects.notify(PartitionNotice::VerifyTransaction(Verification {
            number,
            transactional_id: transactional_id.to_owned(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            adds,
            partitions,
        }));
        number
    }

    /// Ends a question, and returns the batches that have waited for it. None if it has ended before.
    pub(crate) fn release(&mut self, effects: &mut Effects, number: u64) -> Option<Released> {
        let Question { producer, epoch, partitions, deadline } = self.questions.remove(&number)?;
        effects.cancel_timer(Some(deadline));
        let take = |partition| {
            // After a change of leadership, other batches of the producer may wait for a later question.
            let waits = self.queues.get(&(partition, producer)).is_some_and(|queue| queue.question == number);
            (partition, if waits { self.take_queue(partition, producer) } else { Vec::new() })
        };
        Some(Released { producer, epoch, batches: partitions.into_iter().map(take).collect() })
    }

    /// A marker that has kept the producer's epoch is in the log. Under transaction version 2, a batch with the epoch of
    /// a marker belongs to the next transaction.
    pub(crate) fn on_marker(&mut self, partition: PartitionId, producer: ProducerId, epoch: ProducerEpoch) {
        let Some(queue) = self.queues.get_mut(&(partition, producer)) else { return };
        for parked in &mut queue.batches {
            parked.has_outlived_transaction |= parked.transactional_id.is_some()
                && !parked.batch.adds_partition()
                && parked.batch.producer().is_some_and(|stamp| stamp.epoch == epoch);
        }
    }

    /// The numbers of the questions without an answer.
    pub(crate) fn open_questions(&self) -> Vec<u64> {
        self.questions.keys().copied().collect()
    }

    /// Removes all batches of a partition, and returns them.
    pub(crate) fn take_partition(&mut self, partition: PartitionId) -> Vec<ClientBatch> {
        let producers: Vec<_> = self.queues.range(keys_of(partition)).map(|((_, producer), _)| *producer).collect();
        let batches = producers.into_iter().flat_map(|producer| self.take_queue(partition, producer));
        batches.map(|parked| parked.batch).collect()
    }

    /// The deadline of a Produce request has passed. As in Kafka, it does not end the wait for the coordinator.
    pub(crate) fn note_overdue(&mut self, partition: PartitionId, request: ProduceId) {
        let keys = (partition, request, ProducerId(0))..=(partition, request, ProducerId(i64::MAX));
        for (_, _, producer) in self.by_request.range(keys) {
            let queue =
                self.queues.get_mut(&(partition, *producer)).expect("`by_request` names only queues that exist");
            for parked in &mut queue.batches {
                parked.is_overdue |= parked.batch.owner.produce_id() == Some(request);
            }
        }
    }

    fn take_queue(&mut self, partition: PartitionId, producer: ProducerId) -> Vec<ParkedBatch> {
        let batches = self.queues.remove(&(partition, producer)).map_or_else(Vec::new, |queue| queue.batches);
        for parked in &batches {
            self.bytes -= cost(&parked.batch, parked.transactional_id.as_deref());
            if let Some(request) = parked.batch.owner.produce_id() {
                self.by_request.remove(&(partition, request, producer));
            }
        }
        batches
    }
}

/// The part of `PARKED_BYTES_MAX` that a batch takes.
fn cost(batch: &ClientBatch, transactional_id: Option<&str>) -> usize {
    let bytes = batch.bytes.as_ref().map_or(0, |bytes| bytes.as_slice().len());
    bytes + transactional_id.map_or(0, str::len) + BATCH_OVERHEAD_BYTES
}

fn keys_of(partition: PartitionId) -> RangeInclusive<(PartitionId, ProducerId)> {
    (partition, ProducerId(0))..=(partition, ProducerId(i64::MAX))
}
