//! What the coordinators ask of other brokers: WriteTxnMarkers for the partitions that those lead, and
//! AddPartitionsToTxn for the transactions that those coordinate.
//!
//! A question leaves at once if a connection is free. Questions that had to wait share a request. Each question gets
//! exactly one answer, and the coordinators decide whether to repeat it.

use crate::network::cluster_tag::with_cluster_id;
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use base::{Monotonic, NodeId, PartitionId, PartitionIndex, RepeatedEvents, SortedMap, SortedSet};
use coordinators::{BrokerQuestion, CoordinatorEvent};
use image::MetadataImage;
use settings::BrokerSettings;
use std::collections::VecDeque;
use std::time::Duration;
use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{AddPartitionsToTxnRequest, WriteTxnMarkersRequest};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// A request takes no further question when it has this many partitions.
const PARTITIONS_MAX: usize = 1_000;
/// The transaction version of markers that raise the producer's epoch (KIP-1228).
const TRANSACTION_VERSION_2: i8 = 2;

/// What a response names a question by. A request has each key once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QuestionKey {
    Producer(i64),
    Transaction(KafkaString),
}

type ErrorCodes = SortedMap<(QuestionKey, PartitionId), i16>;

struct BrokerCall {
    to: NodeId,
    questions: Vec<BrokerQuestion>,
    request: RequestKind,
}

impl PeerRequest for BrokerCall {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        self.request.api()
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok(self.request.clone())
    }
}

/// The questions of one API. Markers may wait long for a partition, so they must not occupy all connections.
struct Channel {
    waiting: SortedMap<NodeId, VecDeque<BrokerQuestion>>,
    peers: PeerClient<BrokerCall>,
}

pub(super) struct OtherBrokers {
    listener: String,
    markers: Channel,
    verifications: Channel,
    missing_listeners: RepeatedEvents<NodeId>,
}

impl OtherBrokers {
    pub fn new(node: NodeId, settings: &BrokerSettings) -> OtherBrokers {
        let timeout = Duration::from_millis(u64::try_from(settings.typed().request_timeout_ms).unwrap_or(0).max(1));
        let channel = |name: &str| Channel {
            waiting: SortedMap::new(),
            peers: PeerClient::new(format!("broker-{node}-{name}"), timeout),
        };
        OtherBrokers {
            listener: settings.cluster().inter_broker_listener,
            markers: channel("txn-marker-sender"),
            verifications: channel("txn-verifier"),
            missing_listeners: RepeatedEvents::default(),
        }
    }

    /// The question leaves in `advance`.
    pub fn ask(&mut self, to: NodeId, question: BrokerQuestion) {
        let is_marker = matches!(question, BrokerQuestion::Markers(_));
        let channel = if is_marker { &mut self.markers } else { &mut self.verifications };
        channel.waiting.entry(to).or_default().push_back(question);
    }

    /// Sends what waits, and returns the answers. A fenced broker leads nothing, so nobody waits for its response.
    pub fn advance(&mut self, image: &MetadataImage, sockets: &mut Sockets, now: Monotonic) -> Vec<CoordinatorEvent> {
        let unfenced = |id: NodeId| image.cluster.broker(id).filter(|broker| !broker.fenced);
        let mut events = Vec::new();
        let mut unanswered = Vec::new();
        for Channel { waiting, peers } in [&mut self.markers, &mut self.verifications] {
            for (to, questions) in waiting.iter_mut() {
                let Some(address) = unfenced(*to).and_then(|broker| PeerAddress::of_broker(broker, &self.listener))
                else {
                    if unfenced(*to).is_some() && self.missing_listeners.begins(now, *to) {
                        tracing::error!(
                            broker = %to,
                            listener = self.listener,
                            "another broker lacks the inter-broker listener, so transactions cannot end; give all \
                             brokers the same inter.broker.listener.name"
                        );
                    }
                    unanswered.extend(questions.drain(..));
                    continue;
                };
                while !questions.is_empty() && peers.has_room(&address) {
                    peers.send(address.clone(), next_call(*to, questions, image, sockets.cluster_id()), now);
                }
            }
            waiting.retain(|_, questions| !questions.is_empty());
            for (call, response) in peers.advance(sockets, now) {
                let codes = response.map(|response| error_codes(&response, image)).unwrap_or_default();
                events.extend(call.questions.iter().map(|question| answer(question, &codes)));
            }
            let abandoned = peers.abandon(sockets, |call| unfenced(call.to).is_none());
            unanswered.extend(abandoned.into_iter().flat_map(|call| call.questions));
        }
        events.extend(unanswered.iter().map(|question| answer(question, &ErrorCodes::new())));
        events
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.markers.peers.next_deadline(), self.verifications.peers.next_deadline()])
    }
}

fn key(question: &BrokerQuestion) -> QuestionKey {
    match question {
        BrokerQuestion::Markers(markers) => QuestionKey::Producer(markers.marker.producer_id.0),
        BrokerQuestion::Verification(it) => QuestionKey::Transaction(it.transactional_id.as_str().into()),
    }
}

/// Takes the first questions that fit into one request. All are of the same kind.
fn next_call(
    to: NodeId,
    waiting: &mut VecDeque<BrokerQuestion>,
    image: &MetadataImage,
    cluster_id: &str,
) -> BrokerCall {
    let mut keys = SortedSet::new();
    let mut partitions = 0;
    let mut questions = Vec::new();
    let mut markers = Vec::new();
    let mut transactions = Vec::new();
    while let Some(question) = waiting.pop_front_if(|next| partitions < PARTITIONS_MAX && keys.insert(key(next))) {
        match &question {
            BrokerQuestion::Markers(message) => {
                partitions += message.partitions.len();
                let topic = |(name, partition_indexes)| WritableTxnMarkerTopic {
                    name,
                    partition_indexes,
                    ..Default::default()
                };
                markers.push(WritableTxnMarker {
                    producer_id: message.marker.producer_id.0,
                    producer_epoch: message.marker.producer_epoch.0,
                    transaction_result: message.marker.commits,
                    topics: by_topic(&message.partitions, image).into_iter().map(topic).collect(),
                    coordinator_epoch: message.marker.coordinator_epoch,
                    transaction_version: if message.marker.raises_epoch { TRANSACTION_VERSION_2 } else { 0 },
                    ..Default::default()
                });
            }
            BrokerQuestion::Verification(message) => {
                partitions += message.partitions.len();
                let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
                transactions.push(AddPartitionsToTxnTransaction {
                    transactional_id: message.transactional_id.as_str().into(),
                    producer_id: message.producer_id.0,
                    producer_epoch: message.producer_epoch.0,
                    verify_only: !message.adds,
                    topics: by_topic(&message.partitions, image).into_iter().map(topic).collect(),
                    ..Default::default()
                });
            }
        }
        questions.push(question);
    }
    assert_ne!(markers.is_empty(), transactions.is_empty(), "a channel has questions of one kind");
    let request = match markers.is_empty() {
        true => AddPartitionsToTxnRequest { transactions, ..Default::default() }.into(),
        false => WriteTxnMarkersRequest { markers, ..Default::default() }.into(),
    };
    BrokerCall { to, questions, request: with_cluster_id(request, cluster_id) }
}

/// Leaves out topics that were deleted meanwhile.
fn by_topic(partitions: &[PartitionId], image: &MetadataImage) -> SortedMap<KafkaString, Vec<i32>> {
    let mut topics: SortedMap<KafkaString, Vec<i32>> = SortedMap::new();
    for partition in partitions {
        if let Some(topic) = image.topics.get(partition.topic) {
            topics.entry(topic.name.clone()).or_default().push(partition.index.0);
        }
    }
    topics
}

fn error_codes(response: &ResponseKind, image: &MetadataImage) -> ErrorCodes {
    let mut codes = ErrorCodes::new();
    let mut note = |key: QuestionKey, topic: &str, index: i32, code: i16| {
        let partition = image.topics.id(topic).map(|topic| PartitionId { topic, index: PartitionIndex(index) });
        codes.extend(partition.map(|partition| ((key, partition), code)));
    };
    match response {
        ResponseKind::WriteTxnMarkers(response) => {
            for (marker, topic) in response.markers.iter().flat_map(|it| it.topics.iter().map(move |topic| (it, topic)))
            {
                for result in &topic.partitions {
                    note(
                        QuestionKey::Producer(marker.producer_id),
                        &topic.name,
                        result.partition_index,
                        result.error_code,
                    );
                }
            }
        }
        ResponseKind::AddPartitionsToTxn(response) => {
            let transactions = response.results_by_transaction.iter();
            for (transaction, topic) in
                transactions.flat_map(|it| it.topic_results.iter().map(move |topic| (it, topic)))
            {
                for result in &topic.results_by_partition {
                    let key = QuestionKey::Transaction(transaction.transactional_id.clone());
                    note(key, &topic.name, result.partition_index, result.partition_error_code);
                }
            }
        }
        other => unreachable!("the coordinators send no {}", other.api()),
    }
    codes
}

/// A partition without a code gets an error after which the question may be repeated.
fn answer(question: &BrokerQuestion, codes: &ErrorCodes) -> CoordinatorEvent {
    let key = key(question);
    let of = |partitions: &[PartitionId], missing: ErrorCode| {
        let code = |id: PartitionId| codes.get(&(key.clone(), id)).copied().unwrap_or(missing.code());
        partitions.iter().map(|id| (*id, code(*id))).collect()
    };
    match question {
        BrokerQuestion::Markers(message) => {
            let error_codes = of(&message.partitions, ErrorCode::NotLeaderOrFollower);
            CoordinatorEvent::MarkersWritten { id: message.id, error_codes }
        }
        BrokerQuestion::Verification(message) => {
            let error_codes = of(&message.partitions, ErrorCode::CoordinatorNotAvailable);
            CoordinatorEvent::VerifiedByBroker { id: message.id, error_codes }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_broker_is_given_up_after_the_request_timeout() {
        let settings = settings::NodeConfig::laptop(&["request.timeout.ms=700".to_owned()]).unwrap().broker;
        let OtherBrokers { markers, verifications, .. } = OtherBrokers::new(NodeId(1), &settings);
        let after = |millis| base::Now::default().monotonic + Duration::from_millis(millis);
        for Channel { mut peers, .. } in [markers, verifications] {
            let mut sockets = Sockets::default();
            let request = WriteTxnMarkersRequest::default().into();
            let call = BrokerCall { to: NodeId(2), questions: Vec::new(), request };
            peers.send(PeerAddress { host: "silent".into(), port: 1, broker: None }, call, after(0));
            let given_up = [0, 699, 700].map(|millis| peers.advance(&mut sockets, after(millis)).len());
            assert_eq!(given_up, [0, 0, 1]);
        }
    }
}
