//! A transactional producer whose transactions each have an epoch of their own.

use super::site::Site;
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use client::{ClientResult, Cluster, CoordinatorType, Subject, Target, check};
use std::time::Duration;
use wire::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::messages::{EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest};

pub struct Transactional {
    cluster: Cluster,
    name: &'static str,
    pub id: i64,
    epoch: i16,
}

fn checked(code: i16) -> ClientResult<()> {
    check(code, None, Subject::Cluster)
}

impl Transactional {
    pub fn new(site: &Site, name: &'static str) -> Transactional {
        let mut cluster = site.cluster();
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = cluster.retry(|cluster| {
            let response = cluster.call(Target::Coordinator(CoordinatorType::Transaction, name), 5, &request)?;
            checked(response.error_code).map(|()| response)
        });
        let response = response.unwrap();
        Transactional { cluster, name, id: response.producer_id, epoch: response.producer_epoch }
    }

    /// A transaction can write once to each partition.
    pub fn send(&mut self, topic: &str, partition: i32, value: &str) {
        let producer = BatchProducer {
            id: ProducerId(self.id),
            epoch: ProducerEpoch(self.epoch),
            base_sequence: Some(Sequence(0)),
        };
        let now = WallMillis(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
        let mut builder = BatchBuilder::new();
        builder.producer(producer).transactional(true).append(now, Some(value.as_bytes()), Some(value.as_bytes()), &[]);
        let mut request =
            harness::produce::request(topic, [(partition, builder.build().into())], Duration::from_secs(10));
        request.transactional_id = Some(self.name.into());
        let send = |cluster: &mut Cluster| {
            checked(cluster.call(Target::Any, 12, &request)?.responses[0].partition_responses[0].error_code)
        };
        self.cluster.retry(send).unwrap();
    }

    pub fn send_offset(&mut self, group: &str, topic: &str, offset: i64) {
        let partition = TxnOffsetCommitRequestPartition {
            committed_offset: offset,
            committed_metadata: Some(format!("at {offset}").into()),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.into(),
            group_id: group.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let coordinator = Target::Coordinator(CoordinatorType::Group, group);
        let send =
            |cluster: &mut Cluster| checked(cluster.call(coordinator, 5, &request)?.topics[0].partitions[0].error_code);
        self.cluster.retry(send).unwrap();
    }

    /// Returns when the markers are written.
    pub fn end(&mut self, committed: bool) {
        let request = EndTxnRequest {
            transactional_id: self.name.into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        let response = self.cluster.retry(|cluster| {
            let response = cluster.call(Target::Any, 5, &request)?;
            checked(response.error_code).map(|()| response)
        });
        self.epoch = response.unwrap().producer_epoch;
        crate::common::until("the markers", || {
            let open = admin_client::open_transactions(&mut self.cluster).unwrap();
            open.iter().all(|transaction| transaction.producer_id != self.id).then_some(())
        });
    }
}
