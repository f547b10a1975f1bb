//! Asks a broker about its groups, and compares the answers with what the members know.

use super::group::Group;
use crate::client::Connection;
use base::SortedSet;
use harness::{NODE_PATIENCE, Result, succeeded, wait};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{ConsumerGroupDescribeRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest};
use wire::{ErrorCode, KafkaString};

pub const GROUP_LOG: &str = "__consumer_offsets";
/// Kafka's default of `offsets.topic.num.partitions`.
pub const GROUP_LOG_PARTITIONS: u8 = 50;
const DESCRIBE_VERSION: i16 = 1;
const FIND_COORDINATOR_VERSION: i16 = 3;
const LIST_GROUPS_VERSION: i16 = 5;
const OFFSET_FETCH_VERSION: i16 = 10;
const GROUPS_PER_REQUEST: usize = 100;

/// Creates `__consumer_offsets` if it is missing, and waits until the broker has loaded all its partitions.
pub fn wait_for_coordinators(broker: SocketAddr) -> Result<()> {
    let mut connection = Connection::open(broker, NODE_PATIENCE)?;
    let request = FindCoordinatorRequest { key: "any".into(), ..Default::default() };
    let is_found = || Ok((connection.call(FIND_COORDINATOR_VERSION, &request)?.error_code == 0).then_some(()));
    wait::until("a coordinator", NODE_PATIENCE, is_found)?;
    // The hash of an id with one character is its code. So each of these ids belongs to another partition.
    let codes = b'A'..b'A' + GROUP_LOG_PARTITIONS;
    let mut loading: Vec<KafkaString> = codes.map(|code| char::from(code).to_string().into()).collect();
    while !loading.is_empty() {
        // Repeated requests for all partitions would take time from the loading.
        let has_one = || Ok(still_loading(&mut connection, &loading[..1])?.is_empty().then_some(()));
        wait::until("a coordinator to load its groups", NODE_PATIENCE, has_one)?;
        loading = still_loading(&mut connection, &loading)?;
    }
    Ok(())
}

/// Returns those of the groups whose coordinators do not serve yet.
fn still_loading(connection: &mut Connection, ids: &[KafkaString]) -> Result<Vec<KafkaString>> {
    let response = connection.call(OFFSET_FETCH_VERSION, &offset_fetch(ids.iter().cloned()))?;
    let mut loading = Vec::new();
    for id in ids {
        let code = response.groups.iter().find(|group| group.group_id == *id).map(|group| group.error_code);
        if code.and_then(ErrorCode::from_code).is_some_and(ErrorCode::is_retriable) {
            loading.push(id.clone());
        } else {
            succeeded("OffsetFetch", code)?;
        }
    }
    Ok(loading)
}

fn offset_fetch(ids: impl IntoIterator<Item = KafkaString>) -> OffsetFetchRequest {
    let all_offsets = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
    OffsetFetchRequest { groups: ids.into_iter().map(all_offsets).collect(), ..Default::default() }
}

pub(super) fn check_descriptions(broker: SocketAddr, groups: &[Group]) -> Result<Duration> {
    let mut connection = Connection::open(broker, NODE_PATIENCE)?;
    let mut waited = Duration::ZERO;
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        let group_ids = groups.iter().map(Group::id).cloned().collect();
        let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let began = Instant::now();
        let response = connection.call(DESCRIBE_VERSION, &request)?;
        waited += began.elapsed();
        for group in groups {
            let found = response.groups.iter().find(|found| found.group_id == *group.id());
            group.check_description(found.ok_or("ConsumerGroupDescribe has left out a group")?)?;
        }
    }
    Ok(waited)
}

pub(super) fn check_offsets(broker: SocketAddr, groups: &[Group]) -> Result<()> {
    let mut connection = Connection::open(broker, NODE_PATIENCE)?;
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        let response = connection.call(OFFSET_FETCH_VERSION, &offset_fetch(groups.iter().map(Group::id).cloned()))?;
        for group in groups {
            let found = response.groups.iter().find(|found| found.group_id == *group.id());
            group.check_offsets(found.ok_or("OffsetFetch has left out a group")?)?;
        }
    }
    Ok(())
}

pub(super) fn check_list(broker: SocketAddr, groups: &[Group]) -> Result<Duration> {
    let mut connection = Connection::open(broker, NODE_PATIENCE)?;
    let began = Instant::now();
    let response = connection.call(LIST_GROUPS_VERSION, &ListGroupsRequest::default())?;
    let waited = began.elapsed();
    succeeded("ListGroups", Some(response.error_code))?;
    let stable = response.groups.iter().filter(|it| &*it.group_state == "Stable" && &*it.group_type == "consumer");
    let stable: SortedSet<_> = stable.map(|listed| &listed.group_id).collect();
    match groups.iter().find(|group| !stable.contains(group.id())) {
        Some(missing) => Err(format!("ListGroups does not name {} as a stable consumer group", missing.id()).into()),
        None => Ok(waited),
    }
}
