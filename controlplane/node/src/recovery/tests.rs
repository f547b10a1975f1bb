//! Recovers from made-up metadata, and reads the result as a start would.

use super::plan::{LoweredMinIsr, PartitionFate};
use super::*;
use image::topics::ids;
use image::{MetadataDelta, Resource};
use quorum::MemoryDirectory;
use wire::messages::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, RegisterBrokerRecord, TopicRecord,
};

const TOPIC: TopicId = TopicId(Uuid(500));
const END: SnapshotId = SnapshotId { offset: Offset(900), epoch: LeaderEpoch(4) };

fn request(lost: &[i32]) -> RecoveryRequest {
    let voter = InitialVoter {
        node: NodeId(3),
        directory_id: Uuid(300),
        listener: "CONTROLLER".into(),
        host: "three".into(),
        port: 9093,
    };
    RecoveryRequest {
        cluster_id: Uuid(7000),
        voter,
        lost_brokers: lost.iter().copied().map(NodeId).collect(),
        allows_unclean_elections: false,
        lowers_min_isr: false,
        earlier: None,
        settings: settings::NodeConfig::laptop(&["min.insync.replicas=2".to_owned()]).unwrap().broker,
    }
}

fn partition(replicas: &[i32], isr: &[i32], eligible: &[i32]) -> PartitionRecord {
    PartitionRecord {
        topic_id: TOPIC.0,
        partition_id: 0,
        replicas: replicas.to_vec(),
        isr: isr.to_vec(),
        eligible_leader_replicas: Some(eligible.to_vec()),
        leader: isr.first().copied().unwrap_or(-1),
        leader_epoch: 6,
        partition_epoch: 11,
        ..Default::default()
    }
}

fn read(steps: &[Step]) -> SurvivingLog {
    let mut directory = MemoryDirectory::default();
    directory.apply(steps);
    SurvivingLog::read(&directory).unwrap()
}

/// Brokers 1 to 4, and a topic with this partition.
fn log_with(partition: PartitionRecord) -> SurvivingLog {
    log_with_switches(partition, &[])
}

/// The topic has these settings set to true.
fn log_with_switches(partition: PartitionRecord, switches: &[&str]) -> SurvivingLog {
    let level =
        |name: &str, feature_level| FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() };
    let broker = |broker_id| RegisterBrokerRecord { broker_id, broker_epoch: 5, fenced: false, ..Default::default() };
    let mut records: Vec<MetadataRecordKind> =
        vec![level(MetadataVersion::FEATURE, MetadataVersion::LATEST.0).into(), level(image::FEATURE_ELR, 1).into()];
    records.extend((1..=4).map(|id| broker(id).into()));
    records.push(TopicRecord { name: "t".into(), topic_id: TOPIC.0, ..Default::default() }.into());
    records.push(partition.into());
    for name in switches {
        let name = (*name).into();
        let value = Some("true".into());
        records.push(
            ConfigRecord { resource_type: 2, resource_name: "t".into(), name, value, ..Default::default() }.into(),
        );
    }
    records.push(ProducerIdsRecord { next_producer_id: 3000, ..Default::default() }.into());
    let mut image = MetadataImage::default();
    for record in &records {
        image::replay(&mut image, &mut MetadataDelta::default(), record, 0).unwrap();
    }
    let records: Vec<Bytes> = image::snapshot_records(&image).map(|record| record.encode()).collect();
    let meta = MetaProperties { cluster_id: "old:id".into(), node_id: NodeId(3), directory_id: Uuid(300) };
    read(&quorum::format_with_state(&meta, request(&[]).voter.as_voter(), END, &records, Now::default()).unwrap())
}

fn recover(source: &SurvivingLog, request: &RecoveryRequest) -> (RecoveryPlan, SurvivingLog) {
    let (plan, steps) = recover_quorum(source, None, request, Now::default()).unwrap();
    (plan, read(&steps))
}

fn partition_in(log: &SurvivingLog) -> &PartitionRegistration {
    log.image().topics.partition(PartitionId { topic: TOPIC, index: PartitionIndex(0) }).unwrap()
}

#[test]
fn all_numbers_continue_above_those_of_the_lost_quorum_and_of_an_earlier_recovery() {
    let source = log_with(partition(&[1, 2, 3], &[1, 2, 3], &[]));
    let (_, first) = recover(&source, &request(&[1, 2]));
    let second = read(&recover_quorum(&source, Some(&first), &request(&[1]), Now::default()).unwrap().1);
    for (before, after) in [(&source, &first), (&first, &second)] {
        assert!(after.is_of_sole_voter() && after.cluster_id() == Uuid(7000).to_string());
        assert_eq!(after.highest_epoch().0, before.highest_epoch().0 + EPOCH_GAP);
        assert_eq!(after.image().next_producer_id, before.image().next_producer_id.map(|id| id + PRODUCER_ID_GAP));
        assert_eq!(partition_in(after).leader_epoch.0, partition_in(before).leader_epoch.0 + EPOCH_GAP);
        assert_eq!(partition_in(after).partition_epoch.0, partition_in(before).partition_epoch.0 + EPOCH_GAP);
        let unused = before.end().offset.0 + OFFSET_GAP..after.end().offset.0;
        let brokers = after.image().cluster.brokers.values();
        let epochs: SortedSet<i64> = brokers.filter(|it| it.fenced).map(|it| it.epoch.0).collect();
        assert!(epochs.len() == 4 && epochs.iter().all(|epoch| unused.contains(epoch)), "{epochs:?}");
    }
}

#[test]
fn only_a_complete_replica_may_lead_without_consent() {
    use PartitionFate::*;
    type Case<'a> = (PartitionRecord, bool, &'a [i32], &'a [i32], &'a [PartitionFate]);
    let new_replica = PartitionRecord { adding_replicas: vec![3], ..partition(&[1, 3, 4], &[1], &[]) };
    let last_leader = PartitionRecord { last_known_elr: Some(vec![4]), ..partition(&[1, 3, 4], &[], &[]) };
    let cases: [Case<'_>; 12] = [
        (partition(&[1, 3, 4], &[1, 3, 4], &[]), false, &[3, 4], &[], &[]),
        (partition(&[1, 2, 3], &[1, 2, 3], &[]), false, &[3], &[], &[BelowMinIsr]),
        (partition(&[1, 3, 4], &[3], &[1, 4]), false, &[3], &[4], &[]),
        (partition(&[1, 3, 4], &[1], &[4]), false, &[4], &[], &[]),
        (partition(&[1, 2, 3], &[1], &[2]), false, &[1], &[2], &[Offline]),
        (partition(&[1, 2, 3], &[1], &[2]), true, &[3], &[], &[UncleanElection, BelowMinIsr]),
        (partition(&[1, 2], &[1, 2], &[]), true, &[1, 2], &[], &[NoReplica]),
        (partition(&[1, 4, 3], &[1], &[]), true, &[3], &[], &[UncleanElection]),
        (new_replica, true, &[4], &[], &[UncleanElection]),
        (PartitionRecord { replicas: vec![4], ..last_leader.clone() }, false, &[4], &[], &[UncleanElection]),
        (last_leader.clone(), false, &[], &[], &[Offline]),
        (last_leader, true, &[4], &[], &[UncleanElection]),
    ];
    for (before, allows_unclean_elections, isr, eligible, fates) in cases {
        let request = RecoveryRequest { allows_unclean_elections, ..request(&[1, 2]) };
        let (plan, log) = recover(&log_with(before.clone()), &request);
        let after = partition_in(&log);
        assert_eq!(ids(&after.isr), isr, "{before:?}");
        assert_eq!(ids(&after.eligible_leader_replicas), eligible, "{before:?}");
        assert_eq!(plan.partitions_at_risk.iter().map(|it| it.fate).collect::<Vec<_>>(), fates, "{before:?}");
        let has_last_leader = after.last_known_elr.iter().any(|id| id.0 > 2);
        assert!(!(fates.contains(&Offline) && has_last_leader), "the controller would elect it: {before:?}");
        assert_eq!(after.recovering, fates.contains(&UncleanElection));
        assert!(after.leader.is_none() && ids(&after.replicas) == before.replicas);
    }
}

#[test]
fn the_minimum_isr_falls_only_where_it_has_to() {
    let lower = |replicas: &[i32], lost: &[i32]| {
        let request = RecoveryRequest { lowers_min_isr: true, ..request(lost) };
        let (plan, log) = recover(&log_with(partition(replicas, replicas, &[])), &request);
        assert_eq!(plan.partitions_at_risk, []);
        let has_minimum = |it| log.image().overrides(&it).is_some_and(|own| own.contains_key("min.insync.replicas"));
        let stored = [Resource::broker_default(), Resource::topic("t")].map(has_minimum);
        (plan.lowered_min_isr, stored)
    };
    let to_one = |topic: Option<&str>| vec![LoweredMinIsr { topic: topic.map(str::to_owned), before: None, value: 1 }];
    assert_eq!(lower(&[1, 3, 4], &[1, 2]), (Vec::new(), [false, false]));
    assert_eq!(lower(&[1, 2, 3], &[1, 2]), (to_one(Some("t")), [false, true]));
    assert_eq!(lower(&[1, 2, 3], &[1, 2, 4]), (to_one(None), [true, false]));
}

#[test]
fn what_cannot_be_recovered_is_refused() {
    let refusal =
        |log: &SurvivingLog, lost: &[i32]| recover_quorum(log, None, &request(lost), Now::default()).unwrap_err();
    let worn = log_with(PartitionRecord { leader_epoch: i32::MAX - 5, ..partition(&[3], &[3], &[]) });
    assert_eq!(refusal(&worn, &[]), RecoveryRefusal::Exhausted);
    assert_eq!(refusal(&worn, &[9]), RecoveryRefusal::UnknownBroker { unknown: NodeId(9), known: vec![1, 2, 3, 4] });
    let formatted =
        read(&crate::metadata::startup::format_steps("c", NodeId(3), Uuid(300), &Default::default(), Now::default()));
    assert_eq!(refusal(&formatted, &[]), RecoveryRefusal::EmptyLog);
}

#[test]
fn a_ticket_names_both_clusters_and_knows_a_newer_log() {
    let source = log_with(partition(&[3], &[3], &[]));
    let (plan, later) = recover(&source, &request(&[]));
    let ticket: RecoveryTicket = plan.ticket.parse().unwrap();
    assert_eq!((ticket.cluster_id(), ticket.former_cluster_id()), (plan.cluster_id, "old:id"));
    assert!(!ticket.is_older_than(&source) && ticket.is_older_than(&later));
    for bad in ["", "4:900", "4:900:5:short:old", &plan.ticket.replace("old:id", ""), &format!("x{}", plan.ticket)] {
        assert!(bad.parse::<RecoveryTicket>().is_err(), "{bad}");
    }
    for (index, character) in plan.ticket.char_indices() {
        let mut mistyped = plan.ticket.clone();
        mistyped.replace_range(index..=index, if character == '1' { "2" } else { "1" });
        assert!(mistyped.parse::<RecoveryTicket>().is_err(), "{mistyped}");
    }
}

#[test]
fn an_order_to_delete_remote_objects_does_not_outlive_the_quorum() {
    const DISCARDS: &str = "remote.log.delete.on.disable";
    for (switches, stays) in [(&[DISCARDS][..], false), (&[DISCARDS, "remote.storage.enable"], true)] {
        let (_, log) = recover(&log_with_switches(partition(&[3], &[3], &[]), switches), &request(&[]));
        assert_eq!(log.image().overrides(&Resource::topic("t")).is_some_and(|it| it.contains_key(DISCARDS)), stays);
    }
}

#[test]
fn no_node_of_one_recovery_may_join_another_that_repeats_its_numbers() {
    let source = log_with(partition(&[3], &[3], &[]));
    let (plan, first) = recover(&source, &request(&[]));
    let earlier: RecoveryTicket = plan.ticket.parse().unwrap();
    assert!(!earlier.may_repeat_numbers(Some(&source), None));
    // A better log of the lost quorum gives a start that is a little higher.
    let rival = RecoveryTicket::new(Uuid(7001), &source, LeaderEpoch(plan.epoch + 3));
    assert!(rival.may_repeat_numbers(Some(&first), None) && rival.may_repeat_numbers(None, Some(&earlier)));

    // The ticket is enough if the log of the first recovery cannot be read.
    let (again, second) = recover(&source, &RecoveryRequest { earlier: Some(earlier.clone()), ..request(&[]) });
    assert!(!again.ticket.parse::<RecoveryTicket>().unwrap().may_repeat_numbers(Some(&first), Some(&earlier)));
    assert_eq!(again.next_producer_id, plan.next_producer_id + PRODUCER_ID_GAP);
    assert_eq!(partition_in(&second).leader_epoch.0, partition_in(&first).leader_epoch.0 + EPOCH_GAP);
    assert!(again.offset >= plan.offset + OFFSET_GAP);
}
