//! Reads the settings of many topics and nodes with few requests, and edits their throttles.

use crate::settings::SettingEntry;
use balancer::{RecordRules, StoredThrottles, ThrottleEdit, ThrottleHolder, throttle_request};
use base::SortedMap;
use client::{ClientResult as Result, Cluster, ErrorKind, Subject, Target, check};
use wire::KafkaString;
use wire::messages::DescribeConfigsRequest;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResult;

pub(super) const DRIVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const ITEMS_PER_REQUEST: usize = 1_000;

/// Only a node itself serves its settings.
fn target(holder: &ThrottleHolder) -> Target<'static> {
    if let ThrottleHolder::Node(id) = holder { Target::Node(*id) } else { Target::Any }
}

fn share_request(one: &ThrottleHolder, other: &ThrottleHolder) -> bool {
    one == other || matches!((one, other), (ThrottleHolder::Topic(_), ThrottleHolder::Topic(_)))
}

/// The holder of a result, in a request that began with `first`. `None` if the topic was deleted.
fn checked(
    first: &ThrottleHolder,
    name: &KafkaString,
    code: i16,
    message: Option<&str>,
) -> Result<Option<ThrottleHolder>> {
    let (subject, holder) = match first {
        ThrottleHolder::Node(id) => (Subject::Node(*id), first.clone()),
        ThrottleHolder::Topic(_) => (Subject::Topic(name), ThrottleHolder::Topic(name.clone())),
    };
    match check(code, message, subject) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(|()| Some(holder)),
    }
}

/// Makes one request, which the holders have to share.
fn describe(
    cluster: &mut Cluster,
    holders: &[ThrottleHolder],
    names: &[&str],
) -> Result<Vec<(ThrottleHolder, DescribeConfigsResult)>> {
    let resource = |holder: &ThrottleHolder| {
        let (resource_type, resource_name) = holder.resource();
        let configuration_keys = Some(names.iter().copied().map(KafkaString::from).collect());
        DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() }
    };
    let request = DescribeConfigsRequest { resources: holders.iter().map(resource).collect(), ..Default::default() };
    let mut found = Vec::new();
    for result in cluster.call(target(&holders[0]), 4, &request)?.results {
        let holder = checked(&holders[0], &result.resource_name, result.error_code, result.error_message.as_deref())?;
        found.extend(holder.map(|holder| (holder, result)));
    }
    Ok(found)
}

fn entry(result: &DescribeConfigsResult, name: &str) -> Option<SettingEntry> {
    result.configs.iter().find(|config| config.name == name).map(SettingEntry::read)
}

/// A value that the cluster stores. It is empty if the broker hides it.
fn stored_value(result: &DescribeConfigsResult, name: &str) -> Option<String> {
    let entry = entry(result, name)?;
    matches!(entry.source, "topic" | "node" | "cluster").then(|| entry.value.unwrap_or_default())
}

pub(super) fn read_throttles(cluster: &mut Cluster, holders: &[ThrottleHolder]) -> Result<StoredThrottles> {
    let mut stored = StoredThrottles::new();
    for holders in holders.chunk_by(share_request).flat_map(|holders| holders.chunks(ITEMS_PER_REQUEST)) {
        let names = holders[0].settings();
        for (holder, result) in describe(cluster, holders, &names)? {
            stored.insert(holder, names.map(|name| stored_value(&result, name)));
        }
    }
    Ok(stored)
}

/// The throttle of the moves between the drives of a broker.
pub(super) fn read_drive_rate(cluster: &mut Cluster, node: i32) -> Result<Option<String>> {
    let found = describe(cluster, &[ThrottleHolder::Node(node)], &[DRIVE_RATE])?;
    Ok(found.iter().find_map(|(_, result)| stored_value(result, DRIVE_RATE)))
}

/// What these topics set themselves. Deleted topics are left out.
pub(super) fn read_topic_rules(
    cluster: &mut Cluster,
    topics: &[ThrottleHolder],
) -> Result<SortedMap<KafkaString, RecordRules>> {
    let mut rules = SortedMap::new();
    for topics in topics.chunks(ITEMS_PER_REQUEST) {
        for (_, result) in describe(cluster, topics, &Vec::from_iter(RecordRules::topic_settings()))? {
            let own = |name: &str| entry(&result, name).filter(|entry| entry.source == "topic")?.value;
            rules.insert(result.resource_name.detached(), RecordRules::of_topic(&own));
        }
    }
    Ok(rules)
}

pub(super) fn edit_throttles(cluster: &mut Cluster, edits: &[ThrottleEdit]) -> Result<()> {
    let requests = edits.chunk_by(|one, next| share_request(&one.holder, &next.holder));
    for edits in requests.flat_map(|edits| edits.chunks(ITEMS_PER_REQUEST)) {
        for result in cluster.call(target(&edits[0].holder), 1, &throttle_request(edits))?.responses {
            checked(&edits[0].holder, &result.resource_name, result.error_code, result.error_message.as_deref())?;
        }
    }
    Ok(())
}
