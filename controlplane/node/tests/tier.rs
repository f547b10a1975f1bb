//! Tiered storage in the whole control plane. The topic "logs" has one rolled segment.

use crate::common::cluster::{Cluster, STATIC_VOTERS, member_options};
use crate::common::disk::MemoryDisk;
use crate::common::peer::respond;
use crate::common::plane::Plane;
use crate::common::{World, formatted, options};
use crate::custody::lost_majority::{founder_disk, in_new_cluster};
use crate::dead_letters::change;
use crate::log::logged;
use crate::security::topic;
use base::{LeaderEpoch, Now, Offset, TopicId, Uuid};
use batch::BatchBuilder;
use bytes::Bytes;
use image::resource_type::{BROKER, TOPIC};
use link::{EpochOffset, LocalSegment, LogSurvey};
use pollux_node::{ControlPlaneEvent, ExitReason, NetworkWork, PeerKind, TierEvent};
use std::time::Duration;
use tier_link::{ControlToTier, RemoteSegment, TIER_TOPIC, TierToControl};
use tier_manager::TierRecord;
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopicConfig};
use wire::messages::*;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

const TIERING: [&str; 2] = ["remote.log.storage.system.enable=true", "tier.store=/unused"];
const ONE_PARTITION: &str = "rlmm.config.remote.log.metadata.topic.num.partitions=1";
const SECOND: Duration = Duration::from_secs(1);

fn logs_on(broker: i32) -> CreateTopicsRequest {
    let mut request = topic("logs", -1);
    let logs = &mut request.topics[0];
    logs.replication_factor = -1;
    logs.assignments = vec![CreatableReplicaAssignment { broker_ids: vec![broker], ..Default::default() }];
    let name = "remote.storage.enable".into();
    logs.configs = vec![CreatableTopicConfig { name, value: Some("true".into()), ..Default::default() }];
    request
}

fn deletion_of(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 1000, ..Default::default() }
}

fn connect_process(world: &mut World) {
    let end = Offset(10);
    let rolled =
        LocalSegment { base: Offset(0), end, bytes: 99, largest_timestamp: 0, modified: 0, may_have_aborts: false };
    world.plane().survey = Some(LogSurvey {
        log_start: Offset(0),
        local_start: Offset(0),
        tiered_end: None,
        last_stable_offset: end,
        end,
        epochs: vec![EpochOffset { epoch: LeaderEpoch(0), offset: Offset(0) }],
        local_bytes: 99,
        untiered_bytes: 99,
        untiered_base: Offset(0),
        rolled: vec![rolled],
        rolled_count: 1,
        rolled_bytes: 99,
        is_space_short: false,
    });
    world.event(ControlPlaneEvent::Tier(TierEvent::Connected));
}

fn tiering_node(more: &[&str]) -> World {
    let mut world = World::start(options(&[&TIERING, more].concat()), formatted(), Now::default()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    assert_eq!(world.ask(7, &logs_on(1)).topics[0].error_code, 0);
    world
}

/// Lets all tasks succeed, and returns their segments.
fn finish_tasks(world: &mut World) -> Vec<(&'static str, RemoteSegment)> {
    let mut done = Vec::new();
    for message in std::mem::take(&mut world.tier) {
        let (task, work) = match message {
            ControlToTier::Copy { task, order } => (task, ("copy", order.segment)),
            ControlToTier::Delete { task, segment } => (task, ("delete", *segment)),
            _ => continue,
        };
        done.push(work);
        world.event(ControlPlaneEvent::Tier(TierEvent::Message(TierToControl::Done { task, result: Ok(()) })));
    }
    world.settle();
    done
}

fn copy_segment(world: &mut World) -> RemoteSegment {
    connect_process(world);
    world.pass(SECOND);
    let [("copy", segment)] = &finish_tasks(world)[..] else { panic!("not one copy") };
    assert_eq!(tiered_end(world), Some(Offset(10)));
    segment.clone()
}

fn tiered_end(world: &mut World) -> Option<Offset> {
    world.plane().survey.as_ref().unwrap().tiered_end
}

#[test]
fn a_lone_node_creates_the_topic_and_knows_its_copies_after_a_restart() {
    let mut world = tiering_node(&[]);
    let config = &world.plane().assignment(TIER_TOPIC, 49).config;
    let config: Vec<String> = config.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let expected = "cleanup.policy=delete min.insync.replicas=1 remote.storage.enable=false retention.bytes=-1 \
         retention.ms=-1 unclean.leader.election.enable=false";
    assert_eq!(config.join(" "), expected);
    let segment = copy_segment(&mut world);
    let mut world = world.restart_node();
    connect_process(&mut world);
    world.pass(SECOND);
    let [
        ControlToTier::Hello { .. },
        ControlToTier::Limits(_),
        ControlToTier::Segments(list),
        ControlToTier::AllListed,
    ] = &world.tier[..]
    else {
        panic!("{:?}", world.tier)
    };
    assert_eq!(list.added, std::slice::from_ref(&segment));
    assert_eq!(tiered_end(&mut world), Some(Offset(10)));
    assert_eq!(world.node.tier_status(world.now).unwrap().topics["logs"].remote_bytes, 99);
    world.ask(1, &change(BROKER, "1", "remote.log.reader.threads", "12"));
    assert!(matches!(world.tier.last(), Some(ControlToTier::Limits(limits)) if limits.downloads == 12));
    world.ask(5, &deletion_of("logs"));
    assert_eq!(finish_tasks(&mut world), [("delete", segment)]);
}

#[test]
fn a_lost_link_ends_the_open_appends_and_reads() {
    let mut world = tiering_node(&[]);
    world.plane().appends_stall = true;
    world.plane().reads_stall = true;
    connect_process(&mut world);
    world.pass(SECOND);
    let mut plane = world.disconnect().restarted(2);
    world.pass(SECOND);
    plane.appends_stall = false;
    plane.reads_stall = false;
    world.connect(plane);
    copy_segment(&mut world);
}

#[test]
fn a_broker_without_tiering_serves_only_when_its_topics_have_switched_it_off() {
    for is_switched_off in [false, true] {
        let mut world = tiering_node(&[ONE_PARTITION]);
        let segment = copy_segment(&mut world);
        if is_switched_off {
            world.ask(1, &change(TOPIC, "logs", "remote.log.delete.on.disable", "true"));
            world.ask(1, &change(TOPIC, "logs", "remote.storage.enable", "false"));
            world.pass(SECOND);
            assert_eq!(finish_tasks(&mut world), [("delete", segment)]);
        }
        let plane = world.disconnect().restarted(2);
        let mut world = World::start(options(&[]), world.disk, world.now).unwrap();
        world.connect(plane);
        world.settle();
        let is_refused = matches!(&world.end, Some(ExitReason::Refused(why)) if why.contains("the topic logs has"));
        assert_eq!(is_refused, !is_switched_off);
        assert_eq!(world.plane().heard.is_empty(), is_refused);
        assert_eq!(world.node.tier_status(world.now), None);
    }
}

#[test]
fn the_metadata_topic_keeps_its_number_of_partitions() {
    let mut world = tiering_node(&[ONE_PARTITION]);
    let name = TIER_TOPIC.into();
    let more =
        create_partitions_request::CreatePartitionsTopic { name, count: 7, assignments: None, ..Default::default() };
    copy_segment(&mut world);
    let response =
        world.ask(3, &CreatePartitionsRequest { topics: vec![more], timeout_ms: 1000, ..Default::default() });
    assert_eq!(response.results[0].error_code, ErrorCode::InvalidPartitions.code());
    let plane = world.disconnect().restarted(2);
    let mut world = World::start(options(&TIERING), world.disk, world.now).unwrap();
    world.connect(plane);
    let lines = logged(|| world.pass(SECOND));
    assert!(lines.iter().any(|line| line.contains("num.partitions")), "{lines:?}");
    assert_eq!(world.node.tier_status(world.now).unwrap().loading_partitions, 1);
    world.ask(5, &deletion_of(TIER_TOPIC));
    copy_segment(&mut world);
}

/// Also returns the leader of the metadata topic.
fn tiering_cluster() -> (Cluster, i32) {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS, TIERING[0], TIERING[1], ONE_PARTITION]);
    cluster.pass(2 * SECOND);
    let leader = cluster.node(1).plane().assignment(TIER_TOPIC, 0).leader.unwrap().0;
    (cluster, leader)
}

#[test]
fn a_topic_that_the_image_lacks_loses_its_objects_only_when_the_controller_agrees() {
    let mut segment = copy_segment(&mut tiering_node(&[ONE_PARTITION]));
    segment.partition.topic = TopicId(Uuid(404));
    let (mut cluster, leader) = tiering_cluster();
    let world = cluster.node(leader);
    connect_process(world);
    let mut batch = BatchBuilder::new();
    batch.append(world.now.wall, None, Some(&TierRecord::Segment(segment.clone()).encode()), &[]);
    let home = world.plane().assignment(TIER_TOPIC, 0).partition;
    let log = world.plane().logs.entry(home).or_default();
    log.batches.push((Offset(0), batch.build().into()));
    log.end = Offset(1);
    cluster.pass(20 * SECOND);
    let others: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    cluster.cut_off.extend(others);
    cluster.pass(50 * SECOND);
    assert_eq!(finish_tasks(cluster.node(leader)), []);
    cluster.cut_off.clear();
    cluster.pass(40 * SECOND);
    assert_eq!(finish_tasks(cluster.node(leader)), [("delete", segment)]);
}

/// Recovers the quorum from an earlier state of the disk of the node that leads the metadata topic.
fn recover(cluster: &mut Cluster, survivor: i32, source: &MemoryDisk) {
    let plane = cluster.kill(survivor).plane.take().unwrap().restarted(2);
    let lost: Vec<i32> = (1..=3).filter(|id| *id != survivor).collect();
    lost.iter().for_each(|id| _ = cluster.kill(*id));
    let options = member_options(survivor, &[STATIC_VOTERS, TIERING[0], TIERING[1], ONE_PARTITION]);
    cluster.start(survivor, options, founder_disk(source, survivor, &lost, true)).connect(in_new_cluster(plane));
    cluster.until_ready();
}

/// Appends a record about the segment to the metadata topic, under the present leader epoch.
fn store_record(world: &mut World, segment: &RemoteSegment) {
    let mut batch = BatchBuilder::new();
    batch.append(world.now.wall, None, Some(&TierRecord::Segment(segment.clone()).encode()), &[]);
    let (home, epoch) = (world.plane().assignment(TIER_TOPIC, 0).partition, world.plane().epoch(TIER_TOPIC, 0));
    let log = world.plane().logs.entry(home).or_default();
    batch.base_offset(log.end).leader_epoch(epoch);
    log.batches.push((log.end, batch.build().into()));
    log.end.0 += 1;
}

#[test]
fn a_recovered_quorum_keeps_the_objects_of_topics_that_it_has_never_known() {
    let mut unknown = copy_segment(&mut tiering_node(&[ONE_PARTITION]));
    let mut deleted = unknown.clone();
    unknown.partition.topic = TopicId(Uuid(404));
    deleted.partition.topic = TopicId(Uuid(405));
    let (mut cluster, leader) = tiering_cluster();
    store_record(cluster.node(leader), &unknown);
    let source = cluster.node(leader).disk.clone();
    let lines = logged(|| {
        recover(&mut cluster, leader, &source);
        connect_process(cluster.node(leader));
        store_record(cluster.node(leader), &deleted);
        cluster.pass(60 * SECOND);
    });
    assert_eq!(finish_tasks(cluster.node(leader)), [("delete", deleted)]);
    assert!(lines.iter().any(|line| line.contains("tier restore")), "{lines:?}");
}

#[test]
fn a_recovered_quorum_keeps_the_objects_of_a_topic_that_became_tiered_later_until_it_is_deleted() {
    let mut segment = copy_segment(&mut tiering_node(&[ONE_PARTITION]));
    let (mut cluster, leader) = tiering_cluster();
    let mut untiered = logs_on(leader);
    untiered.topics[0].configs.clear();
    assert_eq!(cluster.ask(leader, 7, &untiered).topics[0].error_code, 0);
    cluster.pass(SECOND);
    segment.partition = cluster.node(leader).plane().assignment("logs", 0).partition;
    store_record(cluster.node(leader), &segment);
    let source = cluster.node(leader).disk.clone();
    recover(&mut cluster, leader, &source);
    connect_process(cluster.node(leader));
    // Without tiering, the data plane gives up the offsets that only the store has.
    let survey = cluster.node(leader).plane().survey.as_mut().unwrap();
    (survey.log_start, survey.local_start, survey.untiered_base) = (segment.end, segment.end, segment.end);
    survey.rolled.clear();
    cluster.pass(60 * SECOND);
    assert_eq!(finish_tasks(cluster.node(leader)), []);
    cluster.ask(leader, 5, &deletion_of("logs"));
    cluster.pass(SECOND);
    assert_eq!(finish_tasks(cluster.node(leader)), [("delete", segment)]);
}

fn listed(error: ErrorCode) -> ResponseKind {
    use list_offsets_response::*;
    let partitions = vec![ListOffsetsPartitionResponse { error_code: error.code(), ..Default::default() }];
    let topics = vec![ListOffsetsTopicResponse { partitions, ..Default::default() }];
    ListOffsetsResponse { topics, ..Default::default() }.into()
}

fn fetched(records: Option<Bytes>) -> ResponseKind {
    use fetch_response::*;
    let partitions = vec![PartitionData { high_watermark: records.is_some().into(), records, ..Default::default() }];
    FetchResponse { responses: vec![FetchableTopicResponse { partitions, ..Default::default() }], ..Default::default() }
        .into()
}

fn produced() -> ResponseKind {
    let topic =
        produce_response::TopicProduceResponse { partition_responses: vec![Default::default()], ..Default::default() };
    ProduceResponse { responses: vec![topic], ..Default::default() }.into()
}

fn versions() -> ResponseKind {
    let version =
        |api: ApiKey| api_versions_response::ApiVersion { api_key: api.code(), max_version: 99, ..Default::default() };
    let api_keys = [ApiKey::Produce, ApiKey::Fetch, ApiKey::ListOffsets].map(version).into();
    ApiVersionsResponse { api_keys, ..Default::default() }.into()
}

#[test]
fn another_leader_of_the_metadata_topic_is_read_only_after_it_has_confirmed_its_high_watermark() {
    let (mut cluster, leader) = tiering_cluster();
    let own = leader % 3 + 1;
    cluster.ask(own, 7, &logs_on(own));
    let world = cluster.node(own);
    connect_process(world);
    let mut sockets = Vec::new();
    // Waits for the next request to a broker, and answers it.
    let mut serve = |world: &mut World, response| {
        for _ in 0..1000 {
            world.settle();
            world.network.retain(|work| {
                if let NetworkWork::Connect { socket, peer: PeerKind::Broker, .. } = work {
                    sockets.push(*socket);
                }
                matches!(work, NetworkWork::Send { socket, .. } if sockets.contains(socket))
            });
            if !world.network.is_empty() {
                return respond(world, response);
            }
            world.pass(Duration::from_millis(10));
        }
        panic!("no request comes");
    };
    serve(world, versions());
    serve(world, listed(ErrorCode::OffsetNotAvailable));
    assert_eq!(serve(world, listed(ErrorCode::None)).api(), ApiKey::ListOffsets);
    assert!(!world.tier.contains(&ControlToTier::AllListed));
    let RequestKind::Fetch(fetch) = serve(world, fetched(None)) else { panic!("no Fetch") };
    assert_eq!(fetch.topics[0].partitions[0].current_leader_epoch, world.plane().epoch(TIER_TOPIC, 0).0);
    serve(world, versions());
    let RequestKind::Produce(produce) = serve(world, produced()) else { panic!("no Produce") };
    assert_eq!(produce.acks, -1);
    assert_eq!(finish_tasks(world), []);
    serve(world, fetched(produce.topic_data[0].partition_data[0].records.clone()));
    assert_eq!(finish_tasks(world)[0].0, "copy");
}
