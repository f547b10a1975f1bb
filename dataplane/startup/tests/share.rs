//! Share consumers on several cores, with a share coordinator that confirms everything.

use crate::common::*;
use base::Offset;
use link::*;
use std::thread::JoinHandle;
use wire::ErrorCode;
use wire::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use wire::messages::*;

struct Node {
    dataplane: Dataplane,
    plane: ControlPlane,
    coordinator: JoinHandle<()>,
}

impl Node {
    fn start(directory: &std::path::Path, epoch: i32, partitions: i32, group: &[(&str, &str)]) -> Node {
        let dataplane = start(
            directory,
            false,
            &["cores=2", "durability=cache", "size=1GiB", "group.share.max.size=2", "group.share.max.share.sessions=2"],
        );
        let mut plane = ControlPlane::connect(directory);
        let offset = 10 * i64::from(epoch);
        plane.state(offset, epoch, partitions);
        let entries = group.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let changes = vec![
            ViewChange::Features { epoch: offset, levels: vec![("share.version".into(), 2)] },
            ViewChange::Config { resource: ConfigResource::Group("g".into()), entries },
        ];
        plane.say(ToDataplane::View(Box::new(ViewPart {
            provenance: provenance(offset + 1),
            is_whole: false,
            last: true,
            changes,
        })));
        plane.wait(|up| matches!(up, ToControlPlane::ViewApplied { .. }));
        let second_end = ControlPlane {
            report: None,
            socket: plane.socket.try_clone().unwrap(),
            framer: Framer::default(),
            hello: None,
        };
        Node { dataplane, plane: second_end, coordinator: std::thread::spawn(|| coordinate(plane)) }
    }

    fn client(&self) -> Client {
        let mut client = Client::connect(&self.dataplane);
        client.wait_until_served(0);
        client
    }

    fn consumer(&self, member: &str, partitions: i32) -> Consumer {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(member.into()),
            max_wait_ms: 10_000,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: topics(
                (0..partitions).map(|partition_index| FetchPartition { partition_index, ..Default::default() }),
            ),
            ..Default::default()
        };
        Consumer { client: self.client(), request }
    }

    fn stop(mut self) {
        self.plane.say(ToDataplane::Stop);
        self.coordinator.join().unwrap();
        self.dataplane.thread.join().unwrap();
    }
}

/// Each read finds no state.
fn coordinate(mut plane: ControlPlane) {
    plane.socket.set_read_timeout(None).unwrap();
    let answer = |call: ShareCall| match call.task {
        ShareTask::Read => ShareAnswer { id: call.id, result: ShareResult::State(ShareState::default()) },
        _ => ShareAnswer { id: call.id, result: ShareResult::Done },
    };
    while let ToControlPlane::Share(ShareToControlPlane::Calls(calls)) =
        plane.wait(|up| matches!(up, ToControlPlane::Share(_) | ToControlPlane::Stopped))
    {
        plane.say(ToDataplane::Share(ShareToDataplane::Answers(calls.into_iter().map(answer).collect())));
    }
}

fn topics(partitions: impl Iterator<Item = FetchPartition>) -> Vec<FetchTopic> {
    vec![FetchTopic { topic_id: TOPIC.0, partitions: partitions.collect(), ..Default::default() }]
}

struct Consumer {
    client: Client,
    request: ShareFetchRequest,
}

impl Consumer {
    /// The values of the acquired records. The next call accepts them.
    fn poll(&mut self) -> Result<Vec<String>, ErrorCode> {
        let response = self.client.ask(2, &self.request);
        if response.error_code != 0 {
            return Err(ErrorCode::from_code(response.error_code).unwrap());
        }
        let mut acquired = Vec::new();
        self.request.share_session_epoch += 1;
        self.request.topics = topics(response.responses.iter().flat_map(|topic| &topic.partitions).map(|data| {
            assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0));
            let all =
                values(&fetch_response::PartitionData { records: data.records.clone().into(), ..Default::default() });
            let accepted = data.acquired_records.iter().map(|range| {
                let own = all.iter().filter(|(offset, _)| (range.first_offset..=range.last_offset).contains(offset));
                acquired.extend(own.map(|(_, value)| value.clone()));
                AcknowledgementBatch {
                    first_offset: range.first_offset,
                    last_offset: range.last_offset,
                    acknowledge_types: vec![1],
                    ..Default::default()
                }
            });
            FetchPartition {
                partition_index: data.partition_index,
                acknowledgement_batches: accepted.collect(),
                ..Default::default()
            }
        }));
        Ok(acquired)
    }

    fn take(&mut self, count: usize) -> Vec<String> {
        let mut all = Vec::new();
        while all.len() < count {
            let values = self.poll().unwrap();
            assert!((1..=self.request.max_records as usize).contains(&values.len()), "{} records", values.len());
            all.extend(values);
        }
        all
    }
}

const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

#[test]
fn batches_of_all_sizes_come_whole_from_memory_and_from_the_device() {
    let directory = tempfile::tempdir().unwrap();
    let sizes = [10, 3000, 20_000, 10, 100_000, 700, 300_000, 40_000];
    let written: Vec<String> =
        (0..120).map(|number| format!("{number}{}", "x".repeat(sizes[number / 3 % 8]))).collect();
    for (epoch, max_records) in [(1, 4), (2, 4), (3, 500)] {
        let node = Node::start(directory.path(), epoch, 1, &[EARLIEST]);
        let mut consumer = node.consumer("a", 1);
        for batch in written.chunks(3).filter(|_| epoch == 1) {
            assert_eq!(consumer.client.produce(0, records(&[&batch[0], &batch[1], &batch[2]])).error_code, 0);
        }
        consumer.request.share_acquire_mode = 1;
        consumer.request.max_records = max_records;
        assert!(consumer.take(written.len()) == written, "epoch {epoch}");
        node.stop();
    }
}

#[test]
fn a_session_with_many_partitions_on_two_cores_keeps_the_limit_on_records() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 700, &[EARLIEST]);
    let written: Vec<String> = (0..700).map(|number| format!("{number:03}")).collect();
    node.client().ask(9, &produce_to_each((0..).zip(written.iter().map(|value| records(&[value])))));
    let mut consumer = node.consumer("a", 700);
    consumer.request.max_records = 300;
    let mut taken = consumer.take(written.len());
    taken.sort();
    assert_eq!(taken, written);
    node.stop();
}

#[test]
fn sessions_are_counted_and_replaced_across_cores_and_a_closed_connection_releases_its_records() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[EARLIEST]);
    let [mut older, mut newer, mut second, mut third] = ["a", "a", "b", "c"].map(|member| node.consumer(member, 1));
    for (consumer, value) in [(&mut older, "0"), (&mut second, "1"), (&mut newer, "2")] {
        consumer.client.produce(0, records(&[value]));
        assert_eq!(consumer.take(1), [value]);
    }
    third.request.max_wait_ms = 1;
    third.request.topics.clear();
    assert_eq!(third.poll(), Err(ErrorCode::ShareSessionLimitReached));
    older.request.share_session_epoch = 9;
    assert_eq!(older.poll(), Err(ErrorCode::InvalidShareSessionEpoch));
    drop(older);
    second.client.produce(0, records(&["3"]));
    assert_eq!(second.take(1), ["3"], "the member keeps the records of its older session");
    drop(newer);
    assert_eq!(second.take(2), ["0", "2"]);
    wait_until("there is room for a session", || third.poll().is_ok());
    node.stop();
}

#[test]
fn a_session_goes_on_through_other_connections_and_outlasts_them() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[EARLIEST]);
    let mut consumer = node.consumer("a", 1);
    let mut used = Vec::new();
    for value in ["0", "1", "2", "3"] {
        consumer.client.produce(0, records(&[value]));
        assert_eq!(consumer.take(1), [value]);
        used.push(std::mem::replace(&mut consumer.client, node.client()));
    }
    used.truncate(1);
    consumer.request.share_session_epoch = -1;
    consumer.poll().unwrap();
    consumer.client = used.remove(0);
    consumer.request.share_session_epoch = 4;
    assert_eq!(consumer.poll(), Err(ErrorCode::ShareSessionNotFound));
    node.stop();
}

#[test]
fn a_waiting_fetch_hands_the_partitions_to_the_next_one_of_its_session() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[EARLIEST]);
    let [mut waiting, mut next] = [node.consumer("a", 1), node.consumer("a", 0)];
    waiting.request.max_wait_ms = i32::MAX;
    next.request.share_session_epoch = 1;
    next.request.max_wait_ms = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(waiting.poll(), Ok(Vec::new())));
        wait_until("the session is open", || next.poll().is_ok());
    });
    next.request.max_wait_ms = i32::MAX;
    next.client.produce(0, records(&["0"]));
    assert_eq!(next.take(1), ["0"]);
    node.stop();
}

#[test]
fn a_fetch_goes_on_waiting_while_another_connection_acknowledges() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[EARLIEST]);
    let mut waiting = node.consumer("a", 1);
    let mut other = node.client();
    let acknowledge = ShareAcknowledgeRequest {
        group_id: Some("g".into()),
        member_id: Some("a".into()),
        share_session_epoch: 1,
        ..Default::default()
    };
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(waiting.take(1), ["0"]));
        wait_until("the session is open", || other.ask(2, &acknowledge).error_code == 0);
        other.produce(0, records(&["0"]));
    });
    node.stop();
}

#[test]
fn a_group_begins_at_the_first_record_that_is_young_enough() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[("share.auto.offset.reset", "by_duration:PT1H")]);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let mut builder = batch::BatchBuilder::new();
    for minutes in [90, 30, 0] {
        builder.append(base::WallMillis(now - minutes * 60_000), None, Some(minutes.to_string().as_bytes()), &[]);
    }
    node.client().produce(0, builder.build().into());
    assert_eq!(node.consumer("a", 1).take(2), ["30", "0"]);
    node.stop();
}

#[test]
fn the_state_topic_is_pruned_only_under_the_epoch_of_its_coordinator() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(directory.path(), 2, 1, &[]);
    let mut client = node.client();
    client.produce(0, records(&["0", "1", "2", "3"]));
    let partition = assignment(TOPIC, 0, 2).partition;
    for (epoch, before) in [(1, 3), (2, 9), (2, 2)] {
        let prune =
            ShareToDataplane::Prune { partition, expected_epoch: base::LeaderEpoch(epoch), before: Offset(before) };
        node.plane.say(ToDataplane::Share(prune));
    }
    wait_until("the log start moves", || client.fetch(0, 4, 0).log_start_offset == 2);
    node.stop();
}

#[test]
fn the_state_is_read_again_after_the_last_session_even_if_its_connection_stays() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(directory.path(), 1, 1, &[EARLIEST]);
    let mut consumer = node.consumer("a", 1);
    let opening = consumer.request.clone();
    consumer.client.produce(0, records(&["0"]));
    assert_eq!(consumer.take(1), ["0"]);
    consumer.request.share_session_epoch = -1;
    consumer.poll().unwrap();
    // This coordinator stores nothing, which looks like a reset of the offsets.
    consumer.request = opening;
    assert_eq!(consumer.take(1), ["0"]);
    node.stop();
}
