//! The judgement of described clusters.

use super::*;
use crate::quorum::ControllerVoter;
use base::NodeId;
use base::health::Illness;
use client::{Address, Broker, ClientError, Metadata, PartitionMetadata, TopicMetadata};
use inquiry::{LeaderDefect, NodeReport};

fn broker(id: i32) -> Broker {
    Broker { id, address: Address::advertised("localhost", 9092), rack: None }
}

/// The brokers 1 and 2, and the controllers 1 to 3.
fn healthy() -> Survey {
    let partitions = vec![PartitionMetadata {
        partition: 0,
        leader: Some(1),
        leader_epoch: 0,
        replicas: vec![1, 2],
        in_sync_replicas: vec![1, 2],
        offline_replicas: Vec::new(),
    }];
    let topic = TopicMetadata { name: "t".to_owned(), id: Default::default(), is_internal: false, partitions };
    let topics = [("t".to_owned(), Ok(topic))].into();
    let directory = DescribeLogDirsResult { total_bytes: 1000, usable_bytes: 100, ..Default::default() };
    let voters = [1, 2, 3].map(|id| ControllerVoter { id, lag: 0, in_contact: true }).into();
    Survey {
        metadata: Metadata { cluster_id: None, brokers: vec![broker(1), broker(2)], topics },
        fenced: Vec::new(),
        storage: [1, 2].map(|id| (id, Ok(vec![directory.clone()]))).into(),
        quorum: Ok(ControllerQuorum { leader: 1, epoch: 1, voters, ill_nodes: Vec::new(), in_maintenance: None }),
        default_replication_factor: Some(2),
        is_deletion_paused: false,
        may_read_settings: true,
        portraits: Default::default(),
    }
}

fn partition(survey: &mut Survey) -> &mut PartitionMetadata {
    &mut survey.metadata.topics.values_mut().flatten().next().expect("a topic").partitions[0]
}

fn directory(survey: &mut Survey) -> &mut DescribeLogDirsResult {
    survey.storage.values_mut().flatten().flatten().next().expect("a directory")
}

fn details() -> PartitionDetails {
    PartitionDetails { knows_min_isrs: true, ..Default::default() }
}

fn report(survey: &mut Survey) -> &mut NodeReport {
    &mut survey.portraits.entry(1).or_default().report
}

#[track_caller]
fn expect_finding(is_healthy: bool, text: &str, damage: fn(&mut Survey)) {
    let mut survey = healthy();
    damage(&mut survey);
    let health = Health::of(&survey, &details());
    assert_eq!(health.healthy, is_healthy);
    let findings = [health.problems, health.warnings].concat();
    assert!(matches!(&findings[..], [only] if only.contains(text)), "{findings:?}");
}

#[test]
fn each_fault_gives_one_finding() {
    fn failure<T>(kind: ErrorKind) -> Result<T> {
        Err(ClientError::new(kind, "reason"))
    }
    fn silence(survey: &mut Survey, index: usize) {
        survey.quorum.as_mut().expect("a quorum").voters[index].in_contact = false;
    }
    expect_finding(false, "node 4 is down", |survey| survey.fenced.push(broker(4)));
    expect_finding(false, "node 4 is ill (hung_core)", |survey| {
        let case = IllNode { node: NodeId(4), illness: Illness::HungCore, is_recovering: false };
        survey.fenced.push(broker(4));
        survey.quorum.as_mut().expect("a quorum").ill_nodes.push(case);
    });
    expect_finding(false, "needs 3 brokers", |survey| {
        survey.default_replication_factor = Some(3);
        survey.metadata.topics.clear();
    });
    expect_finding(false, "node 3 is down", |survey| silence(survey, 2));
    expect_finding(false, "controller 2 does not follow", |survey| silence(survey, 1));
    expect_finding(false, "2 is unreachable", |survey| survey.storage.extend([(2, failure(ErrorKind::Tls))]));
    expect_finding(false, "no active controller", |survey| survey.quorum = failure(ErrorKind::NoResponse));
    expect_finding(false, "without a leader: t/0", |survey| partition(survey).leader = None);
    expect_finding(false, "out of sync: t/0", |survey| partition(survey).in_sync_replicas.truncate(1));
    expect_finding(false, "is offline", |survey| directory(survey).error_code = 56);
    expect_finding(false, "is full", |survey| directory(survey).usable_bytes = 9);
    expect_finding(true, "node 2 that are under repair", |survey| partition(survey).offline_replicas.push(2));
    expect_finding(true, "needs 3 brokers", |survey| survey.default_replication_factor = Some(3));
    expect_finding(true, "replicate t --replicas 2", |survey| {
        partition(survey).replicas.truncate(1);
        partition(survey).in_sync_replicas.truncate(1);
        survey.metadata.topics.values_mut().flatten().for_each(|topic| topic.is_internal = true);
    });
    expect_finding(true, "node 2 is in maintenance", |survey| {
        survey.quorum.as_mut().expect("a quorum").in_maintenance = Some(vec![2]);
    });
    expect_finding(true, "less than 10% free", |survey| directory(survey).usable_bytes = 99);
    expect_finding(true, "not checked", |survey| survey.quorum = failure(ErrorKind::Denied));
}

#[test]
fn what_only_a_node_knows_gives_one_finding() {
    fn defect(survey: &mut Survey, topic: base::Uuid, is_suspect: bool) {
        report(survey).defects.push(LeaderDefect { topic_id: topic.to_string(), partition: 0, is_suspect });
    }
    expect_finding(false, "damaged records on their leader, node 1: t/0;", |it| defect(it, Default::default(), false));
    expect_finding(false, "may have lost records: t/0;", |it| defect(it, Default::default(), true));
    expect_finding(false, "1 of topics that you may not", |it| defect(it, base::Uuid::from_bytes([7; 16]), false));
    expect_finding(false, "is full, and refuses records; add space", |it| report(it).full_drives.push(String::new()));
    expect_finding(false, "/a of node 1 does not complete", |it| report(it).hung_drives.push("/a".to_owned()));
    expect_finding(false, "node 1 is ill: no link", |it| report(it).symptom = Some("no link".to_owned()));
    expect_finding(false, "file system with /d of node 1", |it| report(it).full_directory = Some("/d".to_owned()));
    expect_finding(true, "segments stay local", |it| report(it).store_failure = Some("full".to_owned()));
    expect_finding(false, "consumers cannot read remote segments", |it| {
        report(it).store_failure = Some("gone".to_owned());
        report(it).has_unreadable_segments = true;
    });
}

#[test]
fn balancing_is_advised_only_if_another_drive_has_room() {
    fn add_drive(survey: &mut Survey, usable_bytes: i64) {
        directory(survey).usable_bytes = 0;
        let drive = DescribeLogDirsResult { total_bytes: 1000, usable_bytes, ..Default::default() };
        survey.storage.values_mut().flatten().next().expect("a broker").push(drive);
    }
    expect_finding(false, "free; run `pollux cluster balance --execute`", |survey| add_drive(survey, 500));
    expect_finding(false, "free; add space", |survey| add_drive(survey, 150));
}

#[test]
fn a_topic_below_its_minimum_is_named_before_the_internal_ones() {
    let mut survey = healthy();
    partition(&mut survey).in_sync_replicas.truncate(1);
    let lagging = partition(&mut survey).clone();
    let partitions = (0..50).map(|partition| PartitionMetadata { partition, ..lagging.clone() }).collect();
    let offsets = TopicMetadata { name: "__o".to_owned(), id: Default::default(), is_internal: true, partitions };
    survey.metadata.topics.insert("__o".to_owned(), Ok(offsets));
    let with_minimum = |min_isr: usize| {
        let min_isrs = [("t".to_owned(), min_isr), ("__o".to_owned(), 1)].into();
        Health::of(&survey, &PartitionDetails { min_isrs, ..details() })
    };
    assert_eq!(with_minimum(1).problems, ["partitions with a replica out of sync: t/0, 50 of __o"]);
    assert_eq!([1, 2, 9].map(|it| with_minimum(it).under_min_isr_partitions), [Some(0), Some(1), Some(1)]);
    assert!(with_minimum(2).problems[0].contains("than min.insync.replicas: t/0; they refuse acks=all"));
    let unknown = Health::of(&survey, &PartitionDetails::default());
    assert!(unknown.under_min_isr_partitions.is_none() && unknown.warnings[0].contains("was not checked"));
}
