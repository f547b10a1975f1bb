//! A transactional producer made of raw requests, and the topics that it writes to. The requests are values, so a test
//! can send them in any version, twice, or with a wrong epoch.

use crate::raw::RawConnection;
use crate::{Result, wait};
use base::{ProducerEpoch, ProducerId, Sequence, Uuid, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use perf::client::{fetch_request, produce_request};
use serde_json::Value;
use std::time::Duration;
use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, OffsetFetchRequest, ProduceRequest,
    TxnOffsetCommitRequest, WriteTxnMarkersRequest, describe_producers_request,
};
use wire::{ErrorCode, KafkaString, RequestKind};

const PATIENCE: Duration = Duration::from_secs(60);
/// The timestamp of every record.
const TIME: WallMillis = WallMillis(1_700_000_000_000);
/// The largest timeout that brokers accept by default. No test takes that long.
pub(crate) const LONGEST_TIMEOUT_MS: i32 = 900_000;
/// The key type of FindCoordinator for a transactional id.
pub(crate) const TRANSACTION_KEY: i8 = 1;

/// The two ways in which clients run a transaction (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionProtocol {
    /// The client adds partitions and offsets itself, and keeps its epoch.
    Explicit,
    /// Produce and TxnOffsetCommit add their partitions, and EndTxn raises the epoch.
    Implicit,
}

impl TransactionProtocol {
    pub(crate) const BOTH: [TransactionProtocol; 2] = [TransactionProtocol::Explicit, TransactionProtocol::Implicit];

    pub(crate) fn produce_version(self) -> i16 {
        if self == TransactionProtocol::Explicit { 11 } else { 12 }
    }

    /// The version of EndTxn and of TxnOffsetCommit.
    pub(crate) fn version(self) -> i16 {
        if self == TransactionProtocol::Explicit { 4 } else { 5 }
    }
}

/// A topic by name and id, because the version of a request decides which of them it carries.
#[derive(Clone, Debug)]
pub(crate) struct NamedTopic {
    name: String,
    id: Uuid,
}

impl NamedTopic {
    pub(crate) fn new(name: &str, id: Uuid) -> NamedTopic {
        NamedTopic { name: name.to_owned(), id }
    }

    /// Markers are years newer than the records. Still they must not roll a segment, because a fetch from Kafka ends
    /// with its segment.
    pub(crate) fn create(raw: &mut RawConnection, name: &str, partitions: i32) -> Result<NamedTopic> {
        Ok(NamedTopic::new(name, crate::topics::create(raw, name, partitions, &[("segment.ms", "9000000000000")])?))
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// A fetch with `read_committed` that does not wait.
    pub(crate) fn fetch(&self, partition: i32, offset: i64) -> FetchRequest {
        let mut request = fetch_request(&self.name, partition, offset, 16 << 20, Duration::ZERO);
        request.topics[0].topic_id = self.id;
        FetchRequest { isolation_level: 1, ..request }
    }

    pub(crate) fn producers(&self, partition: i32) -> DescribeProducersRequest {
        let (name, partition_indexes) = (self.name.as_str().into(), vec![partition]);
        let topic = describe_producers_request::TopicRequest { name, partition_indexes, ..Default::default() };
        DescribeProducersRequest { topics: vec![topic], ..Default::default() }
    }

    /// Asks for the offsets of a group in the first three partitions, in version 8 or later.
    pub(crate) fn offsets(&self, group: &str, require_stable: bool) -> OffsetFetchRequest {
        let (name, topic_id, partition_indexes) = (self.name.as_str().into(), self.id, vec![0, 1, 2]);
        let topics = Some(vec![OffsetFetchRequestTopics { name, topic_id, partition_indexes, ..Default::default() }]);
        let group = OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() };
        OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() }
    }
}

/// Collects the error codes of a response, without successes.
pub(crate) fn error_codes(value: &Value) -> Vec<i64> {
    match value {
        Value::Object(map) => {
            let of_field = |(name, value): (&String, &Value)| match value.as_i64() {
                Some(code) if code != 0 && name.ends_with("ErrorCode") => vec![code],
                _ => error_codes(value),
            };
            map.iter().flat_map(of_field).collect()
        }
        Value::Array(values) => values.iter().flat_map(error_codes).collect(),
        _ => Vec::new(),
    }
}

/// Sends a request until it succeeds, and returns the body of the response. Like a client, it repeats the request only
/// after a retriable error.
pub(crate) fn insist(raw: &mut RawConnection, version: i16, request: impl Into<RequestKind>) -> Result<Value> {
    let (request, mut last) = (request.into(), Value::Null);
    let is_retriable = |code: &i64| ErrorCode::from_code(*code as i16).is_some_and(ErrorCode::is_retriable);
    wait::until("a success", PATIENCE, || {
        last = raw.ask(version, &request)?;
        if last == crate::raw::SILENT {
            return Err(wait::TimedOut("no answer in time".to_owned()).into());
        }
        let errors = error_codes(&last);
        if last.get("answer").is_none() || !errors.iter().all(is_retriable) {
            return Err("a client would give up".into());
        }
        Ok(errors.is_empty().then(|| last["answer"].clone()))
    })
    .map_err(|fault| wait::reworded(&fault, format!("{} v{version}: {fault}: {last}", request.api())))
}

pub(crate) fn describe_transactions(names: &[&str]) -> DescribeTransactionsRequest {
    let transactional_ids = names.iter().map(|name| KafkaString::from(*name)).collect();
    DescribeTransactionsRequest { transactional_ids, ..Default::default() }
}

/// Waits until `__transaction_state` exists and all its partitions are loaded.
pub(crate) fn wait_for_coordinators(raw: &mut RawConnection) -> Result<()> {
    let (coordinator_keys, key_type) = (vec!["any".into()], TRANSACTION_KEY);
    insist(raw, 4, FindCoordinatorRequest { coordinator_keys, key_type, ..Default::default() })?;
    // Consecutive characters have consecutive hashes, so these ids cover every partition.
    let names: Vec<String> = ('0'..='z').map(String::from).collect();
    let request = describe_transactions(&names.iter().map(String::as_str).collect::<Vec<_>>()).into();
    wait::until("the transaction coordinators", PATIENCE, || {
        let errors = error_codes(&raw.ask(0, &request)?);
        Ok((errors == vec![i64::from(ErrorCode::TransactionalIdNotFound.code()); names.len()]).then_some(()))
    })
}

/// A transactional id with a producer id and an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawProducer {
    name: String,
    id: i64,
    epoch: i16,
}

impl RawProducer {
    /// A producer that has not asked the coordinator for these values.
    pub(crate) fn claiming(name: &str, id: i64, epoch: i16) -> RawProducer {
        RawProducer { name: name.to_owned(), id, epoch }
    }

    /// A producer before its first InitProducerId.
    pub(crate) fn unnumbered(name: &str) -> RawProducer {
        RawProducer::claiming(name, -1, -1)
    }

    /// Gets a producer id and an epoch. This fences earlier producers of the transactional id.
    pub(crate) fn start(raw: &mut RawConnection, name: &str, timeout_ms: i32) -> Result<RawProducer> {
        let producer = RawProducer::unnumbered(name);
        producer.as_told(&insist(raw, 4, producer.init(timeout_ms))?)
    }

    /// This producer with the id and the epoch in the body of a response.
    pub(crate) fn as_told(&self, told: &Value) -> Result<RawProducer> {
        let numbers = told["ProducerId"].as_i64().zip(told["ProducerEpoch"].as_i64());
        let (id, epoch) = numbers.ok_or_else(|| format!("no producer id and epoch in {told}"))?;
        Ok(RawProducer::claiming(&self.name, id, epoch.try_into()?))
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn id(&self) -> i64 {
        self.id
    }

    pub(crate) fn epoch(&self) -> i16 {
        self.epoch
    }

    pub(crate) fn with_epoch(&self, epoch: i16) -> RawProducer {
        RawProducer { epoch, ..self.clone() }
    }

    pub(crate) fn init(&self, transaction_timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest {
            transactional_id: Some(self.name.as_str().into()),
            transaction_timeout_ms,
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..Default::default()
        }
    }

    pub(crate) fn add_partitions(&self, version: i16, topics: &[(&str, &[i32])]) -> AddPartitionsToTxnRequest {
        let topic = |(name, partitions): &(&str, &[i32])| AddPartitionsToTxnTopic {
            name: (*name).into(),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        let (transactional_id, topics) = (self.name.as_str().into(), topics.iter().map(topic).collect());
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        if version < 4 {
            return AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: transactional_id,
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: producer_epoch,
                v3_and_below_topics: topics,
                ..Default::default()
            };
        }
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    }

    pub(crate) fn add_offsets(&self, group: &str) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: group.into(),
            ..Default::default()
        }
    }

    /// Commits an offset without being a member of the group.
    pub(crate) fn commit_offset(
        &self,
        group: &str,
        topic: &NamedTopic,
        index: i32,
        offset: i64,
    ) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: index,
            committed_offset: offset,
            committed_leader_epoch: 0,
            committed_metadata: Some("in a transaction".into()),
            ..Default::default()
        };
        let (name, topic_id, partitions) = (topic.name().into(), topic.id, vec![partition]);
        TxnOffsetCommitRequest {
            transactional_id: self.name.as_str().into(),
            group_id: group.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name, topic_id, partitions, ..Default::default() }],
            ..Default::default()
        }
    }

    /// A transactional batch with one record. Its key and its value are the sequence.
    pub(crate) fn batch(&self, sequence: i32) -> BatchBuilder {
        let (id, epoch, text) = (ProducerId(self.id), ProducerEpoch(self.epoch), sequence.to_string());
        let mut builder = BatchBuilder::new();
        builder.transactional(true).producer(BatchProducer { id, epoch, base_sequence: Some(Sequence(sequence)) });
        builder.append(TIME, Some(text.as_bytes()), Some(text.as_bytes()), &[]);
        builder
    }

    pub(crate) fn produce_batch(&self, topic: &NamedTopic, partition: i32, batch: &BatchBuilder) -> ProduceRequest {
        let mut request = produce_request(topic.name(), partition, batch.build().into(), -1, PATIENCE);
        request.topic_data[0].topic_id = topic.id;
        ProduceRequest { transactional_id: Some(self.name.as_str().into()), ..request }
    }

    pub(crate) fn produce(&self, topic: &NamedTopic, partition: i32, sequence: i32) -> ProduceRequest {
        self.produce_batch(topic, partition, &self.batch(sequence))
    }

    pub(crate) fn end(&self, committed: bool) -> EndTxnRequest {
        let (transactional_id, producer_id, producer_epoch) = (self.name.as_str().into(), self.id, self.epoch);
        EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() }
    }

    /// Writes a marker of this producer, as a coordinator in epoch 0 does under transaction version 0.
    pub(crate) fn marker(&self, topic: &str, partitions: &[i32], committed: bool) -> WriteTxnMarkersRequest {
        let (name, partition_indexes) = (topic.into(), partitions.to_vec());
        let marker = WritableTxnMarker {
            producer_id: self.id,
            producer_epoch: self.epoch,
            transaction_result: committed,
            topics: vec![WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() }],
            ..Default::default()
        };
        WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
    }

    pub(crate) fn describe(&self) -> DescribeTransactionsRequest {
        describe_transactions(&[&self.name])
    }

    /// Appends one record to the transaction.
    pub(crate) fn write(
        &self,
        raw: &mut RawConnection,
        protocol: TransactionProtocol,
        (topic, partition): (&NamedTopic, i32),
        sequence: i32,
    ) -> Result<()> {
        if protocol == TransactionProtocol::Explicit {
            insist(raw, 3, self.add_partitions(3, &[(topic.name(), &[partition])]))?;
        }
        insist(raw, protocol.produce_version(), self.produce(topic, partition, sequence)).map(drop)
    }

    /// Adds an offset of a group to the transaction.
    pub(crate) fn stage(
        &self,
        raw: &mut RawConnection,
        protocol: TransactionProtocol,
        group: &str,
        (topic, partition): (&NamedTopic, i32),
        offset: i64,
    ) -> Result<()> {
        insist(raw, 4, FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() })?;
        if protocol == TransactionProtocol::Explicit {
            insist(raw, 3, self.add_offsets(group))?;
        }
        insist(raw, protocol.version(), self.commit_offset(group, topic, partition, offset)).map(drop)
    }

    /// Ends the transaction and waits for its markers. Returns the producer of the next transaction.
    pub(crate) fn finish(
        &self,
        raw: &mut RawConnection,
        protocol: TransactionProtocol,
        committed: bool,
    ) -> Result<RawProducer> {
        let told = insist(raw, protocol.version(), self.end(committed))?;
        self.settle(raw)?;
        if protocol == TransactionProtocol::Explicit { Ok(self.clone()) } else { self.as_told(&told) }
    }

    /// Waits until the coordinator writes no markers for this transactional id. Until then, it may answer any request
    /// with CONCURRENT_TRANSACTIONS.
    pub(crate) fn settle(&self, raw: &mut RawConnection) -> Result<()> {
        self.wait_for_state(raw, |state| !state.starts_with("Prepare"))
    }

    /// Waits until DescribeTransactions names such a state. An unknown transactional id has the empty name.
    pub(crate) fn wait_for_state(&self, raw: &mut RawConnection, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        let mut last = Value::Null;
        wait::until("another state of the transaction", PATIENCE, || {
            last = raw.ask(0, &self.describe().into())?;
            let state = last["answer"]["TransactionStates"][0]["TransactionState"].as_str();
            Ok(state.is_some_and(&is_wanted).then_some(()))
        })
        .map_err(|fault| wait::reworded(&fault, format!("{fault}: {last}")))
    }
}

/// The partition of `__transaction_state` or `__consumer_offsets` for an id. Each has 8 partitions in tests.
pub(crate) fn coordinator_partition(id: &str) -> i32 {
    let hash = id.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0) % 8
}
