//! The dead letters of the share group "g", which consumes partition 3 of the topic "jobs".

mod copies;
mod failures;
mod other_broker;
mod settings;

use crate::common::plane::Plane;
use crate::common::{World, formatted, options};
use crate::log::logged;
use crate::security::topic;
use base::{Now, Offset, WallMillis};
use batch::{BatchBuilder, BatchView, Codec, Compression, HeaderView};
use bytes::Bytes;
use image::resource_type::{BROKER, GROUP, TOPIC};
use link::*;
use pollux_node::ControlPlaneEvent;
use std::ops::RangeInclusive;
use wire::ErrorCode;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

const NAME: &str = "errors.deadletterqueue.topic.name";
const ENABLE: &str = "errors.deadletterqueue.group.enable";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable=true";
const QUEUE: &str = "dlq.jobs";
const DONE: Option<ErrorCode> = Some(ErrorCode::None);

#[derive(Debug)]
struct Letter {
    offset: i64,
    timestamp: WallMillis,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<String>,
}

/// The group's letters go to `QUEUE`, which has two partitions.
fn node_with(settings: &[&str]) -> World {
    let mut world = World::start(options(settings), formatted(), Now::default()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    world.ask(7, &topic("jobs", 4));
    world.ask(7, &topic(QUEUE, 2));
    set(&mut world, TOPIC, QUEUE, ENABLE, "true");
    set(&mut world, GROUP, "g", NAME, QUEUE);
    world
}

fn copying_node() -> World {
    let mut world = node_with(&[]);
    set(&mut world, GROUP, "g", COPY, "true");
    world
}

pub fn change(resource_type: i8, resource: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
    let resource =
        AlterConfigsResource { resource_type, resource_name: resource.into(), configs, ..Default::default() };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }
}

fn set(world: &mut World, resource_type: i8, resource: &str, name: &str, value: &str) {
    let response = world.ask(1, &change(resource_type, resource, name, value));
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Puts a batch into the source partition. Each record has the key "k".
fn store(world: &mut World, base: i64, codec: Codec, values: &[&str]) {
    let mut batch = BatchBuilder::new();
    batch.base_offset(Offset(base)).compression(Compression { codec, level: None });
    for value in values {
        batch.append(WallMillis(5), Some(b"k"), Some(value.as_bytes()), &[HeaderView { key: b"own", value: None }]);
    }
    store_batch(world, &batch);
}

fn store_batch(world: &mut World, batch: &BatchBuilder) {
    let bytes = Bytes::from(batch.build());
    let header = BatchView::parse_whole(&bytes).unwrap().header();
    let partition = world.plane().assignment("jobs", 3).partition;
    let log = world.plane().logs.entry(partition).or_default();
    log.end = header.next_offset();
    log.batches.push((header.base_offset, bytes));
}

fn rejected(offsets: RangeInclusive<i64>) -> DeadLetterRange {
    let (first, last) = offsets.into_inner();
    DeadLetterRange { first: Offset(first), last: Offset(last), delivery_count: 1, cause: DeadLetterCause::Rejected }
}

fn new_call(world: &mut World, id: u64, ranges: &[DeadLetterRange]) -> ShareCall {
    let PartitionAssignment { partition, leader_epoch, .. } = *world.plane().assignment("jobs", 3);
    ShareCall { id, group: "g".into(), partition, leader_epoch, task: ShareTask::DeadLetters(ranges.to_vec()) }
}

fn tell(world: &mut World, message: ToControlPlane) {
    world.event(ControlPlaneEvent::Message(message));
    world.settle();
}

fn send_calls(world: &mut World, calls: Vec<ShareCall>) {
    tell(world, ToControlPlane::Share(ShareToControlPlane::Calls(calls)));
}

/// Returns the answer if it comes at once.
fn call(world: &mut World, ranges: &[DeadLetterRange]) -> Option<ErrorCode> {
    let call = new_call(world, 7, ranges);
    send_calls(world, vec![call]);
    answer(world)
}

fn take_answers(world: &mut World) -> Vec<ShareAnswer> {
    let mut all = Vec::new();
    for message in &mut world.plane().heard {
        if let ToDataplane::Share(ShareToDataplane::Answers(answers)) = message {
            assert!(answers.len() <= SHARE_ITEMS_MAX);
            all.append(answers);
        }
    }
    all
}

fn answer(world: &mut World) -> Option<ErrorCode> {
    match take_answers(world)[..] {
        [] => None,
        [ShareAnswer { id: 7, result: ShareResult::Done }] => DONE,
        [ShareAnswer { id: 7, result: ShareResult::Failed { error_code: code @ 1.., .. } }] => {
            ErrorCode::from_code(code)
        }
        ref others => panic!("{others:?}"),
    }
}

fn decode(batch: &Bytes) -> Vec<Letter> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let batch = BatchView::parse_whole(batch).unwrap();
    let letters = batch.records().unwrap().map(Result::unwrap).map(|record| Letter {
        offset: text(record.headers().nth(2).unwrap().value.unwrap()).parse().unwrap(),
        timestamp: batch.header().timestamp_at(record.timestamp_delta),
        key: record.key.map(text),
        value: record.value.map(text),
        headers: record.headers().map(|it| format!("{}={}", text(it.key), text(it.value.unwrap()))).collect(),
    });
    letters.collect()
}

/// Empties partition 1 of a topic.
fn take_batches(world: &mut World, topic: &str) -> Vec<Bytes> {
    let partition = world.plane().assignment(topic, 1).partition;
    world.plane().logs.remove(&partition).unwrap_or_default().batches.into_iter().map(|(_, batch)| batch).collect()
}

fn take_letters(world: &mut World) -> Vec<Letter> {
    take_batches(world, QUEUE).iter().flat_map(decode).collect()
}

/// Each letter as its offset, followed by its value.
fn take_values(world: &mut World) -> Vec<String> {
    take_letters(world).into_iter().map(|it| format!("{}{}", it.offset, it.value.unwrap_or_default())).collect()
}

#[test]
fn a_letter_has_kafkas_headers_and_the_time_of_its_writing() {
    let mut world = node_with(&[]);
    world.now.wall = WallMillis(1234);
    let exhausted = DeadLetterRange { delivery_count: 5, cause: DeadLetterCause::DeliveryLimit, ..rejected(12..=12) };
    assert_eq!(call(&mut world, &[rejected(8..=9), exhausted]), DONE);
    let letters = take_letters(&mut world);
    assert_eq!(letters.iter().map(|letter| letter.offset).collect::<Vec<_>>(), [8, 9, 12]);
    assert!(letters.iter().all(|letter| letter.timestamp == WallMillis(1234)));
    let headers = [
        "__dlq.errors.topic=jobs",
        "__dlq.errors.partition=3",
        "__dlq.errors.offset=12",
        "__dlq.errors.group=g",
        "__dlq.errors.delivery.count=5",
        "__dlq.errors.message=Offset delivery count exceeded the threshold.",
    ];
    assert_eq!(letters[2].headers, headers);
    assert_eq!(letters[0].headers[5], "__dlq.errors.message=Offset rejected by client.");
    let counted = pollux_node::DeadLetterStatistics { written: 3, batches: 1, ..Default::default() };
    assert_eq!(world.status().dead_letters, counted);
}

#[test]
fn a_million_offsets_go_in_small_batches_and_hold_up_no_other_call() {
    let mut world = node_with(&[]);
    let mut calls = vec![new_call(&mut world, 0, &[rejected(0..=999_999)])];
    calls.extend((1..200).map(|id| new_call(&mut world, id, &[rejected(0..=0)])));
    let message = ToControlPlane::Share(ShareToControlPlane::Calls(calls));
    let jobs = world.node.handle(ControlPlaneEvent::Message(message), world.now).jobs;
    assert_eq!(jobs.len(), 32);
    jobs.into_iter().for_each(|job| world.event(ControlPlaneEvent::JobDone(job.run())));
    while world.status().dead_letters.written < 15_000 {
        assert!(world.step());
    }
    assert!(take_answers(&mut world).into_iter().eq((1..200).map(|id| ShareAnswer { id, result: ShareResult::Done })));
    assert_eq!(world.status().dead_letters.pending_calls, 1);
    let batches = take_batches(&mut world, QUEUE);
    assert!(batches.iter().all(|batch| batch.len() <= 1 << 20));
    let offsets = batches.iter().flat_map(decode).map(|letter| letter.offset).filter(|offset| *offset > 0);
    assert!(offsets.take(14_000).eq(1..=14_000));
}
