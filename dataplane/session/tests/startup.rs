//! After a start, requests about the cluster wait until this node is unfenced, for a limited time.

use crate::common::{self, Bench, TOPIC};

use base::*;
use bytes::BytesMut;
use link::{Provenance, ViewBroker, ViewChange, ViewPart};
use net::sim::{PeerState, SimFaults, SimPeer};
use pollux_session::EndReason;
use pollux_session::limits::UNFENCED_TIME_MAX;
use std::sync::Arc;
use view::{View, ViewBuilder};
use wire::messages::*;
use wire::{ApiKey, Decoder, ErrorCode, Message, Request, encode_request};

const GROUPS: TopicId = TopicId(Uuid(78));

/// A cluster of this node, as the control plane describes it.
fn stated(fenced: bool) -> Arc<View> {
    let whole = common::view_of([("t".to_owned(), TOPIC), ("__consumer_offsets".to_owned(), GROUPS)]);
    let change = |change| match change {
        ViewChange::Broker(broker) => ViewChange::Broker(ViewBroker { fenced, ..broker }),
        ViewChange::Controller(_) => ViewChange::Controller(Some(NodeId(1))),
        other => other,
    };
    let changes = whole.changes().map(change).collect();
    let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
    let mut builder = ViewBuilder::new("c".into(), View::default());
    builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap().unwrap()
}

/// The same, as a start reads it from the device.
fn saved(fenced: bool) -> Arc<View> {
    Arc::new(view::decode_view(&view::encode_view(&stated(fenced)).unwrap()).unwrap())
}

struct World {
    bench: Bench,
    random: Random,
}

impl World {
    fn new(view: Arc<View>) -> World {
        World { bench: Bench::knowing(view, SimFaults::none(), 8 << 20, 1 << 20, &[]), random: Random::from_seed(3) }
    }

    fn settle(&mut self) {
        (0..50).for_each(|_| self.bench.turn(&mut self.random));
    }

    /// Sends a request on a new connection.
    fn ask<R: Request>(&mut self, version: i16, body: &R) -> SimPeer {
        let mut out = BytesMut::new();
        encode_request(&mut out, version, 1, Some("test"), body).unwrap();
        let mut peer = common::connect(&self.bench.network);
        peer.write(&out);
        self.settle();
        peer
    }

    fn answer<R: Request>(&mut self, version: i16, body: &R) -> R::Response
    where
        R::Response: Message,
    {
        let mut peer = self.ask(version, body);
        read::<R>(&mut peer, version).expect("an answer")
    }
}

fn read<R: Request>(peer: &mut SimPeer, version: i16) -> Option<R::Response>
where
    R::Response: Message,
{
    let bytes = peer.read();
    let mut d = Decoder::new(bytes.get(4..)?);
    assert_eq!(wire::read_response_header(&mut d, R::API, version), Ok(1));
    let answer = R::Response::decode(&mut d, version).unwrap();
    d.finish().unwrap();
    Some(answer)
}

fn coordinator() -> FindCoordinatorRequest {
    FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() }
}

fn all_partitions() -> DescribeTopicPartitionsRequest {
    DescribeTopicPartitionsRequest { response_partition_limit: 100, ..Default::default() }
}

#[test]
fn requests_about_the_cluster_wait_until_this_node_is_unfenced() {
    for known in [Arc::new(View::default()), saved(true), saved(false)] {
        let mut world = World::new(known);
        let mut metadata = world.ask(12, &MetadataRequest { topics: None, ..Default::default() });
        let mut groups = world.ask(4, &coordinator());
        let mut cluster = world.ask(1, &DescribeClusterRequest { endpoint_type: 1, ..Default::default() });
        let mut topics = world.ask(0, &all_partitions());
        let _log_dirs = world.ask(4, &DescribeLogDirsRequest { topics: None, ..Default::default() });
        assert_eq!(world.answer(0, &ApiVersionsRequest::default()).error_code, 0, "ApiVersions does not wait");
        world.bench.now.monotonic = world.bench.now.monotonic + UNFENCED_TIME_MAX / 2;
        world.bench.sessions.on_view(stated(true));
        world.settle();
        for peer in [&mut metadata, &mut groups, &mut cluster, &mut topics] {
            assert_eq!((peer.read(), peer.state()), (Vec::new(), PeerState::Open));
        }
        assert!(
            world.bench.sessions.outputs().commands.is_empty(),
            "DescribeLogDirs waits too, since it needs the names of topics"
        );

        world.bench.sessions.on_view(stated(false));
        world.settle();
        let metadata = read::<MetadataRequest>(&mut metadata, 12).expect("an answer");
        assert_eq!((metadata.brokers.len(), metadata.controller_id, metadata.topics.len()), (1, 1, 2));
        let groups = read::<FindCoordinatorRequest>(&mut groups, 4).expect("an answer");
        assert_eq!((groups.coordinators[0].error_code, groups.coordinators[0].node_id), (0, 1));
        let cluster = read::<DescribeClusterRequest>(&mut cluster, 1).expect("an answer");
        assert_eq!((cluster.brokers.len(), cluster.controller_id), (1, 1));
        let topics = read::<DescribeTopicPartitionsRequest>(&mut topics, 0).expect("an answer");
        assert!(topics.topics.iter().all(|topic| topic.partitions[0].leader_id == 1));
        assert_eq!(world.bench.sessions.outputs().commands.len(), 1, "DescribeLogDirs asks the core");
    }
}

#[test]
fn the_saved_view_is_used_if_the_control_plane_stays_down() {
    let mut world = World::new(saved(false));
    let mut early = world.ask(12, &MetadataRequest::default());
    assert_eq!(early.read(), b"");
    world.bench.now.monotonic = world.bench.now.monotonic + UNFENCED_TIME_MAX;
    world.settle();
    let answer = read::<MetadataRequest>(&mut early, 12).expect("an answer");
    assert_eq!((answer.brokers.len(), answer.controller_id), (1, 1));
    use metadata_request::MetadataRequestTopic;
    let topics = ["t", "newer"].map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    let again = MetadataRequest { topics: Some(topics.into()), allow_auto_topic_creation: true, ..Default::default() };
    let errors: Vec<i16> = world.answer(12, &again).topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(
        errors,
        [0, ErrorCode::LeaderNotAvailable.code()],
        "a topic that the saved view lacks may have been created since"
    );
    assert!(world.bench.sessions.outputs().up.is_empty(), "the topic is not created again");
}

#[test]
fn a_client_is_disconnected_if_no_broker_is_in_service() {
    for known in [Arc::new(View::default()), saved(true)] {
        let mut world = World::new(known);
        let mut early = world.ask(12, &MetadataRequest::default());
        world.bench.now.monotonic = world.bench.now.monotonic + UNFENCED_TIME_MAX;
        world.settle();
        let mut groups = world.ask(4, &coordinator());
        for peer in [&mut early, &mut groups] {
            assert_eq!((peer.read(), peer.state()), (Vec::new(), PeerState::Broken));
        }
        let ended: Vec<EndReason> = world.bench.sessions.outputs().ended.drain(..).map(|(_, reason)| reason).collect();
        assert_eq!(ended, [ApiKey::Metadata, ApiKey::FindCoordinator].map(EndReason::NoBrokerInService));
    }
}

/// Clients wait only after a start.
#[test]
fn nobody_waits_when_the_control_plane_goes_down_later() {
    let mut world = World::new(stated(false));
    let Bench { now, arena, net, sessions, .. } = &mut world.bench;
    let mut turn = pollux_session::Turn { now: *now, random: &mut world.random, net, arena };
    sessions.on_link_up(&mut turn);
    sessions.on_link_down(&mut turn);
    assert_eq!(world.answer(12, &MetadataRequest::default()).brokers.len(), 1);
    assert_eq!(world.answer(4, &coordinator()).coordinators[0].node_id, 1);
    let now = world.bench.now;
    let next = world.bench.sessions.next_deadline(now);
    assert!(next > Some(now.monotonic + UNFENCED_TIME_MAX), "the timer of the start is cancelled");
}

/// A topic that the saved view lacks may have been created since. Clients may not take it for deleted.
#[test]
fn a_topic_that_the_saved_view_lacks_gets_a_retriable_error() {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use produce_request::{PartitionProduceData, TopicProduceData};
    let partitions = vec![ListOffsetsPartition { timestamp: -1, current_leader_epoch: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "newer".into(), partitions, ..Default::default() }];
    let offsets = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let produce = |name: &str| {
        let partition_data = vec![PartitionProduceData { index: 0, ..Default::default() }];
        let topic_data = vec![TopicProduceData { name: name.into(), partition_data, ..Default::default() }];
        ProduceRequest { acks: -1, timeout_ms: 1000, topic_data, ..Default::default() }
    };
    let mut world = World::new(saved(false));
    let again = ErrorCode::NotLeaderOrFollower.code();
    assert_eq!(world.answer(7, &offsets).topics[0].partitions[0].error_code, again);
    for name in ["t", "newer"] {
        let answer = world.answer(10, &produce(name));
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.current_leader.leader_id), (again, -1), "{name}");
    }
    world.bench.sessions.on_view(stated(false));
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(world.answer(7, &offsets).topics[0].partitions[0].error_code, unknown);
    assert_eq!(world.answer(10, &produce("newer")).responses[0].partition_responses[0].error_code, unknown);
}
