//! The first sequence of a producer in a partition (dataplane/PRODUCE.md#the-first-sequence), on one core and on four.

use crate::common::*;
use base::*;
use batch::{BatchBuilder, BatchProducer};
use link::*;
use std::time::Instant;
use tempfile::TempDir;
use wire::ErrorCode;
use wire::messages::MetadataRequest;

const PARTITIONS: i32 = 4;
const VERSIONS: std::ops::RangeInclusive<i16> = 3..=13;
const ACCEPTED: ErrorCode = ErrorCode::None;
const OUT_OF_ORDER: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;

/// A node whose only topic is `t`, if it has one.
struct Node {
    dataplane: Dataplane,
    plane: ControlPlane,
    /// Each request takes the next connection, and so the next core.
    clients: Vec<Client>,
    metadata_offset: i64,
    /// The id of the present topic, or of the next or the last one.
    topic: TopicId,
    _directory: TempDir,
}

fn on_one_core_and_on_four(test: impl Fn(&mut Node)) {
    for cores in ["cores=1", "cores=4"] {
        let directory = TempDir::new().unwrap();
        let dataplane = start(directory.path(), true, &[cores]);
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(10, 0, PARTITIONS);
        // A number of connections that has no divisor in common with that of the cores.
        let clients = (0..5).map(|_| Client::connect(&dataplane)).collect();
        let mut node = Node { dataplane, plane, clients, metadata_offset: 10, topic: TOPIC, _directory: directory };
        node.wait_until_served();
        test(&mut node);
        node.plane.stop(node.dataplane);
    }
}

impl Node {
    fn assign(&mut self, assignments: Vec<PartitionAssignment>, removals: Vec<PartitionRemoval>) {
        self.metadata_offset += 1;
        let provenance = provenance(self.metadata_offset);
        let part = AssignmentsPart { provenance, is_whole: false, last: true, assignments, removals };
        self.plane.say(ToDataplane::Assignments(Box::new(part)));
        self.plane.wait(|up| matches!(up, ToControlPlane::AssignmentsApplied { .. }));
    }

    /// Changes the view, and waits until every connection sees so many topics.
    fn show(&mut self, change: ViewChange, topics: usize) {
        let provenance = provenance(self.metadata_offset);
        let part = ViewPart { provenance, is_whole: false, last: true, changes: vec![change] };
        self.plane.say(ToDataplane::View(Box::new(part)));
        let began = Instant::now();
        for client in &mut self.clients {
            while client.ask(12, &MetadataRequest { topics: None, ..Default::default() }).topics.len() != topics {
                assert!(began.elapsed() < DEADLINE, "the view does not change");
            }
        }
    }

    fn wait_until_served(&mut self) {
        self.clients.iter_mut().for_each(|client| client.wait_until_served(0));
    }

    /// Assigns the partitions. Their order, and so their cores, differ from one topic to the next.
    fn set_leader(&mut self, epoch: i32, leader: Option<NodeId>) {
        let indexes = (0..PARTITIONS).map(|index| (index + self.topic.0.0 as i32) % PARTITIONS);
        let assign = |index| PartitionAssignment { leader, ..assignment(self.topic, index, epoch) };
        self.assign(indexes.map(assign).collect(), Vec::new());
    }

    fn delete(&mut self) {
        let removal = |index| PartitionRemoval { partition: assignment(self.topic, index, 0).partition, removed_at: 2 };
        self.assign(Vec::new(), (0..PARTITIONS).map(removal).collect());
        self.show(ViewChange::TopicRemoved(self.topic), 0);
    }

    fn choose_next_id(&mut self) {
        self.topic = TopicId(Uuid(self.topic.0.0 + 1));
    }

    fn create(&mut self) {
        self.set_leader(0, Some(NodeId(1)));
        self.show(view_topic(self.topic, PARTITIONS, 0), 1);
        self.wait_until_served();
    }

    fn create_again(&mut self) {
        self.delete();
        self.choose_next_id();
        self.create();
    }

    /// Sends a batch with this sequence in each version of Produce to each partition. Each version has a producer of
    /// its own.
    fn send(&mut self, sequence: i32, expected: &[ErrorCode]) {
        for version in VERSIONS {
            let (id, base_sequence) = (ProducerId(version.into()), Some(Sequence(sequence)));
            let mut builder = BatchBuilder::new();
            builder.producer(BatchProducer { id, epoch: ProducerEpoch(0), base_sequence });
            builder.append(WallMillis(1_700_000_000_000), None, Some(b"value"), &[]);
            let mut request = produce_to_each((0..PARTITIONS).map(|partition| (partition, builder.build().into())));
            request.topic_data[0].topic_id = self.topic.0;
            self.clients.rotate_left(1);
            let answers = self.clients[0].ask(version, &request).responses.remove(0).partition_responses;
            assert_eq!(answers.len(), PARTITIONS as usize);
            for answer in answers {
                let error = ErrorCode::from_code(answer.error_code).unwrap();
                assert!(expected.contains(&error), "sequence {sequence}, v{version}: {answer:?}");
            }
        }
    }

    /// The batch with this sequence was refused. The next one is accepted only after it.
    fn assert_not_overtaken(&mut self, refused: i32) {
        self.send(refused + 1, &[OUT_OF_ORDER]);
        self.send(refused, &[ACCEPTED]);
        self.send(refused + 1, &[ACCEPTED]);
    }
}

const NO_TOPIC: &[ErrorCode] = &[ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];

#[test]
fn a_producer_goes_on_in_a_topic_that_was_created_again() {
    on_one_core_and_on_four(|node| {
        node.send(0, &[ACCEPTED]);
        node.send(1, &[ACCEPTED]);
        node.create_again();
        node.send(2, &[ACCEPTED]);
        node.send(3, &[ACCEPTED]);
    });
}

#[test]
fn a_batch_for_a_topic_that_does_not_exist_yet_is_not_overtaken() {
    on_one_core_and_on_four(|node| {
        node.delete();
        node.choose_next_id();
        node.send(0, NO_TOPIC);
        node.create();
        node.assert_not_overtaken(0);
        node.create_again();
        node.send(2, &[ACCEPTED]);
    });
}

#[test]
fn a_batch_for_a_deleted_topic_is_not_overtaken_in_the_next_one_of_its_name() {
    on_one_core_and_on_four(|node| {
        node.send(0, &[ACCEPTED]);
        node.delete();
        node.send(1, NO_TOPIC);
        node.choose_next_id();
        node.create();
        node.assert_not_overtaken(1);
    });
}

/// The view names this node as the leader, so it is the partition that refuses.
#[test]
fn a_batch_that_a_partition_without_a_leader_has_refused_is_not_overtaken() {
    on_one_core_and_on_four(|node| {
        node.set_leader(1, None);
        node.send(0, &[ErrorCode::NotLeaderOrFollower]);
        node.set_leader(2, Some(NodeId(1)));
        node.assert_not_overtaken(0);

        node.set_leader(3, None);
        node.send(2, &[ErrorCode::NotLeaderOrFollower]);
        node.create_again();
        node.assert_not_overtaken(2);
    });
}

#[test]
fn a_refused_batch_that_was_appended_later_does_not_count_in_the_next_topic() {
    on_one_core_and_on_four(|node| {
        node.send(0, &[ACCEPTED]);
        node.set_leader(1, None);
        node.send(1, &[ErrorCode::NotLeaderOrFollower]);
        node.set_leader(2, Some(NodeId(1)));
        node.send(1, &[ACCEPTED]);
        node.create_again();
        node.send(2, &[ACCEPTED]);
    });
}
