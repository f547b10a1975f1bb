//! A partition with so many segments, producers and aborted transactions that each list has a page outside its blob.

use super::contents;
use super::requests::*;
use super::workload::{BEGIN, stamp};
use base::WallMillis;
use base::crc32c::crc32c;
use batch::BatchBuilder;
use perf::client::Connection;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::{DescribeProducersRequest, EndTxnRequest};

pub const TOPIC: &str = "paged";
/// Each writes two batches, and each batch begins a segment. A page has 512 producers or 2,048 segments.
const PRODUCERS: i64 = 1100;
/// The transactional ids take turns, so that none waits for the marker of its last transaction.
const TRANSACTIONAL_IDS: usize = 10;
/// No coordinator has given out such an id.
const FIRST_PRODUCER: i64 = 1 << 40;

/// A page has 2,048 aborted transactions. So many take long, and a directory that is not stored needs fewer.
pub const ABORTS_FOR_A_PAGE: usize = 2100;
pub const ABORTS_FOR_A_TRIAL: usize = 50;

pub fn write(node: &mut Connection, aborts: usize) {
    for number in 0..2 * PRODUCERS {
        let producer = stamp(FIRST_PRODUCER + number % PRODUCERS, 0, (number / PRODUCERS) as i32);
        let batch = record(BEGIN + 10 * number).producer(producer).build();
        produce(node, TOPIC, 0, &batch, None);
    }
    let names: Vec<_> = (0..TRANSACTIONAL_IDS).map(|number| format!("{TOPIC}-{number}")).collect();
    let mut epochs: Vec<_> = names.iter().map(|name| init_producer(node, Some(name))).collect();
    for turn in (0..TRANSACTIONAL_IDS).cycle().take(aborts) {
        let (name, epoch) = (names[turn].as_str(), &mut epochs[turn]);
        let producer = stamp(epoch.producer_id, epoch.producer_epoch, 0);
        produce(node, TOPIC, 0, &record(BEGIN).producer(producer).transactional(true).build(), Some(name));
        let request = EndTxnRequest {
            transactional_id: name.into(),
            producer_id: epoch.producer_id,
            producer_epoch: epoch.producer_epoch,
            committed: false,
            ..Default::default()
        };
        epoch.producer_epoch = insist(node, 5, &request, |it| it.error_code).producer_epoch;
    }
    names.iter().for_each(|name| contents::wait_for_transaction(node, name));
}

fn record(time: i64) -> BatchBuilder {
    let mut batch = BatchBuilder::new();
    batch.append(WallMillis(time), None, Some(b"paged"), &[]);
    batch
}

/// A line for each kind of fact, with the number of facts and a checksum of all of them.
pub fn summary(node: &mut Connection) -> Vec<String> {
    let records = contents::records(node, TOPIC, 0, 0);
    vec![line("batches and records", records), line("aborted", aborted(node)), line("producers", producers(node))]
}

fn line(kind: &str, mut facts: Vec<String>) -> String {
    facts.sort();
    facts.dedup();
    format!("{kind} of {TOPIC}-0 count={} crc={:08x}", facts.len(), crc32c(facts.join("\n").as_bytes()))
}

fn aborted(node: &mut Connection) -> Vec<String> {
    let (mut facts, mut next) = (Vec::new(), 0);
    loop {
        let fetched = fetch(node, TOPIC, 0, next, READ_COMMITTED);
        if next >= fetched.high_watermark {
            return facts;
        }
        let aborted = fetched.aborted_transactions.into_iter().flatten();
        facts.extend(aborted.map(|it| format!("{} {}", it.producer_id, it.first_offset)));
        let records = fetched.records.expect("records");
        next = batch::Batches::new(&records).last().expect("a batch").expect("a whole batch").last_offset().0 + 1;
    }
}

fn producers(node: &mut Connection) -> Vec<String> {
    let topic = TopicRequest { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() };
    let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
    let response = insist(node, 0, &request, |it| it.topics[0].partitions[0].error_code);
    let active = response.topics[0].partitions[0].active_producers.iter();
    active
        .map(|it| format!("{} {} {} {}", it.producer_id, it.producer_epoch, it.last_sequence, it.last_timestamp))
        .collect()
}
