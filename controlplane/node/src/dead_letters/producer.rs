//! Sends a batch of dead letters to the leader of its partition, with `acks=all`: over the link to this node's data
//! plane, or in a Produce request to another broker. Each batch gets one result, and is never repeated here.

use super::problem::LetterError;
use super::route::LetterRoute;
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, Offset};
use bytes::Bytes;
use image::MetadataImage;
use link::{InternalAppendMessage, InternalAppendRefusal};
use settings::BrokerSettings;
use std::time::Duration;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// How long the leader may take, as in Kafka. A shorter time would cause more duplicates.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);
const ACKS_ALL: i16 = -1;

struct LetterRequest {
    round: u64,
    route: LetterRoute,
    batch: Bytes,
}

impl PeerRequest for LetterRequest {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        ApiKey::Produce
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        let LetterRoute { topic, partition, .. } = &self.route;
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

pub(super) struct LetterProducer {
    node: NodeId,
    listener: String,
    peers: PeerClient<LetterRequest>,
    /// With the number of each round.
    results: Vec<(u64, Result<(), LetterError>)>,
}

impl LetterProducer {
    pub fn new(node: NodeId, settings: &BrokerSettings) -> LetterProducer {
        LetterProducer {
            node,
            listener: settings.cluster().inter_broker_listener,
            peers: PeerClient::new(format!("broker-{node}-dead-letters"), PRODUCE_TIMEOUT),
            results: Vec::new(),
        }
    }

    pub fn send(&mut self, round: u64, route: &LetterRoute, batch: Bytes, node: &mut Surroundings<'_>) {
        if route.leader == self.node {
            node.link.append(InternalAppendMessage {
                id: round,
                partition: route.partition,
                expected_epoch: route.leader_epoch,
                batches: batch,
            });
        } else if let Some(address) = address(route.leader, &self.listener, node.metadata.image()) {
            self.peers.send(address, LetterRequest { round, route: route.clone(), batch }, node.now.monotonic);
        } else {
            let message = format!("broker {} is fenced, or lacks the listener {}", route.leader, self.listener);
            self.results.push((round, Err(LetterError { code: ErrorCode::BrokerNotAvailable, message })));
        }
    }

    pub fn on_appended(&mut self, round: u64, result: Result<Offset, InternalAppendRefusal>) {
        let result = result.map(drop).map_err(|refusal| match refusal {
            InternalAppendRefusal::Refused { error_code, message } => LetterError::received(error_code, Some(&message)),
            InternalAppendRefusal::OtherEpoch { .. } => {
                LetterError::new(ErrorCode::NotLeaderOrFollower, "the dead-letter partition has another leader epoch")
            }
            InternalAppendRefusal::Unknown => unconfirmed(),
        });
        self.results.push((round, result));
    }

    /// Returns the results that have come. A fenced broker leads nothing, so nobody waits for its response.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> Vec<(u64, Result<(), LetterError>)> {
        let image = node.metadata.image();
        let is_fenced = |request: &LetterRequest| image.cluster.broker(request.route.leader).is_none_or(|it| it.fenced);
        for request in self.peers.abandon(node.sockets, is_fenced) {
            self.results.push((request.round, Err(unconfirmed())));
        }
        for (request, response) in self.peers.advance(node.sockets, node.now.monotonic) {
            self.results.push((request.round, result_of(&request.route, response)));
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

fn address(broker: NodeId, listener: &str, image: &MetadataImage) -> Option<PeerAddress> {
    let broker = image.cluster.broker(broker).filter(|broker| !broker.fenced)?;
    let endpoint = broker.endpoints.iter().find(|endpoint| endpoint.name == listener)?;
    Some(PeerAddress { host: endpoint.host.clone(), port: endpoint.port })
}

fn result_of(route: &LetterRoute, response: Option<ResponseKind>) -> Result<(), LetterError> {
    let Some(ResponseKind::Produce(response)) = response else { return Err(unconfirmed()) };
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let partition = partitions.find(|partition| partition.index == route.partition.index.0).ok_or_else(unconfirmed)?;
    if partition.error_code == ErrorCode::None.code() {
        return Ok(());
    }
    Err(LetterError::received(partition.error_code, partition.error_message.as_deref()))
}

/// The batch may or may not be in the log.
fn unconfirmed() -> LetterError {
    LetterError::new(ErrorCode::RequestTimedOut, "the leader of the dead-letter partition has not confirmed the write")
}
