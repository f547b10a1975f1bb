//! Sends a batch to the leader of its partition, with `acks=all`: over the link to this node's data plane, or in a
//! Produce request to another broker. Each batch gets one result, and is never repeated here.

use crate::network::events::PeerKind;
use crate::network::partition_leader::{CodedError, PartitionLeader};
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::Sockets;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, Offset};
use bytes::Bytes;
use link::{InternalAppendMessage, InternalAppendRefusal};
use settings::BrokerSettings;
use std::time::Duration;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// How long the leader may take, as in Kafka. A shorter time would cause more duplicates.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);
const ACKS_ALL: i16 = -1;

struct BatchRequest {
    id: u64,
    leader: PartitionLeader,
    batch: Bytes,
}

impl PeerRequest for BatchRequest {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        ApiKey::Produce
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        let PartitionLeader { topic, partition, .. } = &self.leader;
        let records = Some(self.batch.clone());
        let topic_data = vec![TopicProduceData {
            name: topic.clone(),
            topic_id: partition.topic.0,
            partition_data: vec![PartitionProduceData { index: partition.index.0, records, ..Default::default() }],
            ..Default::default()
        }];
        let timeout_ms = PRODUCE_TIMEOUT.as_millis() as i32;
        Ok(ProduceRequest { transactional_id: None, acks: ACKS_ALL, timeout_ms, topic_data, ..Default::default() }
            .into())
    }
}

pub(crate) struct BatchSender {
    node: NodeId,
    listener: String,
    peers: PeerClient<BatchRequest>,
    /// With the id of each batch.
    results: Vec<(u64, Result<(), CodedError>)>,
}

impl BatchSender {
    /// `purpose` is a part of the client id.
    pub fn new(node: NodeId, purpose: &str, settings: &BrokerSettings) -> BatchSender {
        BatchSender {
            node,
            listener: settings.cluster().inter_broker_listener,
            peers: PeerClient::new(format!("broker-{node}-{purpose}"), PRODUCE_TIMEOUT),
            results: Vec::new(),
        }
    }

    /// `id` is also the id of the append on the link.
    pub fn send(&mut self, id: u64, leader: &PartitionLeader, batch: Bytes, node: &mut Surroundings<'_>) {
        if leader.node == self.node {
            let partition = leader.partition;
            return node.link.append(InternalAppendMessage {
                id,
                partition,
                expected_epoch: leader.epoch,
                batches: batch,
            });
        }
        match leader.address(&self.listener, node.metadata.image()) {
            Ok(address) => {
                self.peers.send(address, BatchRequest { id, leader: leader.clone(), batch }, node.now.monotonic)
            }
            Err(error) => self.results.push((id, Err(error))),
        }
    }

    pub fn on_appended(&mut self, id: u64, result: Result<Offset, InternalAppendRefusal>) {
        let result = result.map(drop).map_err(|refusal| match refusal {
            InternalAppendRefusal::Refused { error_code, message } => CodedError::received(error_code, Some(&message)),
            InternalAppendRefusal::OtherEpoch { .. } => {
                CodedError::new(ErrorCode::NotLeaderOrFollower, "the partition has another leader epoch")
            }
            InternalAppendRefusal::Unknown => unconfirmed(),
        });
        self.results.push((id, result));
    }

    /// Returns the results that have come.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> Vec<(u64, Result<(), CodedError>)> {
        let image = node.metadata.image();
        let is_fenced = |request: &BatchRequest| request.leader.is_fenced(image);
        for request in self.peers.abandon(node.sockets, is_fenced) {
            self.results.push((request.id, Err(unconfirmed())));
        }
        for (request, response) in self.peers.advance(node.sockets, node.now.monotonic) {
            self.results.push((request.id, result_of(&request.leader, response)));
        }
        std::mem::take(&mut self.results)
    }

    /// The requests to other brokers get no result.
    pub fn cancel(&mut self, sockets: &mut Sockets) {
        self.peers.abandon(sockets, |_| true);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.peers.next_deadline()
    }
}

fn result_of(leader: &PartitionLeader, response: Option<ResponseKind>) -> Result<(), CodedError> {
    let Some(ResponseKind::Produce(response)) = response else { return Err(unconfirmed()) };
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let partition = partitions.find(|partition| partition.index == leader.partition.index.0).ok_or_else(unconfirmed)?;
    if partition.error_code == ErrorCode::None.code() {
        return Ok(());
    }
    Err(CodedError::received(partition.error_code, partition.error_message.as_deref()))
}

/// The batch may or may not be in the log.
fn unconfirmed() -> CodedError {
    CodedError::new(ErrorCode::RequestTimedOut, "the leader of the partition has not confirmed the write")
}
