//! Reads and edits the throttles of many topics and nodes with few requests.

use crate::admin::settings::SettingEntry;
use crate::cluster::{Cluster, Target};
use crate::error::{ErrorKind, Result, Subject, check};
use balancer::{StoredThrottles, ThrottleEdit, ThrottleHolder, throttle_request};
use wire::KafkaString;
use wire::messages::DescribeConfigsRequest;
use wire::messages::describe_configs_request::DescribeConfigsResource;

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

pub(super) fn read_throttles(cluster: &mut Cluster, holders: &[ThrottleHolder]) -> Result<StoredThrottles> {
    let resource = |holder: &ThrottleHolder| {
        let (resource_type, resource_name) = holder.resource();
        let configuration_keys = Some(holder.settings().map(KafkaString::from).into());
        DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() }
    };
    let mut stored = StoredThrottles::new();
    for holders in holders.chunk_by(share_request).flat_map(|holders| holders.chunks(ITEMS_PER_REQUEST)) {
        let request =
            DescribeConfigsRequest { resources: holders.iter().map(resource).collect(), ..Default::default() };
        for result in cluster.call(target(&holders[0]), 4, &request)?.results {
            let holder =
                checked(&holders[0], &result.resource_name, result.error_code, result.error_message.as_deref())?;
            let own = |name: &str| {
                let entry = SettingEntry::read(result.configs.iter().find(|config| config.name == name)?);
                matches!(entry.source, "topic" | "node" | "cluster").then(|| entry.value.unwrap_or_default())
            };
            stored.extend(holder.map(|holder| (holder, holders[0].settings().map(own))));
        }
    }
    Ok(stored)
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
