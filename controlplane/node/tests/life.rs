//! The life cycle of the broker: registration, restarts of either process, refused data planes, and the clean stop.

use crate::common;

use base::{NodeId, Uuid};
use bytes::Bytes;
use common::disk::MemoryDisk;
use common::plane::Plane;
use common::{World, count_downs, options};
use link::{DataplaneHello, ToControlPlane, ToDataplane};
use pollux_node::{BrokerPhase, ControlPlaneEvent, ExitReason};
use std::time::Duration;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::{CreateTopicsRequest, UnregisterBrokerRequest};

fn create(world: &mut World, name: &str, partitions: i32) {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: partitions, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let response = world.ask(7, &request);
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

#[test]
fn a_new_node_registers_and_serves() {
    let mut world = World::new();
    assert!(world.status().active_controller, "{:?}", world.status());
    assert_eq!(world.status().broker, BrokerPhase::Waiting);
    world.connect(Plane::new(1));
    world.settle();
    let status = world.status();
    assert!(status.ready && status.link_up, "{status:?}");
    assert_eq!((status.active_brokers, status.fenced_brokers), (1, 0));
    assert_eq!(status.metadata_version, Some(33));
    let plane = world.plane();
    let incarnation = plane.incarnation.expect("the data plane got hello");
    let broker = &plane.brokers[0];
    assert_eq!((broker.id, broker.incarnation, broker.fenced), (NodeId(1), incarnation, false));
    assert_eq!(broker.listeners, [("PLAINTEXT".to_owned(), "localhost".to_owned(), 9092, 0)]);
    assert_eq!(plane.producer_ids, [(0, 1000), (1000, 1000)]);
    assert!(matches!(plane.heard[0], ToDataplane::Hello(_)));
    assert!(world.disk.run_file.is_some());
}

#[test]
fn heartbeats_keep_the_session_and_write_nothing() {
    let mut world = World::served();
    let end = world.status().log_end;
    world.pass(Duration::from_secs(60));
    assert_eq!(world.status().log_end, end, "an idle node writes nothing to its log");
    assert!(world.status().ready);
    assert!(count_downs(&world.plane().heard)["ping"] >= 25);
}

#[test]
fn a_restart_of_the_control_plane_does_not_fence_the_broker() {
    let mut world = World::served();
    create(&mut world, "t", 3);
    let (epoch, incarnation) = (world.plane().epoch("t", 0), world.plane().incarnation);
    let end = world.status().log_end;
    let mut world = world.restart_node();
    assert!(world.status().ready, "{:?}", world.status());
    assert_eq!(world.plane().epoch("t", 0), epoch);
    assert_eq!(world.plane().incarnation, incarnation);
    // One record says that this node leads the quorum again.
    assert_eq!(world.status().log_end, end + 1);
    assert_eq!(world.plane().producer_ids.len(), 2, "it still has both blocks of producer ids");
}

#[test]
fn a_restart_of_the_data_plane_gives_each_partition_a_new_epoch() {
    let mut world = World::served();
    create(&mut world, "t", 3);
    let (epoch, incarnation) = (world.plane().epoch("t", 2), world.plane().incarnation);
    let plane = world.disconnect();
    world.settle();
    world.connect(plane.restarted(2));
    world.settle();
    assert!(world.status().ready);
    for index in 0..3 {
        assert!(world.plane().epoch("t", index) > epoch);
        assert_eq!(world.plane().assignment("t", index).leader, Some(NodeId(1)));
        assert_eq!(world.plane().assignment("t", index).isr, [NodeId(1)]);
    }
    assert_ne!(world.plane().incarnation, incarnation, "each run has its own registration");
    assert_eq!(world.status().unclean_elections, 0);
    assert_eq!(world.plane().producer_ids.len(), 2);
    // When both processes restart, the data plane is a new run as well.
    let epoch = world.plane().epoch("t", 0);
    let plane = world.plane.take().unwrap();
    let mut world = world.restart_node();
    world.connect(plane.restarted(3));
    world.settle();
    assert!(world.plane().epoch("t", 0) > epoch);
}

#[test]
fn a_data_plane_that_may_have_lost_records_registers_as_unclean() {
    let mut world = World::served();
    create(&mut world, "t", 1);
    let (epoch, incarnation) = (world.plane().epoch("t", 0), world.plane().incarnation);
    let mut plane = world.disconnect().restarted(2);
    plane.hello.damaged = true;
    world.connect(plane);
    world.settle();
    // The only replica of a partition becomes the leader again after a loss (KIP-966), and is marked as recovering.
    world.pass(Duration::from_secs(1));
    assert!(world.status().ready, "{:?}", world.status());
    assert_ne!(world.plane().incarnation, incarnation);
    assert!(world.plane().epoch("t", 0) > epoch);
    assert_eq!(world.plane().assignment("t", 0).leader, Some(NodeId(1)));
    assert!(world.plane().assignment("t", 0).recovering, "{:?}", world.plane().assignment("t", 0));
    assert_eq!(world.status().unclean_elections, 1);
    let under_cache = |boot: &str, clean: bool| {
        let mut world = World::new();
        let mut plane = Plane::new(1);
        plane.hello.durability_cache = true;
        world.connect(plane);
        world.settle();
        create(&mut world, "t", 1);
        let mut plane = world.disconnect().restarted(2);
        plane.hello.boot_id = boot.to_owned();
        plane.hello.clean_stop = clean;
        world.connect(plane);
        world.settle();
        assert!(world.status().ready);
        world.status().unclean_elections > 0
    };
    assert!(!under_cache("boot", false), "the host has not restarted, so the page cache has all records");
    assert!(under_cache("another", false));
    assert!(!under_cache("another", true));
}

#[test]
fn the_broker_is_fenced_when_its_data_plane_is_gone_for_a_session() {
    let mut world = World::served();
    create(&mut world, "t", 1);
    let epoch = world.plane().epoch("t", 0);
    let plane = world.disconnect();
    world.pass(Duration::from_secs(8));
    assert_eq!(world.status().fenced_brokers, 0);
    world.pass(Duration::from_secs(4));
    assert_eq!((world.status().fenced_brokers, world.status().offline_partitions), (1, 1));
    world.connect(plane.reconnected());
    world.settle();
    assert!(world.status().ready);
    assert_eq!((world.status().fenced_brokers, world.status().offline_partitions), (0, 0));
    assert!(world.plane().epoch("t", 0) > epoch);
}

#[test]
fn a_stopped_node_leads_no_partition_and_a_started_one_does() {
    let mut world = World::served();
    create(&mut world, "t", 2);
    let incarnation = world.plane().incarnation;
    world.event(ControlPlaneEvent::Stop);
    world.settle();
    world.pass(Duration::from_secs(1));
    assert!(world.plane().stop_asked);
    assert_eq!(world.end, Some(ExitReason::Stopped));
    assert_eq!(world.plane().assignment("t", 0).leader, None);
    let plane = world.plane.take().unwrap();
    let mut world = world.restart_node();
    world.connect(plane.restarted(2));
    world.settle();
    assert!(world.status().ready, "{:?}", world.status());
    assert_ne!(
        world.plane().incarnation,
        incarnation,
        "after a clean stop, the broker registers under a new incarnation id"
    );
    assert_eq!(world.plane().assignment("t", 0).leader, Some(NodeId(1)));
    assert_eq!(world.plane().assignment("t", 1).isr, [NodeId(1)]);
    assert!(!world.plane().assignment("t", 0).recovering, "nothing was lost");
    assert_eq!(world.status().unclean_elections, 0);
}

#[test]
fn a_stop_without_a_dataplane_ends_too() {
    let mut world = World::new();
    world.event(ControlPlaneEvent::Stop);
    world.settle();
    assert_eq!(world.end, Some(ExitReason::Stopped));
}

#[test]
fn a_dataplane_of_another_cluster_or_version_is_refused() {
    let mut cases = [Plane::new(1), Plane::new(1), Plane::new(1), Plane::new(1)];
    cases[0].hello.cluster_id = "another".into();
    cases[1].hello.node_id = NodeId(9);
    cases[2].hello.protocol_version += 1;
    cases[3].hello.assignments_offset = Some(1_000_000);
    let other_version = format!("version {} of the link", link::PROTOCOL_VERSION + 1);
    let texts = ["superblock says cluster another", "superblock says node 9", &other_version, "put back"];
    for (plane, text) in cases.into_iter().zip(texts) {
        let mut world = World::new();
        world.connect(plane);
        world.settle();
        let why = world.refused.clone().expect("an error");
        assert!(why.contains(text), "{why}");
        assert_eq!(world.status().active_brokers + world.status().fenced_brokers, 0, "nothing was registered");
        // The node serves the right data plane afterwards.
        world.connect(Plane::new(1));
        world.settle();
        assert!(world.status().ready);
    }
}

/// A stopped node whose metadata was replaced by an old copy.
struct Restored {
    world: World,
    newest: MemoryDisk,
    hello: DataplaneHello,
}

impl Restored {
    fn new() -> Restored {
        let mut world = World::served();
        create(&mut world, "early", 50);
        let old_copy = world.disk.clone();
        // The newest log and the old copy both go on with the same epoch at the same offset.
        world = world.restart_node();
        create(&mut world, "late", 1);
        let hello = world.disconnect().restarted(2).hello;
        world.pass(Duration::from_millis(1));
        let newest = std::mem::replace(&mut world.disk, old_copy);
        Restored { world, newest, hello }
    }

    /// Starts the control plane alone. It fences the broker, which takes a record for each partition.
    fn start_alone(mut self) -> Restored {
        self.world = self.world.restart_node();
        self.world.pass(Duration::from_secs(30));
        self
    }

    fn is_served(&mut self) -> bool {
        let mut plane = Plane::new(2);
        plane.hello = self.hello.clone();
        self.world.connect(plane);
        self.world.settle();
        assert!(self.world.refused.as_ref().is_none_or(|why| why.contains("put back")));
        self.world.status().ready
    }
}

#[test]
fn metadata_that_lacks_its_newest_records_is_refused_however_far_its_log_grows() {
    for has_valid_run_file in [true, false] {
        let mut node = Restored::new();
        if !has_valid_run_file {
            node.world.disk.run_file = Some(Bytes::new());
        }
        for start in 0..10 {
            node = node.start_alone();
            // The first starts end before a data plane connects.
            assert!(start < 3 || !node.is_served(), "start {start}, valid run file: {has_valid_run_file}");
        }
        assert!(Some(node.world.status().published_offset) > node.hello.view_offset, "the old log has grown enough");
    }
}

#[test]
fn the_newest_metadata_is_served_after_an_old_copy_was_refused() {
    for restores_run_file in [true, false] {
        let mut node = Restored::new().start_alone();
        assert!(!node.is_served());
        node.world.disk.files = node.newest.files.clone();
        if restores_run_file {
            node.world.disk.run_file = node.newest.run_file.clone();
        }
        assert!(node.start_alone().is_served(), "with the run file: {restores_run_file}");
    }
}

#[test]
fn a_namespace_that_is_as_old_as_the_metadata_is_served_from_then_on() {
    let mut node = Restored::new().start_alone();
    assert!(!node.is_served());
    node.hello.view_offset = Some(1);
    assert!(node.is_served());
    assert!(node.world.restart_node().status().ready);
}

#[test]
fn changed_listeners_are_registered_again() {
    let mut world = World::served();
    let mut plane = world.disconnect().restarted(2);
    plane.hello.listeners[0].advertised_port = 9999;
    world.connect(plane);
    world.settle();
    assert!(world.status().ready);
    assert_eq!(world.plane().brokers[0].listeners[0].2, 9999);
}

#[test]
fn an_unregistered_broker_registers_again() {
    let mut world = World::served();
    create(&mut world, "t", 1);
    let request = UnregisterBrokerRequest { broker_id: 1, ..Default::default() };
    assert_eq!(world.ask(0, &request).error_code, 0);
    assert!(world.plane().brokers.is_empty());
    world.pass(Duration::from_secs(10));
    assert!(world.status().ready, "{:?}", world.status());
    assert_eq!(world.plane().brokers.len(), 1);
}

#[test]
fn partitions_in_a_failed_directory_have_no_leader() {
    let mut world = World::served();
    create(&mut world, "t", 1);
    world.event(ControlPlaneEvent::Message(ToControlPlane::DirectoryFailed {
        directory: Uuid(0x7000),
        reason: "a write failed".into(),
    }));
    world.settle();
    assert_eq!(world.plane().assignment("t", 0).leader, None);
}

#[test]
fn a_disk_that_fails_ends_the_node() {
    let mut world = World::served();
    world.disk.fails = true;
    let topic = CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let id = world.forward(7, &request);
    world.settle();
    assert!(matches!(&world.end, Some(ExitReason::Fault(why)) if why.contains("no space")), "{:?}", world.end);
    assert!(
        !world.plane().answers.contains_key(&id),
        "the request is not answered, because its records are not on the disk"
    );
}

#[test]
fn nothing_is_published_before_the_metadata_log_is_read() {
    let mut world = World::served();
    let plane = world.plane.take().unwrap().reconnected();
    // A start takes 32 MiB of the log into memory, and reads the rest later.
    let record = wire::messages::ConfigRecord {
        resource_type: 16,
        resource_name: "clients".into(),
        name: "metrics".into(),
        value: Some("x".repeat(32_000).into()),
        ..Default::default()
    };
    let record = image::MetadataRecord::v0(record).encode();
    (0..40).for_each(|_| world.disk.append_to_log(&vec![record.clone(); 32]));
    let mut world = world.restart_node_stalled();
    world.connect(plane);
    world.disk_stalls = false;
    let mut steps_behind = 0;
    while world.step() {
        let status = world.status();
        let is_behind = status.published_offset + 1 < status.high_watermark;
        assert!(!is_behind || status.published_offset == -1, "{status:?}");
        steps_behind += u32::from(is_behind);
    }
    assert!(steps_behind > 1, "the log takes several reads");
    assert!(world.status().ready);
}

#[test]
fn a_directory_of_several_voters_is_refused_without_a_controller_listener() {
    let voter = |id: i32| quorum::Voter {
        key: quorum::ReplicaKey { id: NodeId(id), directory: Some(Uuid(0x5000 + id as u128 - 1)) },
        endpoints: vec![quorum::VoterEndpoint { listener: "C".into(), host: "localhost".into(), port: 9093 }],
        versions: quorum::KRaftVersionRange::OURS,
    };
    let options = quorum::QuorumFormatOptions {
        cluster_id: common::CLUSTER.to_owned(),
        node_id: NodeId(1),
        directory_id: Uuid(0x5000),
        voters: quorum::VoterSet::new([voter(1), voter(2)]),
        bootstrap: Vec::new(),
    };
    let mut disk = common::disk::MemoryDisk::default();
    disk.files.apply(&quorum::format_directory(&options, base::Now::default()));
    let refused = World::start(common::options(&[]), disk, base::Now::default()).err().expect("an error");
    assert!(refused.to_string().contains("this node is one of the voters 1, 2"), "{refused}");
}

#[test]
fn snapshots_carry_everything_over_a_restart() {
    let small = options(&["metadata.log.max.record.bytes.between.snapshots=5000"]);
    let mut world = World::start(small, common::formatted(), base::Now::default()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    for number in 0..40 {
        create(&mut world, &format!("topic-{number}"), 5);
    }
    assert!(world.status().latest_snapshot.is_some_and(|at| at > 0), "{:?}", world.status());
    let epoch = world.plane().epoch("topic-0", 0);
    let mut world = world.restart_node();
    assert!(world.status().ready);
    assert_eq!((world.status().topics, world.status().partitions), (40, 200));
    assert_eq!(world.plane().assignments.len(), 200);
    assert_eq!(world.plane().epoch("topic-0", 0), epoch);
}
