//! A node with a transaction coordinator, and short ways to be the producer with the transactional id "t".

use super::{EPOCH, OFFSETS_TOPIC, ORDERS, TRANSACTIONS_TOPIC, World, error};
use base::{PartitionId, PartitionIndex, ProducerEpoch, ProducerId};
use link::VerificationMessage;
use pollux_coordinators::{CoordinatorEvent, CoordinatorKind, RequestToken, TopicEvent};
use std::time::Duration;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::messages::*;
use wire::{Decoder, ErrorCode, ResponseKind, TransactionRecordValue};

pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The default time between two checks for transactions whose timeout has passed.
pub const TIMEOUT_CHECK: Duration = Duration::from_secs(10);
/// Longer than a record that nobody waits for lingers, and than EndTxn waits for markers.
pub const MOMENT: Duration = Duration::from_millis(25);

/// A producer id and an epoch.
pub type Producer = (i64, i16);

pub fn init(expected: Option<Producer>) -> InitProducerIdRequest {
    let (producer_id, producer_epoch) = expected.unwrap_or((-1, -1));
    let (transactional_id, transaction_timeout_ms) = (Some("t".into()), TIMEOUT.as_millis() as i32);
    InitProducerIdRequest {
        transactional_id,
        transaction_timeout_ms,
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

/// For versions up to 3.
pub fn add(producer: Producer, topic: &str, partitions: &[i32]) -> AddPartitionsToTxnRequest {
    let topic = AddPartitionsToTxnTopic { name: topic.into(), partitions: partitions.to_vec(), ..Default::default() };
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "t".into(),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: producer.1,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    }
}

pub fn add_offsets((producer_id, producer_epoch): Producer) -> AddOffsetsToTxnRequest {
    let (transactional_id, group_id) = ("t".into(), "g".into());
    AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id, ..Default::default() }
}

pub fn end((producer_id, producer_epoch): Producer, committed: bool) -> EndTxnRequest {
    EndTxnRequest { transactional_id: "t".into(), producer_id, producer_epoch, committed, ..Default::default() }
}

/// Commits an offset of the group "g" for partition 0 of "orders".
pub fn commit_offset((producer_id, producer_epoch): Producer, committed_offset: i64) -> TxnOffsetCommitRequest {
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topic =
        TxnOffsetCommitRequestTopic { name: "orders".into(), topic_id: ORDERS.0, partitions, ..Default::default() };
    let (transactional_id, group_id, topics) = ("t".into(), "g".into(), vec![topic]);
    TxnOffsetCommitRequest { transactional_id, group_id, producer_id, producer_epoch, topics, ..Default::default() }
}

pub fn orders(index: i32) -> PartitionId {
    PartitionId { topic: ORDERS, index: PartitionIndex(index) }
}

/// The errors of a response about transactions, one for each partition if it has partitions.
pub fn errors(response: impl Into<ResponseKind>) -> Vec<ErrorCode> {
    let codes: Vec<i16> = match response.into() {
        ResponseKind::InitProducerId(response) => vec![response.error_code],
        ResponseKind::AddOffsetsToTxn(response) => vec![response.error_code],
        ResponseKind::EndTxn(response) => vec![response.error_code],
        ResponseKind::AddPartitionsToTxn(response) if response.error_code != 0 => vec![response.error_code],
        ResponseKind::AddPartitionsToTxn(response) => {
            let batched = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
            let topics = response.results_by_topic_v3_and_below.iter().chain(batched);
            topics.flat_map(|topic| &topic.results_by_partition).map(|result| result.partition_error_code).collect()
        }
        ResponseKind::TxnOffsetCommit(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code).collect()
        }
        ResponseKind::WriteTxnMarkers(response) => {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            topics.flat_map(|topic| &topic.partitions).map(|result| result.error_code).collect()
        }
        other => panic!("{other:?}"),
    };
    codes.into_iter().map(error).collect()
}

impl World {
    /// A node at `transaction.version` 2, whose partitions of both coordinators are loaded and empty.
    pub fn with_transactions(more: &[(&str, &str)]) -> World {
        let mut world = World::unloaded(more, 1);
        world.lead_transactions(1_000);
        world
    }

    /// The node after kill -9: it has the logs, and nothing else.
    pub fn restarted(&self, more: &[(&str, &str)]) -> World {
        let mut world = World::unloaded(more, 1);
        (world.now, world.topics, world.holding_markers) = (self.now, self.topics.clone(), self.holding_markers);
        (world.logs, world.transaction_log) = (self.logs.clone(), self.transaction_log.clone());
        world.lead_transactions(1_000 * (2 + self.transaction_log.end));
        world
    }

    fn lead_transactions(&mut self, first_producer_id: i64) {
        self.topics.named.insert("__consumer_offsets".into(), (OFFSETS_TOPIC, 1));
        self.lead(0);
        self.event(CoordinatorEvent::TransactionVersion(2));
        self.event(CoordinatorEvent::ProducerIds { first: first_producer_id, count: 1_000 });
        self.transaction_topic(TopicEvent::Exists { topic: TRANSACTIONS_TOPIC, partitions: 1 });
        self.transaction_topic(TopicEvent::Leading { partition: PartitionIndex(0), epoch: EPOCH });
    }

    pub fn transaction_topic(&mut self, event: TopicEvent) {
        self.event(CoordinatorEvent::Topic(CoordinatorKind::Transaction, event));
    }

    pub fn init(&mut self, expected: Option<Producer>) -> Result<Producer, ErrorCode> {
        let response = self.call(5, init(expected));
        let producer = (response.producer_id, response.producer_epoch);
        if response.error_code == 0 { Ok(producer) } else { Err(error(response.error_code)) }
    }

    /// A new producer, whose transaction has partitions 0 and 1 of "orders".
    pub fn begin(&mut self) -> Producer {
        let producer = self.init(None).expect("no transaction is open");
        assert_eq!(errors(self.call(3, add(producer, "orders", &[0, 1]))), [ErrorCode::None; 2]);
        producer
    }

    /// EndTxn in version 5.
    pub fn end(&mut self, producer: Producer, commits: bool) -> Result<Producer, ErrorCode> {
        let token = self.ask(5, end(producer, commits));
        if !self.is_answered(token) {
            self.pass(MOMENT);
        }
        let response: EndTxnResponse = self.taken(token);
        let producer = (response.producer_id, response.producer_epoch);
        if response.error_code == 0 { Ok(producer) } else { Err(error(response.error_code)) }
    }

    /// Asks as the data plane does. The answer comes into `verified`.
    pub fn verify(&mut self, producer: Producer, adds: bool, partitions: &[PartitionId]) -> RequestToken {
        self.tokens += 1;
        let verification = Box::new(VerificationMessage {
            id: self.tokens,
            transactional_id: "t".to_owned(),
            producer_id: ProducerId(producer.0),
            producer_epoch: ProducerEpoch(producer.1),
            adds,
            partitions: partitions.to_vec(),
        });
        let token = RequestToken(self.tokens);
        self.event(CoordinatorEvent::Verify { token, verification });
        token
    }

    /// The ids that ListTransactions names. Time passes until the answer is there.
    pub fn list_transactions(&mut self, request: ListTransactionsRequest) -> Result<Vec<String>, ErrorCode> {
        let token = self.ask(2, request);
        self.listed(token)
    }

    pub fn listed(&mut self, token: RequestToken) -> Result<Vec<String>, ErrorCode> {
        while !self.is_answered(token) {
            self.pass(Duration::from_millis(1));
        }
        let response: ListTransactionsResponse = self.taken(token);
        let ids = response.transaction_states.iter().map(|state| state.transactional_id.to_string()).collect();
        if response.error_code == 0 { Ok(ids) } else { Err(error(response.error_code)) }
    }

    /// The name of the state of "t", or of the error.
    pub fn transaction_state(&mut self) -> String {
        let request = DescribeTransactionsRequest { transactional_ids: vec!["t".into()], ..Default::default() };
        let described = self.call(0, request).transaction_states.remove(0);
        match error(described.error_code) {
            ErrorCode::None => described.transaction_state.to_string(),
            other => format!("{other:?}"),
        }
    }

    /// The values in `__transaction_state`, each with its version. `None` is a tombstone.
    pub fn transaction_records(&self) -> Vec<Option<(TransactionLogValue, i16)>> {
        let decode = |value: bytes::Bytes| {
            let decoded = TransactionRecordValue::decode(0, &mut Decoder::new(&value)).expect("a good value");
            let (TransactionRecordValue::TransactionLog(value), version) = decoded;
            (value, version)
        };
        self.transaction_log.records().into_iter().map(|(_, value)| value.map(decode)).collect()
    }
}
