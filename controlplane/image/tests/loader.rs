//! What the loader publishes and when, and the messages that the data plane gets from it.

use base::{NodeId, PartitionIndex, TopicId, Uuid};
use image::assignments::{all_assignments, changed_assignments, removed_replicas};
use image::client_view::{changed_view, whole_view};
use link::{AssignmentsPart, ConfigResource, IMAGE_ITEMS_MAX, ViewChange, ViewPart};
use pollux_image as image;
use pollux_image::{
    ImageOrigin, MetadataDelta, MetadataLoadError, MetadataLoader, MetadataProvenance, MetadataRecord, Publication,
    ReplayError, snapshot_records,
};
use wire::messages::*;

struct Log {
    loader: MetadataLoader,
    next: i64,
}

impl Log {
    fn new() -> Log {
        Log { loader: MetadataLoader::default(), next: 0 }
    }

    fn append(&mut self, records: Vec<MetadataRecord>) -> Result<(), MetadataLoadError> {
        let values: Vec<bytes::Bytes> = records.iter().map(MetadataRecord::encode).collect();
        let base_offset = self.next;
        self.next += values.len() as i64;
        let end = MetadataProvenance { offset: self.next - 1, epoch: 1, append_time: 7 };
        self.loader.load_batch(base_offset, end, &values)
    }

    fn publish(&mut self, records: Vec<MetadataRecord>) -> Publication {
        self.append(records).unwrap();
        self.loader.poll_publication().expect("the records change the image")
    }
}

fn topic(id: u128, name: &str) -> MetadataRecord {
    MetadataRecord::v0(TopicRecord { name: name.into(), topic_id: Uuid(id), ..Default::default() })
}

fn partition(topic: u128, index: i32, replicas: &[i32]) -> MetadataRecord {
    let record = PartitionRecord {
        partition_id: index,
        topic_id: Uuid(topic),
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas[0],
        leader_epoch: 0,
        partition_epoch: 0,
        directories: vec![Uuid(1); replicas.len()],
        eligible_leader_replicas: None,
        last_known_elr: None,
        ..Default::default()
    };
    MetadataRecord::new(record, 2)
}

fn moved(topic: u128, index: i32, replicas: &[i32]) -> MetadataRecord {
    let record = PartitionChangeRecord {
        partition_id: index,
        topic_id: Uuid(topic),
        replicas: Some(replicas.to_vec()),
        directories: Some(vec![Uuid(1); replicas.len()]),
        isr: Some(replicas.to_vec()),
        leader: replicas[0],
        ..Default::default()
    };
    MetadataRecord::new(record, 2)
}

fn remove(topic: u128) -> MetadataRecord {
    MetadataRecord::v0(RemoveTopicRecord { topic_id: Uuid(topic), ..Default::default() })
}

fn config(kind: i8, resource: &str, name: &str, value: Option<&str>) -> MetadataRecord {
    MetadataRecord::v0(ConfigRecord {
        resource_type: kind,
        resource_name: resource.into(),
        name: name.into(),
        value: value.map(Into::into),
        ..Default::default()
    })
}

fn begin() -> MetadataRecord {
    MetadataRecord::v0(BeginTransactionRecord::default())
}

fn end() -> MetadataRecord {
    MetadataRecord::v0(EndTransactionRecord::default())
}

fn abort() -> MetadataRecord {
    MetadataRecord::v0(AbortTransactionRecord::default())
}

fn origin() -> ImageOrigin {
    ImageOrigin { cluster_id: "c".to_owned(), caught_up: true, kraft_version: 1, controller: Some(NodeId(1)) }
}

#[test]
fn a_transaction_is_published_at_its_end_or_never() {
    let mut log = Log::new();
    log.append(vec![topic(10, "before"), begin(), topic(11, "inside")]).unwrap();
    let seen = log.loader.poll_publication().unwrap();
    assert_eq!(seen.image.topics.len(), 1);
    assert!(log.loader.in_transaction());
    assert_eq!(seen.image.provenance.offset, 0);
    log.append(vec![topic(12, "more"), remove(10)]).unwrap();
    assert!(log.loader.poll_publication().is_none());
    let seen = log.publish(vec![end()]);
    assert_eq!((seen.image.topics.len(), seen.delta.created_topics.len(), seen.delta.removed_topics.len()), (2, 2, 1));

    log.append(vec![begin(), remove(11), remove(12)]).unwrap();
    assert!(log.loader.poll_publication().is_none());
    let seen = log.publish(vec![abort()]);
    assert_eq!(seen.delta, MetadataDelta::default());
    assert_eq!((seen.image.topics.len(), seen.image.provenance.offset), (2, log.next - 1));
}

#[test]
fn an_invalid_record_is_an_error_and_is_not_published() {
    let mut log = Log::new();
    log.publish(vec![topic(10, "a")]);
    let cases: Vec<(MetadataRecord, ReplayError)> = vec![
        (topic(11, "a"), ReplayError::DuplicateTopic("a".into())),
        (remove(99), ReplayError::UnknownTopic(TopicId(Uuid(99)))),
        (end(), ReplayError::Transaction("EndTransactionRecord")),
        (abort(), ReplayError::Transaction("AbortTransactionRecord")),
    ];
    for (record, expected) in cases {
        let image = log.loader.image().clone();
        let offset = log.next;
        assert_eq!(log.append(vec![record]), Err(MetadataLoadError::Replay { offset, error: expected }));
        assert!(log.loader.poll_publication().is_none());
        assert_eq!(*log.loader.image(), image);
    }
    let end = MetadataProvenance { offset: log.next, epoch: 1, append_time: 0 };
    let loaded = log.loader.load_batch(log.next, end, &[[9u8, 9, 9]]);
    assert!(matches!(loaded, Err(MetadataLoadError::Decode { .. })));
}

#[test]
fn security_records_are_kept_and_removed() {
    let mut log = Log::new();
    let token = DelegationTokenRecord { token_id: "t".into(), owner: "User:a".into(), ..Default::default() };
    let acl = AccessControlEntryRecord { id: Uuid(5), principal: "User:a".into(), ..Default::default() };
    let scram = UserScramCredentialRecord { name: "a".into(), mechanism: 1, iterations: 4096, ..Default::default() };
    let image = log.publish(vec![MetadataRecord::v0(token), MetadataRecord::v0(acl), MetadataRecord::v0(scram)]).image;
    assert_eq!(
        (image.tokens.len(), image.acls.len(), image.scram.len(), snapshot_records(&image).count()),
        (1, 1, 1, 3)
    );
    let gone = log.publish(vec![
        MetadataRecord::v0(RemoveDelegationTokenRecord { token_id: "t".into(), ..Default::default() }),
        MetadataRecord::v0(RemoveAccessControlEntryRecord { id: Uuid(5), ..Default::default() }),
        MetadataRecord::v0(RemoveUserScramCredentialRecord { name: "a".into(), mechanism: 1, ..Default::default() }),
    ]);
    assert_eq!(snapshot_records(&gone.image).count(), 0);
    assert_eq!((gone.delta.tokens.len(), gone.delta.acls.len(), gone.delta.scram.len()), (1, 1, 1));
}

/// Checks that the parts are small enough and that only the last one is marked as such. Returns their joined content.
fn joined(parts: impl Iterator<Item = AssignmentsPart>) -> Option<AssignmentsPart> {
    let parts: Vec<AssignmentsPart> = parts.collect();
    let mut joined = parts.first()?.clone();
    for (at, part) in parts.iter().enumerate() {
        assert_eq!(part.last, at + 1 == parts.len());
        assert!(part.assignments.len() + part.removals.len() <= IMAGE_ITEMS_MAX);
        let mut encoded = Vec::new();
        link::frame::encode(part, &mut encoded);
    }
    for part in parts.into_iter().skip(1) {
        joined.assignments.extend(part.assignments);
        joined.removals.extend(part.removals);
    }
    Some(joined)
}

#[test]
fn a_node_gets_its_assignments_and_their_changes() {
    let mut log = Log::new();
    let mut records = vec![topic(10, "a"), config(2, "a", "retention.ms", Some("5")), topic(20, "b")];
    records.extend((0..2500).map(|index| partition(10, index, if index % 5 == 0 { &[2] } else { &[1, 2] })));
    records.push(partition(20, 0, &[2]));
    let first = log.publish(records);
    let all = joined(all_assignments(&first.image, NodeId(1), &origin())).unwrap();
    assert!(all.is_whole && all.provenance.metadata_offset == 2503 && all.provenance.quorum_epoch == 1);
    assert_eq!((all.assignments.len(), all.removals.len()), (2000, 0));
    let assignment = &all.assignments[0];
    assert_eq!(
        (assignment.partition.index, assignment.created_at, assignment.leader),
        (PartitionIndex(1), 4, Some(NodeId(1)))
    );
    assert_eq!(assignment.config, [("retention.ms".to_owned(), "5".to_owned())]);
    assert_eq!(joined(changed_assignments(&first, NodeId(1), &origin())).unwrap().assignments.len(), 2000);
    let none = joined(all_assignments(&first.image, NodeId(9), &origin())).unwrap();
    assert!(none.assignments.is_empty() && none.last);

    // A replica moves from node 1 to node 3. Node 9 gets no message.
    let next = log.publish(vec![moved(10, 1, &[2, 3])]);
    let away = joined(changed_assignments(&next, NodeId(1), &origin())).unwrap();
    assert_eq!((away.assignments.len(), away.removals.len(), away.removals[0].removed_at), (0, 1, log.next - 1));
    assert_eq!(joined(changed_assignments(&next, NodeId(3), &origin())).unwrap().assignments.len(), 1);
    assert!(joined(changed_assignments(&next, NodeId(9), &origin())).is_none());

    // A change of a topic's configuration changes all of its partitions.
    let next = log.publish(vec![config(2, "a", "retention.ms", None)]);
    let changed = joined(changed_assignments(&next, NodeId(1), &origin())).unwrap();
    assert!(
        changed.assignments.len() == 1999 && changed.assignments.iter().all(|assignment| assignment.config.is_empty())
    );

    // One topic is removed. Another is created and removed within the same publication.
    let next = log.publish(vec![topic(30, "c"), partition(30, 0, &[1]), remove(30), remove(10)]);
    let gone = joined(changed_assignments(&next, NodeId(1), &origin())).unwrap();
    assert_eq!((gone.assignments.len(), gone.removals.len()), (0, 1999));
    assert!(gone.removals.iter().all(|removal| removal.removed_at == log.next - 1));
    // The loader remembers removed topics for a data plane that was disconnected.
    let missed: Vec<_> = log.loader.removed_since(log.next - 3).collect();
    assert_eq!(missed.iter().map(|removed| removed_replicas(removed, NodeId(1)).count()).sum::<usize>(), 2000);
}

#[test]
fn a_list_of_throttled_replicas_concerns_only_those_that_it_gains_or_loses() {
    let mut log = Log::new();
    log.publish([topic(10, "a")].into_iter().chain((0..4).map(|index| partition(10, index, &[1, 2]))).collect());
    for (list, expected) in [
        (Some("00:1,1:2, 2:1,9:1"), "0=0:1 2=2:1"),
        (Some("2:1,3:1"), "0= 3=3:1"),
        (None, "2= 3="),
        (Some("*"), "0=* 1=* 2=* 3=*"),
        (Some("1:1"), "0= 1=1:1 2= 3="),
    ] {
        let next = log.publish(vec![config(2, "a", "leader.replication.throttled.replicas", list)]);
        let changed = joined(changed_assignments(&next, NodeId(1), &origin())).unwrap().assignments;
        let shown =
            changed.iter().map(|it| format!("{}={}", it.partition.index.0, it.config.first().map_or("", |it| &it.1)));
        assert_eq!(shown.collect::<Vec<_>>().join(" "), expected);
    }
}

fn changes(parts: impl Iterator<Item = ViewPart>) -> Vec<ViewChange> {
    let parts: Vec<ViewPart> = parts.collect();
    for (at, part) in parts.iter().enumerate() {
        assert_eq!(part.last, at + 1 == parts.len());
        let mut encoded = Vec::new();
        link::frame::encode(part, &mut encoded);
    }
    parts.into_iter().flat_map(|part| part.changes).collect()
}

fn register(id: i32, directories: Vec<Uuid>) -> MetadataRecord {
    let record = RegisterBrokerRecord {
        broker_id: id,
        broker_epoch: 3,
        log_dirs: directories,
        rack: None,
        cordoned_log_dirs: None,
        ..Default::default()
    };
    MetadataRecord::new(record, 4)
}

#[test]
fn the_view_gets_only_what_changed() {
    let mut log = Log::new();
    let mut records = vec![register(1, vec![Uuid(500)]), register(2, vec![Uuid(600)]), topic(10, "a")];
    records.extend((0..2500).map(|index| partition(10, index, &[1, 2])));
    records.push(config(4, "", "message.max.bytes", Some("7")));
    let first = log.publish(records);
    let all = changes(whole_view(&first.image, &origin()));
    let partitions = |change: &ViewChange| match change {
        ViewChange::Topic(topic) => topic.partitions.len(),
        ViewChange::Partitions { partitions, .. } => partitions.len(),
        _ => 0,
    };
    let counts: Vec<usize> = all.iter().map(partitions).collect();
    let (parts, last) = (&counts[4..counts.len() - 2], counts[counts.len() - 2]);
    assert_eq!(counts[..4], [0; 4]);
    assert!(parts.iter().all(|count| *count == IMAGE_ITEMS_MAX), "{counts:?}");
    assert!(last > 0 && parts.len() * IMAGE_ITEMS_MAX + last == 2500, "{counts:?}");
    assert!(matches!(&all[0], ViewChange::Features { levels, .. } if levels == &[("kraft.version".to_owned(), 1)]));
    assert!(
        matches!(all.last(), Some(ViewChange::Config { resource: ConfigResource::BrokerDefault, entries }) if entries.len() == 1)
    );

    // Without the broker, its replicas are offline. The view says so in each partition.
    let unregister = UnregisterBrokerRecord { broker_id: 2, broker_epoch: 3, ..Default::default() };
    let next = log.publish(vec![MetadataRecord::v0(unregister)]);
    let changed = changes(changed_view(&next, &origin()));
    assert_eq!(changed[0], ViewChange::BrokerRemoved(NodeId(2)));
    assert_eq!(changed.iter().map(partitions).sum::<usize>(), 2500);
    let offline = |change: &ViewChange| match change {
        ViewChange::Partitions { partitions, .. } => partitions.iter().all(|p| p.offline == [NodeId(2)]),
        _ => true,
    };
    assert!(changed.iter().all(offline));

    let next = log.publish(vec![MetadataRecord::v0(NoOpRecord::default())]);
    assert_eq!(changes(changed_view(&next, &origin())), []);
    let next = log.publish(vec![moved(10, 7, &[1]), remove(10), topic(11, "a"), partition(11, 0, &[1])]);
    let changed = changes(changed_view(&next, &origin()));
    assert_eq!(changed[0], ViewChange::TopicRemoved(TopicId(Uuid(10))));
    assert!(
        matches!(&changed[1], ViewChange::Topic(topic) if topic.id == TopicId(Uuid(11)) && topic.partitions.len() == 1)
    );
    assert_eq!(changed.len(), 2);
}
