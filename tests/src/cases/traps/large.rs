//! Requests, responses and groups of unusual size. Kafka accepts requests up to `socket.request.max.bytes`, and
//! groups up to the batch size of `__consumer_offsets`.

use super::groups::coordinated;
use super::nodes::set_topic;
use crate::cases::case::CaseContext;
use crate::node::BrokerOptions;
use crate::raw::RawConnection;
use crate::topics::create;
use crate::{Result, wait};
use base::SortedMap;
use bytes::Bytes;
use perf::client::Connection;
use serde_json::{Value, json};
use std::time::Duration;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::*;
use wire::{KafkaString, RequestKind};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[("trap/large-requests", large_requests), ("trap/large-groups", large_groups)];

const PATIENCE: Duration = Duration::from_secs(60);
const JOIN: i16 = 5;
const SYNC: i16 = 3;
const DESCRIBE: i16 = 5;
/// Each name has 245 characters, so a request has 1.2 MB.
const NAMES: usize = 5000;

fn names(context: &CaseContext<'_>) -> Vec<KafkaString> {
    let name = |number| format!("{:x<240}{number:05}", context.name("large"));
    (0..NAMES).map(|number| KafkaString::from(name(number))).collect()
}

/// Counts each error code in a response. Returns other results as they are.
fn errors(answer: &Value) -> Value {
    fn count(value: &Value, counts: &mut SortedMap<String, usize>) {
        match value {
            Value::Array(values) => values.iter().for_each(|value| count(value, counts)),
            Value::Object(fields) => {
                for (name, value) in fields {
                    if name == "ErrorCode" {
                        *counts.entry(value.to_string()).or_default() += 1;
                    }
                    count(value, counts);
                }
            }
            _ => {}
        }
    }
    let mut counts = SortedMap::new();
    count(answer, &mut counts);
    if answer["answer"].is_null() { answer.clone() } else { json!(counts) }
}

/// One large request for each API of the group coordinator.
fn of_groups(group: &KafkaString, names: &[KafkaString]) -> Vec<(i16, RequestKind)> {
    let committed = names.iter().map(|name| offset_commit_request::OffsetCommitRequestTopic {
        name: name.clone(),
        partitions: vec![Default::default()],
        ..Default::default()
    });
    let commit = OffsetCommitRequest {
        group_id: group.clone(),
        generation_id_or_member_epoch: -1,
        topics: committed.collect(),
        ..Default::default()
    };
    let fetched = names.iter().map(|name| offset_fetch_request::OffsetFetchRequestTopic {
        name: name.clone(),
        partition_indexes: vec![0],
        ..Default::default()
    });
    let fetch = OffsetFetchRequest { group_id: group.clone(), topics: Some(fetched.collect()), ..Default::default() };
    let deleted = names.iter().map(|name| offset_delete_request::OffsetDeleteRequestTopic {
        name: name.clone(),
        partitions: vec![Default::default()],
    });
    let delete = OffsetDeleteRequest { group_id: group.clone(), topics: deleted.collect() };
    vec![
        (7, commit.into()),
        (5, fetch.into()),
        (0, delete.into()),
        (DESCRIBE, DescribeGroupsRequest { groups: names.to_vec(), ..Default::default() }.into()),
        (2, DeleteGroupsRequest { groups_names: names.to_vec(), ..Default::default() }.into()),
        (4, FindCoordinatorRequest { coordinator_keys: names.to_vec(), ..Default::default() }.into()),
    ]
}

/// One large request for each API about topics.
fn of_topics(names: &[KafkaString]) -> Vec<(i16, RequestKind)> {
    let timeout_ms = 10_000;
    let created = names.iter().map(|name| create_topics_request::CreatableTopic {
        name: name.clone(),
        num_partitions: 0,
        replication_factor: 1,
        ..Default::default()
    });
    let grown = names.iter().map(|name| create_partitions_request::CreatePartitionsTopic {
        name: name.clone(),
        count: 2,
        ..Default::default()
    });
    let described = names.iter().map(|name| describe_configs_request::DescribeConfigsResource {
        resource_type: 2,
        resource_name: name.clone(),
        ..Default::default()
    });
    let altered = names.iter().map(|name| incremental_alter_configs_request::AlterConfigsResource {
        resource_type: 2,
        resource_name: name.clone(),
        ..Default::default()
    });
    vec![
        (3, DeleteTopicsRequest { topic_names: names.to_vec(), timeout_ms, ..Default::default() }.into()),
        (7, CreateTopicsRequest { topics: created.collect(), timeout_ms, ..Default::default() }.into()),
        (3, CreatePartitionsRequest { topics: grown.collect(), timeout_ms, ..Default::default() }.into()),
        (1, DescribeConfigsRequest { resources: described.collect(), ..Default::default() }.into()),
        (1, IncrementalAlterConfigsRequest { resources: altered.collect(), ..Default::default() }.into()),
    ]
}

fn large_requests(context: &mut CaseContext<'_>) -> Result<Value> {
    let (mut raw, group) = (context.raw(), context.name("large-group"));
    coordinated(&mut raw, &group)?;
    let (names, group) = (names(context), KafkaString::from(group));
    let mut found = SortedMap::new();
    for (version, request) in [of_groups(&group, &names), of_topics(&names)].concat() {
        found.insert(request.api().name().to_owned(), errors(&raw.ask(version, &request)?));
    }
    // A commit that does not fit into one batch of `__consumer_offsets` must get an error.
    let committed = context.name("committed");
    create(&mut raw, &committed, 1, &[])?;
    let partition = offset_commit_request::OffsetCommitRequestPartition {
        committed_metadata: Some("m".repeat(4000).into()),
        ..Default::default()
    };
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: committed.into(),
        partitions: vec![partition; 300],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group,
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    found.insert("much metadata".to_owned(), errors(&raw.ask(7, &request.into())?));
    Ok(json!(found))
}

/// One member joins with `bytes` of metadata and sends an assignment of the same size. Returns the length of the
/// metadata in the response, and the error code of the SyncGroup.
fn settle(context: &CaseContext<'_>, node: &RawConnection, group: &str, bytes: usize) -> Result<(usize, i16)> {
    let mut connection = Connection::open(node.address(), PATIENCE)?;
    let group = KafkaString::from(context.name(group));
    let protocol =
        JoinGroupRequestProtocol { name: "range".into(), metadata: Bytes::from(vec![1; bytes]), ..Default::default() };
    let mut request = JoinGroupRequest {
        group_id: group.clone(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    request.member_id = connection.call(JOIN, &request)?.member_id.detached();
    let joined = connection.call(JOIN, &request)?;
    let assignment = SyncGroupRequestAssignment {
        member_id: request.member_id.clone(),
        assignment: Bytes::from(vec![2; bytes]),
        ..Default::default()
    };
    let sync = SyncGroupRequest {
        group_id: group,
        generation_id: joined.generation_id,
        member_id: request.member_id,
        assignments: vec![assignment],
        ..Default::default()
    };
    let told = joined.members.first().map_or(0, |member| member.metadata.len());
    Ok((told, connection.call(SYNC, &sync)?.error_code))
}

fn large_groups(context: &mut CaseContext<'_>) -> Result<Value> {
    let offsets = "__consumer_offsets";
    let settings = [("group.initial.rebalance.delay.ms", "0")];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut node = context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })?;
    let mut raw = RawConnection::new(node.address());
    coordinated(&mut raw, &context.name("kept"))?;
    let before = settle(context, &raw, "refused", 900_000)?;
    // Brokers apply a changed setting a moment after the response.
    let mut attempt = 0;
    let mut settles = |raw: &RawConnection, bytes: usize, wanted: bool| {
        wait::until("the setting to be in force", PATIENCE, || {
            attempt += 1;
            let settled = settle(context, raw, &format!("attempt-{attempt}"), bytes)?;
            Ok(((settled.1 == 0) == wanted).then_some(settled))
        })
    };
    set_topic(&mut raw, offsets, "max.message.bytes", "8000000")?;
    let larger = settles(&raw, 900_000, true)?;
    let kept = settle(context, &raw, "kept", 3_000_000)?;
    set_topic(&mut raw, offsets, "max.message.bytes", "2000")?;
    let smaller = settles(&raw, 1500, false)?;
    // A restarted broker reads the group again, though the setting has changed.
    node.stop()?;
    node.start()?;
    let mut raw = RawConnection::new(node.address());
    coordinated(&mut raw, &context.name("kept"))?;
    let mut connection = Connection::open(node.address(), PATIENCE)?;
    let request = DescribeGroupsRequest { groups: vec![context.name("kept").into()], ..Default::default() };
    let described = connection.call(DESCRIBE, &request)?;
    let member = described.groups.first().and_then(|group| group.members.first());
    let sizes = member.map(|member| (member.member_metadata.len(), member.member_assignment.len()));
    node.stop()?;
    Ok(json!({ "before": before, "larger": larger, "kept": kept, "smaller": smaller, "read again": sizes }))
}
