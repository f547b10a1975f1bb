//! Describes what a client finds on a node, with one fact on a line.

use super::paged;
use super::requests::*;
use super::workload::{BEGIN, OPEN, TIERED, TIERING_FROM, TRANSACTIONS_FROM};
use crate::common::until;
use base::crc32c::crc32c;
use batch::{BatchView, Batches, Records};
use perf::client::Connection;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::{
    DescribeConfigsRequest, DescribeTransactionsRequest, ListGroupsRequest, ListTransactionsRequest, MetadataRequest,
    OffsetFetchRequest,
};

const TOPIC_RESOURCE: i8 = 2;
pub const BROKER_RESOURCE: i8 = 4;
/// The sources of settings that the metadata log stores: those of a topic, a broker, and all brokers.
const STORED_SOURCES: [i8; 3] = [1, 2, 3];
const REMOTE_METADATA: &str = "__remote_log_metadata";

/// `format` is the media format that the data was written in.
pub fn contents(node: &mut Connection, format: u32) -> Vec<String> {
    let metadata = node.call(12, &MetadataRequest { topics: None, ..Default::default() }).expect("a response");
    let mut lines = vec![format!("cluster {}", metadata.cluster_id.as_deref().expect("an id"))];
    lines.extend(settings(node, BROKER_RESOURCE, "1"));
    let mut topics = metadata.topics;
    topics.sort_by(|one, other| one.name.as_deref().cmp(&other.name.as_deref()));
    for topic in &topics {
        let name: &str = topic.name.as_deref().expect("a name");
        lines.push(format!("topic {name} id={} partitions={}", topic.topic_id, topic.partitions.len()));
        lines.extend(settings(node, TOPIC_RESOURCE, name));
        // The coordinators write to their topics at any time. Groups and transactions show what these hold.
        // The remote records show what their metadata holds.
        for index in (0..topic.partitions.len() as i32).filter(|_| !topic.is_internal && name != REMOTE_METADATA) {
            lines.extend(if name == paged::TOPIC { paged::summary(node) } else { partition(node, name, index) });
        }
    }
    lines.extend(groups(node));
    if format >= TRANSACTIONS_FROM {
        lines.extend(transactions(node));
    }
    if format >= TIERING_FROM {
        for timestamp in [EARLIEST_LOCAL, BEGIN, BEGIN + 1_000_000] {
            lines.push(format!("search {TIERED}-0 {timestamp} offset={}", list_offset(node, TIERED, 0, timestamp)));
        }
    }
    lines
}

/// As `contents`, for many records: a line for each partition, and one for all groups.
pub fn summary(node: &mut Connection) -> Vec<String> {
    let digest = |lines: Vec<String>| format!("lines={} crc={:08x}", lines.len(), crc32c(lines.concat().as_bytes()));
    let mut lines = vec![format!("groups {}", digest(groups(node)))];
    for (topic, index) in partitions(node) {
        lines.push(format!("partition {topic}-{index} {}", digest(records(node, &topic, index, 0))));
    }
    lines
}

/// All partitions but those of the coordinators.
pub fn partitions(node: &mut Connection) -> Vec<(String, i32)> {
    let metadata = node.call(12, &MetadataRequest { topics: None, ..Default::default() }).expect("a response");
    let mut partitions = Vec::new();
    for topic in metadata.topics.iter().filter(|topic| !topic.is_internal) {
        let name: &str = topic.name.as_deref().expect("a name");
        partitions.extend((0..topic.partitions.len() as i32).map(|index| (name.to_owned(), index)));
    }
    partitions.sort();
    partitions
}

/// Aborts the open transaction, as its timeout may have done already. The result is the same in both cases.
pub fn abort_open_transaction(node: &mut Connection) {
    init_producer(node, Some(OPEN));
    wait_for_transaction(node, OPEN);
}

/// Waits until all markers of a transaction are written.
pub fn wait_for_transaction(node: &mut Connection, name: &str) {
    let request = DescribeTransactionsRequest { transactional_ids: vec![name.into()], ..Default::default() };
    until("the end of a transaction", || {
        let response = insist(node, 0, &request, |it| it.transaction_states[0].error_code);
        (!response.transaction_states[0].transaction_state.starts_with("Prepare")).then_some(())
    });
}

fn settings(node: &mut Connection, resource_type: i8, name: &str) -> Vec<String> {
    let resource = DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: None,
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = insist(node, 4, &request, |it| it.results[0].error_code);
    let stored = response.results[0].configs.iter().filter(|setting| STORED_SOURCES.contains(&setting.config_source));
    sorted(stored.map(|it| format!("setting of {name}: {}={}", &*it.name, it.value.as_deref().unwrap_or("null"))))
}

fn partition(node: &mut Connection, topic: &str, index: i32) -> Vec<String> {
    let start = list_offset(node, topic, index, EARLIEST);
    let fetched = fetch(node, topic, index, start, READ_COMMITTED);
    let (stable, end) = (fetched.last_stable_offset, fetched.high_watermark);
    let mut lines = vec![format!("partition {topic}-{index} start={start} stable={stable} end={end}")];
    let aborted = (start..stable).flat_map(|from| fetch(node, topic, index, from, READ_COMMITTED).aborted_transactions);
    let aborted =
        aborted.flatten().map(|it| format!("aborted {topic}-{index} {} producer={}", it.first_offset, it.producer_id));
    lines.extend(sorted(aborted));
    lines.extend(records(node, topic, index, start));
    lines
}

/// A line for each batch and each record from an offset on.
pub fn records(node: &mut Connection, topic: &str, index: i32, mut next: i64) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let fetched = fetch(node, topic, index, next, READ_UNCOMMITTED);
        if next >= fetched.high_watermark {
            return lines;
        }
        let before = next;
        for batch in Batches::new(&fetched.records.unwrap_or_default()) {
            let batch = batch.expect("a whole batch");
            lines.extend(batch_lines(&format!("{topic}-{index}"), &batch));
            next = batch.last_offset().0 + 1;
        }
        assert!(next > before, "{topic}-{index} has nothing at offset {next}");
    }
}

fn batch_lines(partition: &str, batch: &BatchView<'_>) -> Vec<String> {
    let (base, codec) = (batch.base_offset().0, batch.codec().expect("a codec"));
    let producer = batch.producer().map_or(-1, |stamp| stamp.id.0);
    let mut lines = Vec::new();
    // The marker of the open transaction is written after the upgrade, with the time and the epochs of that run.
    let is_new = batch.is_control() && partition.starts_with(OPEN);
    if !is_new {
        // This checksum covers every byte of the batch, with all timestamps and headers.
        let (epoch, crc) = (batch.partition_leader_epoch().0, crc32c(batch.bytes()));
        lines
            .push(format!("batch {partition} {base} epoch={epoch} {} producer={producer} crc={crc:08x}", codec.name()));
    }
    let inflated =
        (codec != batch::Codec::None).then(|| batch::inflate(codec, batch.body(), 16 << 20).expect("intact"));
    for record in Records::new(inflated.as_deref().unwrap_or(batch.body()), batch.records_count()) {
        let record = record.expect("a record");
        let offset = base + i64::from(record.offset_delta);
        let key = record.key.map_or("null".to_owned(), |key| key.escape_ascii().to_string());
        let value = record.value.map_or("null".to_owned(), |value| format!("{}/{:08x}", value.len(), crc32c(value)));
        lines.push(match batch.is_control() {
            true => format!("marker {partition} {offset} producer={producer} key={key}"),
            false => {
                format!("record {partition} {offset} key={key} value={value} headers={}", record.headers().count())
            }
        });
    }
    lines
}

fn groups(node: &mut Connection) -> Vec<String> {
    let mut lines = Vec::new();
    for group in insist(node, 4, &ListGroupsRequest::default(), |it| it.error_code).groups {
        let request = OffsetFetchRequest { group_id: group.group_id.clone(), topics: None, ..Default::default() };
        for topic in insist(node, 7, &request, |it| it.error_code).topics {
            for it in &topic.partitions {
                let (partition, note) = (format!("{}-{}", &*topic.name, it.partition_index), it.metadata.as_deref());
                lines.push(format!("group {} {partition} offset={} {note:?}", &*group.group_id, it.committed_offset));
            }
        }
    }
    sorted(lines.into_iter())
}

fn transactions(node: &mut Connection) -> Vec<String> {
    let listed = insist(node, 0, &ListTransactionsRequest::default(), |it| it.error_code).transaction_states;
    sorted(listed.iter().map(|it| {
        format!("transaction {} producer={} {}", &*it.transactional_id, it.producer_id, &*it.transaction_state)
    }))
}

fn sorted(lines: impl Iterator<Item = String>) -> Vec<String> {
    lines.collect::<base::SortedSet<_>>().into_iter().collect()
}
