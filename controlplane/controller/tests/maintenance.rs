//! The leaderships of a broker in maintenance.

use crate::common::bench::Bench;
use crate::common::now;
use base::NodeId;
use base::health::{IllNode, Illness};
use image::resource_type::BROKER;
use pollux_controller::SWEEP_MAX;
use wire::messages::{AlterPartitionRequest, ElectLeadersRequest, UnregisterBrokerRequest, alter_partition_request};

const PARTITIONS: usize = 600;

/// Each of three brokers leads a third of `wide`, and the one replica of a partition of `lone`.
fn cluster() -> Bench {
    let mut bench = Bench::with_brokers(3);
    assert_eq!(bench.create("wide", PARTITIONS as i32, 3, &[]).0, 0);
    assert_eq!(bench.create("lone", 3, 1, &[]).0, 0);
    assert_eq!(led(&bench, "wide"), [200; 3]);
    bench
}

fn mark(bench: &mut Bench, node: i32, is_set: bool) {
    let name = settings::maintenance_mark(NodeId(node));
    assert_eq!(bench.configure(BROKER, "", &name, is_set.then_some("true")).0, 0);
}

/// How many partitions of the topic each broker leads.
fn led(bench: &Bench, topic: &str) -> [usize; 3] {
    let partitions = &bench.controller.image().topics.named(topic).unwrap().partitions;
    [1, 2, 3].map(|node| partitions.values().filter(|partition| partition.leader == Some(NodeId(node))).count())
}

fn elect_preferred(bench: &mut Bench) {
    bench.ask(ElectLeadersRequest { topic_partitions: None, ..Default::default() });
}

/// The leader reports that all running brokers are in sync with `wide`.
fn report_in_sync(bench: &mut Bench, leader: i32) {
    let image = bench.controller.image().clone();
    let topic = image.topics.named("wide").unwrap();
    let members = (1..=3).filter(|id| image.cluster.is_active(NodeId(*id)));
    let members = members.map(|broker_id| alter_partition_request::BrokerState { broker_id, ..Default::default() });
    let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(NodeId(leader)));
    let partitions = led.map(|(index, partition)| alter_partition_request::PartitionData {
        partition_index: index.0,
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        new_isr_with_epochs: members.clone().collect(),
        ..Default::default()
    });
    let topic = alter_partition_request::TopicData {
        topic_id: topic.id.0,
        partitions: partitions.collect(),
        ..Default::default()
    };
    let broker_epoch = image.cluster.broker(NodeId(leader)).unwrap().epoch.0;
    bench.ask(AlterPartitionRequest { broker_id: leader, broker_epoch, topics: vec![topic], ..Default::default() });
}

#[test]
fn a_broker_gives_up_what_another_can_lead_and_stays_in_sync() {
    let mut bench = cluster();
    mark(&mut bench, 1, true);
    assert!((1..=SWEEP_MAX).contains(&bench.poll(1_000)), "the events are short");
    assert_eq!((led(&bench, "wide")[0], led(&bench, "lone")), (0, [1; 3]));
    let wide = bench.controller.image().topics.named("wide").unwrap();
    assert!(wide.partitions.values().all(|partition| partition.isr.len() == 3));
    assert_eq!(bench.poll(4_000), 0, "a further pass changes nothing");

    elect_preferred(&mut bench);
    assert_eq!(bench.create("new", 6, 2, &[]).0, 0);
    assert_eq!((led(&bench, "wide")[0], led(&bench, "new")[0]), (0, 0));
    mark(&mut bench, 1, false);
    elect_preferred(&mut bench);
    assert_eq!((led(&bench, "wide"), led(&bench, "new")), ([200; 3], [2; 3]));
}

#[test]
fn a_broker_leads_while_no_other_can() {
    let mut bench = cluster();
    mark(&mut bench, 1, true);
    bench.poll(1_000);
    bench.heartbeat(2, true);
    assert_eq!(led(&bench, "wide"), [0, 0, PARTITIONS]);
    bench.heartbeat(3, true);
    assert_eq!(led(&bench, "wide"), [PARTITIONS, 0, 0]);
    bench.heartbeat(2, false);
    bench.poll(4_000);
    assert_eq!(led(&bench, "wide"), [PARTITIONS, 0, 0], "a replica that is not in sync must not lead");
    report_in_sync(&mut bench, 1);
    assert_eq!(led(&bench, "wide"), [0, PARTITIONS, 0]);
}

#[test]
fn an_ill_broker_is_a_worse_leader() {
    let mut bench = cluster();
    bench.controller.set_ill_nodes(&[IllNode { node: NodeId(3), illness: Illness::SlowDrive, is_recovering: false }]);
    mark(&mut bench, 1, true);
    mark(&mut bench, 2, true);
    bench.poll(1_000);
    assert_eq!(led(&bench, "wide")[2], 0);
    mark(&mut bench, 2, false);
    bench.poll(1_000);
    assert_eq!(led(&bench, "wide"), [0, PARTITIONS, 0]);
}

#[test]
fn the_next_controller_goes_on() {
    let mut bench = cluster();
    mark(&mut bench, 1, true);
    bench.controller.renounce();
    let log_end = bench.controller.next_offset();
    assert!(bench.controller.claim(log_end, now(1_000)).unwrap().is_empty());
    bench.poll(1_000);
    assert_eq!(led(&bench, "wide")[0], 0);
}

fn marked(bench: &Bench) -> Vec<i32> {
    bench.controller.state().nodes_in_maintenance().iter().map(|node| node.0).collect()
}

#[test]
fn only_the_value_true_starts_a_maintenance() {
    let mut bench = cluster();
    for (value, is_taken, expected) in
        [("false", true, &[][..]), ("no", false, &[]), ("TRUE", true, &[1]), ("False", true, &[])]
    {
        assert_eq!(bench.configure(BROKER, "", "maintenance.node.1", Some(value)).0 == 0, is_taken, "{value}");
        assert_eq!(marked(&bench), expected, "{value}");
    }
}

#[test]
fn the_marks_of_a_broker_go_with_its_registration() {
    let mut bench = cluster();
    mark(&mut bench, 1, true);
    mark(&mut bench, 2, true);
    let reordered = settings::reordering_mark(NodeId(2));
    assert_eq!(bench.configure(BROKER, "", &reordered, Some("true")).0, 0);
    bench.ask(UnregisterBrokerRequest { broker_id: 2, ..Default::default() });
    assert_eq!(marked(&bench), [1]);
    assert!(!bench.controller.image().overrides(&image::Resource::broker_default()).unwrap().contains_key(&reordered));
}
