//! The link between the two processes in both directions, and the view that the data plane stores.

use crate::memory::bounded;
use crate::tiers::{tier_answers, tier_calls};
use ::view::{View, ViewBuilder, decode_view, encode_view};
use base::{
    BrokerEpoch, ConnectionId, CoreId, LeaderEpoch, ListenerId, NodeId, Offset, PartitionEpoch, PartitionId,
    PartitionIndex, ProducerEpoch, ProducerId, TopicId, Uuid,
};
use bytes::Bytes;
use link::*;
use std::fmt::Debug;

const FACTOR: u64 = 256;
/// A decoder may allocate 1 MiB for a list before it reads the elements. Lists are nested up to four deep, and a
/// target decodes twice.
const BASE: u64 = 10 << 20;

/// Feeds the stream in pieces of `piece` bytes and passes each message to `take`, until the stream is invalid.
fn each_message<M>(data: &[u8], mut take: impl FnMut(M))
where
    M: serde::Serialize + serde::de::DeserializeOwned + PartialEq + Debug,
{
    let Some((piece, stream)) = data.split_first() else { return };
    let mut framer = Framer::default();
    for chunk in stream.chunks(usize::from(*piece) + 1) {
        framer.push(chunk);
        loop {
            match framer.poll_message::<M>() {
                Ok(Some(message)) => {
                    crate::depth::reached();
                    let mut again = Vec::new();
                    link::frame::encode(&message, &mut again);
                    let mut other = Framer::default();
                    other.push(&again);
                    let read = other.poll_message::<M>().expect("what was written is read");
                    assert_eq!(read.as_ref(), Some(&message));
                    take(message);
                }
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
}

/// The input starts with the size of the pieces, followed by messages to the control plane.
pub fn link_up(data: &[u8]) {
    bounded(data, FACTOR, BASE, || each_message::<ToControlPlane>(data, drop));
}

/// The input starts with the size of the pieces, followed by messages to the data plane. Changes of the view are
/// applied.
pub fn link_down(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        each_message::<ToDataplane>(data, |message| {
            let ToDataplane::View(part) = message else { return };
            let placed: Vec<_> = part.changes.iter().filter_map(first_partition).collect();
            if let Ok(Some(view)) = builder.apply(*part) {
                ask_view(&view);
                ask_view(&builder.place(placed));
            }
        });
    });
}

fn first_partition(change: &ViewChange) -> Option<(PartitionId, Option<CoreId>)> {
    let ViewChange::Topic(topic) = change else { return None };
    let partition = topic.partitions.first()?;
    Some((PartitionId { topic: topic.id, index: partition.index }, Some(CoreId(0))))
}

/// Calls what a session uses of a view.
fn ask_view(view: &View) {
    for topic in view.topics() {
        let _ = (topic.is_internal(), view.topic_by_id(topic.id), view.topic(&topic.name));
        for partition in topic.partitions.iter() {
            assert!(topic.partition(partition.index).is_some());
            let _ = view.core_of(PartitionId { topic: topic.id, index: partition.index });
        }
        let _ = view.overrides(&ConfigResource::Topic(topic.name.to_string()));
    }
    assert_eq!(view.topics().count(), view.topic_count());
    let _ = (view.brokers().count(), view.features(), view.controller(), view.metadata_offset());
}

/// A stored view is decoded, encoded and decoded again, with the same result.
pub fn saved_view(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        let Ok(view) = decode_view(data) else { return };
        crate::depth::reached();
        ask_view(&view);
        let bytes = encode_view(&view).expect("a view that was saved has a provenance");
        let again = decode_view(&bytes).expect("what was written is read");
        assert_eq!(again.provenance(), view.provenance());
        assert_eq!(again.topic_count(), view.topic_count());
        let sorted = |view: &View| {
            let mut changes: Vec<Vec<u8>> = view.changes().map(|change| encoded(&change)).collect();
            changes.sort();
            changes
        };
        assert_eq!(sorted(&again), sorted(&view));
    });
}

fn encoded<M: serde::Serialize>(message: &M) -> Vec<u8> {
    let mut bytes = Vec::new();
    link::frame::encode(message, &mut bytes);
    bytes
}

fn stream(piece: u8, messages: &[impl serde::Serialize]) -> Vec<u8> {
    let mut bytes = vec![piece];
    messages.iter().for_each(|message| link::frame::encode(message, &mut bytes));
    bytes
}

fn partition_id() -> PartitionId {
    PartitionId { topic: TopicId(Uuid(3)), index: PartitionIndex(1) }
}

fn provenance(offset: i64) -> Provenance {
    Provenance { cluster_id: "c".into(), quorum_epoch: 2, metadata_offset: offset, caught_up: true }
}

pub fn link_up_seeds() -> Vec<Vec<u8>> {
    let hello = DataplaneHello {
        protocol_version: PROTOCOL_VERSION,
        software_version: "0.1.0".into(),
        cluster_id: "c".into(),
        node_id: NodeId(1),
        drives: vec![link::Drive { id: Uuid(5), cores: vec![base::CoreId(0)], ..Default::default() }],
        run_id: Uuid(6),
        boot_id: "boot".into(),
        clean_stop: true,
        damaged: false,
        durability_cache: false,
        assignments_offset: Some(4),
        view_offset: None,
        listeners: vec![BoundListener {
            id: ListenerId(0),
            name: "PLAINTEXT".into(),
            advertised_host: "localhost".into(),
            advertised_port: 9092,
            security_protocol: 0,
        }],
        producer_ids_in_hand: 2000,
        cores: 2,
    };
    let held = StoredPartition {
        partition: partition_id(),
        directory: Uuid(5),
        is_served: true,
        created_at: 1,
        leader_epoch: Some(LeaderEpoch(3)),
        log_start: Offset(0),
        end: Offset(9),
    };
    let forward = ForwardedRequest {
        id: 7,
        connection: ConnectionId(3),
        listener: ListenerId(0),
        listener_name: "PLAINTEXT".into(),
        principal: "User:ANONYMOUS".into(),
        token_authenticated: false,
        client_host: "/127.0.0.1".into(),
        client_port: None,
        api_key: 12,
        api_version: 4,
        correlation_id: 5,
        client_id: Some("client".into()),
        client_software_name: "x".into(),
        client_software_version: "1".into(),
        body: Bytes::from_static(b"body"),
    };
    let slice = InternalSliceMessage {
        batches: Bytes::from_static(b"batches"),
        log_start: Offset(0),
        high_watermark: Offset(9),
        next: Offset(5),
    };
    let messages = vec![
        ToControlPlane::Hello(Box::new(hello)),
        ToControlPlane::StoredPartitions { partitions: vec![held], last: true },
        ToControlPlane::Forward(Box::new(forward.clone())),
        ToControlPlane::ForwardLarge { request: Box::new(forward), body_bytes: 200_000 },
        ToControlPlane::BodyPart { id: 7, bytes: Bytes::from_static(b"part") },
        ToControlPlane::BodyCancelled { id: 7 },
        ToControlPlane::InternalReadPart { id: 2, bytes: Bytes::from_static(b"part") },
        ToControlPlane::ConnectionClosed(ConnectionId(3)),
        ToControlPlane::AutoCreateTopics {
            topics: vec!["t".into()],
            principal: "p".into(),
            token_authenticated: false,
            client_id: None,
            client_host: "h".into(),
        },
        ToControlPlane::AssignmentsApplied { metadata_offset: 4 },
        ToControlPlane::ViewApplied { metadata_offset: 4 },
        ToControlPlane::InternalAppended { id: 1, result: Ok(Offset(4)) },
        ToControlPlane::InternalAppended {
            id: 1,
            result: Err(InternalAppendRefusal::Refused { error_code: 2, message: "m".into() }),
        },
        ToControlPlane::InternalAppended { id: 1, result: Err(InternalAppendRefusal::Unknown) },
        ToControlPlane::InternalRead { id: 2, result: Ok(slice) },
        ToControlPlane::InternalRead { id: 2, result: Err(InternalReadRefusal::OutOfRange { log_start: Offset(3) }) },
        ToControlPlane::RequestProducerIds,
        ToControlPlane::VerifyTransaction(Box::new(verification())),
        ToControlPlane::MarkersWritten { id: 5, error_codes: vec![(partition_id(), 0)] },
        ToControlPlane::ProposeIsr(vec![IsrProposal {
            partition: partition_id(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(2),
            members: vec![IsrMember { node: NodeId(1), broker_epoch: Some(BrokerEpoch(3)) }],
        }]),
        ToControlPlane::DirectoryFailed { directory: Uuid(5), reason: "rot".into() },
        ToControlPlane::Stopped,
        ToControlPlane::Pong(9),
        ToControlPlane::Vitals(Default::default()),
        ToControlPlane::DriveEpochRaised { directory: Uuid(5), epoch: 9 },
        ToControlPlane::Usage(Box::new(UsagePage {
            core: CoreId(1),
            from: UsageCursor::FIRST,
            topics: vec![Default::default()],
            connections: Vec::new(),
            next: None,
        })),
        ToControlPlane::SocketsDrained(10),
    ];
    streams(3, &[messages, share_messages_up(), tier_answers()].concat())
}

/// A stream for each message, and one with all of them in pieces of this size.
fn streams(piece: u8, messages: &[impl serde::Serialize]) -> Vec<Vec<u8>> {
    messages.chunks(1).map(|message| stream(20, message)).chain([stream(piece, messages)]).collect()
}

fn share_state() -> ShareState {
    let batch = ShareStateBatch { first: Offset(5), last: Offset(8), delivery_state: 2, delivery_count: 1 };
    ShareState { state_epoch: 1, start: Some(Offset(4)), batches: vec![batch] }
}

fn share_messages_up() -> Vec<ToControlPlane> {
    let range = |cause| DeadLetterRange { first: Offset(5), last: Offset(8), delivery_count: 2, cause };
    let tasks = [
        ShareTask::Read,
        ShareTask::Write { state: share_state(), delivery_complete_count: 4 },
        ShareTask::DeadLetters(vec![range(DeadLetterCause::Rejected), range(DeadLetterCause::DeliveryLimit)]),
    ];
    let call =
        |task| ShareCall { id: 8, group: "g".into(), partition: partition_id(), leader_epoch: LeaderEpoch(3), task };
    let ends = vec![(partition_id(), Ok(Offset(9))), (partition_id(), Err(6))];
    let messages =
        [ShareToControlPlane::Calls(tasks.map(call).into()), ShareToControlPlane::EndsListed { id: 9, ends }];
    messages.map(ToControlPlane::Share).into()
}

fn share_messages_down() -> Vec<ToDataplane> {
    let failed = ShareResult::Failed { error_code: 15, message: Some("m".into()) };
    let answers =
        [ShareResult::State(share_state()), ShareResult::Done, failed].map(|result| ShareAnswer { id: 8, result });
    let messages = [
        ShareToDataplane::Answers(answers.into()),
        ShareToDataplane::ListEnds { id: 9, partitions: vec![partition_id()] },
        ShareToDataplane::Prune { partition: partition_id(), expected_epoch: LeaderEpoch(3), before: Offset(7) },
    ];
    messages.map(ToDataplane::Share).into()
}

fn changes() -> Vec<ViewChange> {
    let partition = |index| ViewPartition {
        index: PartitionIndex(index),
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas: vec![NodeId(1), NodeId(2)],
        isr: vec![NodeId(1)],
        eligible_leader_replicas: vec![NodeId(2)],
        last_known_elr: vec![],
        offline: vec![],
    };
    let broker = ViewBroker {
        id: NodeId(1),
        epoch: BrokerEpoch(1),
        incarnation: Uuid(1),
        rack: Some("r".into()),
        fenced: false,
        in_controlled_shutdown: false,
        listeners: vec![("PLAINTEXT".into(), "localhost".into(), 9092, 0)],
    };
    vec![
        ViewChange::Broker(broker),
        ViewChange::Topic(ViewTopic {
            id: TopicId(Uuid(3)),
            name: "t".into(),
            partitions: vec![partition(1), partition(0)],
        }),
        ViewChange::Topic(ViewTopic { id: TopicId(Uuid(4)), name: "__consumer_offsets".into(), partitions: vec![] }),
        ViewChange::Partitions { topic: TopicId(Uuid(3)), partitions: vec![partition(2)] },
        ViewChange::Config {
            resource: ConfigResource::Topic("t".into()),
            entries: vec![("retention.ms".into(), "5".into())],
        },
        ViewChange::Config { resource: ConfigResource::Broker(NodeId(1)), entries: vec![] },
        ViewChange::Features { epoch: 70, levels: vec![("metadata.version".into(), 33)] },
        ViewChange::Controller(Some(NodeId(1))),
        ViewChange::TopicRemoved(TopicId(Uuid(4))),
        ViewChange::BrokerRemoved(NodeId(9)),
    ]
}

pub fn link_down_seeds() -> Vec<Vec<u8>> {
    let hello = ControlPlaneHello {
        protocol_version: PROTOCOL_VERSION,
        cluster_id: "c".into(),
        node_id: NodeId(1),
        incarnation: Uuid(5),
    };
    let assignment = PartitionAssignment {
        directory: Some(Uuid(5)),
        partition: partition_id(),
        topic_name: "t".into(),
        created_at: 4,
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        recovering: false,
        config: vec![("retention.ms".into(), "5".into())],
    };
    let assignments = AssignmentsPart {
        provenance: provenance(9),
        is_whole: true,
        last: true,
        assignments: vec![assignment],
        removals: vec![PartitionRemoval { partition: partition_id(), removed_at: 8 }],
    };
    let view = |image, last, changes| {
        ToDataplane::View(Box::new(ViewPart { provenance: provenance(9), is_whole: image, last, changes }))
    };
    let append = InternalAppendMessage {
        id: 3,
        partition: partition_id(),
        expected_epoch: LeaderEpoch(3),
        batches: Bytes::from_static(b"batches"),
    };
    let read = InternalReadMessage {
        id: 4,
        partition: partition_id(),
        expected_epoch: LeaderEpoch(3),
        offset: Offset(0),
        bytes_max: 1 << 20,
    };
    let messages = vec![
        ToDataplane::Hello(hello),
        ToDataplane::Assignments(Box::new(assignments)),
        view(true, true, changes()),
        view(false, false, changes()[2..].to_vec()),
        view(false, true, changes()[3..].to_vec()),
        ToDataplane::Answer { id: 7, response: Some(Bytes::from_static(b"answer")) },
        ToDataplane::Answer { id: 7, response: None },
        ToDataplane::ReadUsage { core: CoreId(1), from: UsageCursor::FIRST },
        ToDataplane::CountErrors { api_key: 19, error_codes: vec![36] },
        ToDataplane::AnswerPart { id: 7, bytes: Bytes::from_static(b"part") },
        ToDataplane::SendBody { id: 7 },
        ToDataplane::ReleaseCredit { id: 7 },
        ToDataplane::InternalAppendPart { id: 3, bytes: Bytes::from_static(b"part") },
        ToDataplane::InternalAppend(append),
        ToDataplane::InternalRead(read),
        ToDataplane::ProducerIds { first: 1000, count: 1000 },
        ToDataplane::TransactionVerified { id: 6, error_codes: vec![0, 51] },
        ToDataplane::WriteMarkers(Box::new(markers())),
        ToDataplane::Stop,
        ToDataplane::Ping(9),
        ToDataplane::Failover(Default::default()),
        ToDataplane::RaiseDriveEpochs(9),
        ToDataplane::DrainSockets(10),
    ];
    streams(7, &[messages, share_messages_down(), tier_calls()].concat())
}

fn verification() -> VerificationMessage {
    let (producer_id, producer_epoch, partitions) = (ProducerId(1000), ProducerEpoch(2), vec![partition_id()]);
    VerificationMessage { id: 6, transactional_id: "id".into(), producer_id, producer_epoch, adds: true, partitions }
}

fn markers() -> MarkersMessage {
    let (producer_id, producer_epoch) = (ProducerId(1000), ProducerEpoch(3));
    let marker =
        TransactionMarker { producer_id, producer_epoch, commits: true, coordinator_epoch: 1, raises_epoch: true };
    MarkersMessage { id: 5, marker, partitions: vec![partition_id()] }
}

pub fn saved_view_seeds() -> Vec<Vec<u8>> {
    let saved = |changes: Vec<ViewChange>| {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let part = ViewPart { provenance: provenance(7), is_whole: true, last: true, changes };
        let view = builder.apply(part).expect("a good image").expect("its last part");
        encode_view(&view).expect("an image was applied")
    };
    vec![saved(changes()), saved(changes()[..2].to_vec()), saved(Vec::new())]
}
