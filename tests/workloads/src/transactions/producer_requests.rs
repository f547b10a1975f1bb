//! Builds the requests of a transactional producer, in any version of its protocol.

use crate::history::History;
use crate::transactions::layout::{
    INPUT_TOPIC, OUTPUTS, TransactionProtocol, TransactionalIdOptions, group_of, outputs_by_topic, transactional_id,
};
use crate::transactions::ledger::{BatchNumber, TransactionNumber};
use crate::vocabulary::{VersionedRequest, some_version};
use base::{ProducerEpoch, ProducerId, Random, Sequence};
use batch::{BatchBuilder, BatchProducer};
use bytes::Bytes;
use std::ops::RangeInclusive;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};

const PRODUCE_TIMEOUT_MS: i32 = 10_000;
/// A batch with such a value takes the data plane's path for large batches.
const LARGE_VALUE_BYTES: usize = 20_000;

/// A batch that is sent until it is acknowledged.
#[derive(Clone)]
pub(crate) struct BuiltBatch {
    pub number: BatchNumber,
    pub output: usize,
    pub sequence: i32,
    bytes: Bytes,
}

#[derive(Debug)]
pub(crate) struct ProducerRequests {
    id: usize,
    options: TransactionalIdOptions,
    random: Random,
    producer_id: i64,
    epoch: i16,
    sequences: [i32; OUTPUTS.len()],
}

impl std::fmt::Debug for BuiltBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "batch {} for {:?} with sequence {}", self.number.0, OUTPUTS[self.output], self.sequence)
    }
}

impl ProducerRequests {
    pub fn new(id: usize, options: TransactionalIdOptions, random: Random) -> ProducerRequests {
        ProducerRequests { id, options, random, producer_id: -1, epoch: -1, sequences: [0; OUTPUTS.len()] }
    }

    pub fn set_identity(&mut self, producer_id: i64, epoch: i16) {
        (self.producer_id, self.epoch, self.sequences) = (producer_id, epoch, [0; OUTPUTS.len()]);
    }

    /// The coordinator keeps the epoch above this one for markers.
    pub fn has_last_epoch(&self) -> bool {
        self.epoch == i16::MAX - 1
    }

    fn version(&mut self, old: RangeInclusive<i16>, new: RangeInclusive<i16>) -> i16 {
        some_version(&mut self.random, if self.options.protocol == TransactionProtocol::Old { old } else { new })
    }

    pub fn initialize(&mut self, keeps_identity: bool) -> VersionedRequest {
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id(self.id)),
            transaction_timeout_ms: self.options.timeout.as_millis() as i32,
            producer_id: if keeps_identity { self.producer_id } else { -1 },
            producer_epoch: if keeps_identity { self.epoch } else { -1 },
            ..Default::default()
        };
        VersionedRequest::new(self.version(if keeps_identity { 3..=5 } else { 0..=5 }, 5..=5), request)
    }

    pub fn add_partitions(&mut self, outputs: &[usize]) -> VersionedRequest {
        let topic = |(name, all): (&str, Vec<usize>)| {
            let wanted = all.into_iter().filter(|output| outputs.contains(output));
            let partitions: Vec<i32> = wanted.map(|output| OUTPUTS[output].1).collect();
            (!partitions.is_empty()).then(|| AddPartitionsToTxnTopic {
                name: name.into(),
                partitions,
                ..Default::default()
            })
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactional_id(self.id),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: outputs_by_topic().into_iter().filter_map(topic).collect(),
            ..Default::default()
        };
        VersionedRequest::new(some_version(&mut self.random, 0..=3), request)
    }

    /// Builds the next batch of an output, and tells the history.
    pub fn batch(&mut self, transaction: TransactionNumber, output: usize, history: &mut History) -> BuiltBatch {
        let (records, sequence) = (1 + self.random.below(3) as i32, self.sequences[output]);
        self.sequences[output] += records;
        let number = history.transactions.add_batch(transaction, output, records);
        let (id, epoch) = (ProducerId(self.producer_id), ProducerEpoch(self.epoch));
        let mut builder = BatchBuilder::new();
        builder.transactional(true).producer(BatchProducer { id, epoch, base_sequence: Some(Sequence(sequence)) });
        for record in 0..records {
            let key = [&(number.0 as u64).to_be_bytes()[..], &record.to_be_bytes()].concat();
            let bytes = if self.random.chance(1, 200) { LARGE_VALUE_BYTES } else { self.random.below(100) as usize };
            builder.append(history.now().wall, Some(&key), Some(&vec![b'v'; bytes]), &[]);
        }
        BuiltBatch { number, output, sequence, bytes: builder.build().into() }
    }

    pub fn produce(&mut self, batches: &[&BuiltBatch], history: &History) -> VersionedRequest {
        let partition = |batch: &&BuiltBatch| PartitionProduceData {
            index: OUTPUTS[batch.output].1,
            records: Some(batch.bytes.clone()),
            ..Default::default()
        };
        let topic = |(name, all): (&str, Vec<usize>)| {
            let data: Vec<_> = batches.iter().filter(|batch| all.contains(&batch.output)).map(partition).collect();
            (!data.is_empty()).then(|| TopicProduceData {
                name: name.into(),
                topic_id: history.transactions.topic_id(name),
                partition_data: data,
                ..Default::default()
            })
        };
        let request = ProduceRequest {
            transactional_id: Some(transactional_id(self.id)),
            acks: -1,
            timeout_ms: PRODUCE_TIMEOUT_MS,
            topic_data: outputs_by_topic().into_iter().filter_map(topic).collect(),
            ..Default::default()
        };
        VersionedRequest::new(self.version(3..=11, 12..=13), request)
    }

    pub fn add_offsets(&mut self) -> VersionedRequest {
        let request = AddOffsetsToTxnRequest {
            transactional_id: transactional_id(self.id),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: group_of(self.id).into(),
            ..Default::default()
        };
        VersionedRequest::new(some_version(&mut self.random, 0..=4), request)
    }

    pub fn commit_offsets(
        &mut self,
        transaction: TransactionNumber,
        inputs: &[usize],
        history: &mut History,
    ) -> VersionedRequest {
        history.transactions.on_offsets_sent(transaction, inputs);
        let partition = |input: &usize| TxnOffsetCommitRequestPartition {
            partition_index: *input as i32,
            committed_offset: transaction.0 as i64,
            ..Default::default()
        };
        let topic = TxnOffsetCommitRequestTopic {
            name: INPUT_TOPIC.into(),
            topic_id: history.transactions.topic_id(INPUT_TOPIC),
            partitions: inputs.iter().map(partition).collect(),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: transactional_id(self.id),
            group_id: group_of(self.id).into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        VersionedRequest::new(self.version(0..=4, 5..=6), request)
    }

    pub fn end(&mut self, commits: bool) -> VersionedRequest {
        let request = EndTxnRequest {
            transactional_id: transactional_id(self.id),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed: commits,
            ..Default::default()
        };
        VersionedRequest::new(self.version(0..=4, 5..=5), request)
    }
}
