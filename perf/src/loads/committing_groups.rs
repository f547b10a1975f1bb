//! Groups that commit offsets in rounds, and check later that a node still has them.

use crate::client::Connection;
use crate::restarts::CoordinatorState;
use harness::topics::prepare_topic;
use harness::{NODE_PATIENCE, Result, succeeded, wait};
use std::net::SocketAddr;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use wire::{ErrorCode, KafkaString};

/// The topic whose offsets are committed.
const TOPIC: &str = "consumed";
/// The newest version of OffsetCommit and OffsetFetch that names topics.
const VERSION: i16 = 9;
const FIND_COORDINATOR_VERSION: i16 = 3;
/// Each connection has one request in flight.
const CONNECTIONS: usize = 100;

pub struct CommittingGroups {
    broker: SocketAddr,
    groups: u32,
    /// Partitions in each request.
    partitions: i32,
    /// In each round, every group has committed all its partitions.
    rounds: u64,
}

impl CommittingGroups {
    /// Creates the consumed topic and `__consumer_offsets`, and waits until all coordinators serve.
    pub fn new(broker: SocketAddr, groups: u32, partitions: i32) -> Result<CommittingGroups> {
        prepare_topic(broker, TOPIC, partitions, &[])?;
        let mut connection = Connection::open(broker, NODE_PATIENCE)?;
        let request = FindCoordinatorRequest { key: group_id(0), ..Default::default() };
        let is_found = || Ok((connection.call(FIND_COORDINATOR_VERSION, &request)?.error_code == 0).then_some(()));
        wait::until("a coordinator", NODE_PATIENCE, is_found)?;
        let groups = CommittingGroups { broker, groups, partitions, rounds: 0 };
        groups.wait_for_offsets()?;
        Ok(groups)
    }

    pub fn commit(&mut self, rounds: u64) -> Result<()> {
        let open = |_| Connection::open(self.broker, NODE_PATIENCE);
        let mut connections =
            (0..CONNECTIONS.min(self.groups as usize)).map(open).collect::<std::result::Result<Vec<_>, _>>()?;
        let groups: Vec<u32> = (0..self.groups).collect();
        for _ in 0..rounds {
            self.rounds += 1;
            for groups in groups.chunks(CONNECTIONS) {
                let mut sent = Vec::new();
                for (connection, group) in connections.iter_mut().zip(groups) {
                    sent.push(connection.send(VERSION, &self.commit_request(*group))?);
                }
                for (connection, correlation) in connections.iter_mut().zip(sent) {
                    let response = connection.receive::<OffsetCommitRequest>(VERSION, correlation)?;
                    let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
                    succeeded("OffsetCommit", codes.max_by_key(|code| *code != 0))?;
                }
            }
        }
        Ok(())
    }

    /// The offsets of the last round. No two commits have the same offset.
    fn offsets(&self, group: u32) -> impl Iterator<Item = (i32, i64)> {
        let first = (self.rounds as i64 * i64::from(self.groups) + i64::from(group)) * i64::from(self.partitions);
        (0..self.partitions).zip(first..).filter(|_| self.rounds > 0)
    }

    fn commit_request(&self, group: u32) -> OffsetCommitRequest {
        let partitions = self.offsets(group).map(|(partition_index, committed_offset)| OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        });
        let (name, partitions) = (KafkaString::from_static(TOPIC), partitions.collect());
        let topics = vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }];
        OffsetCommitRequest { group_id: group_id(group), topics, ..Default::default() }
    }

    /// Waits until the node has returned the offsets of every group. Fails unless they are those of the last round.
    fn wait_for_offsets(&self) -> Result<()> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let mut missing: Vec<u32> = (0..self.groups).collect();
        while !missing.is_empty() {
            // Repeated requests for all groups would take time from the loading.
            let has_one = || Ok(self.fetch(&mut connection, &missing[..1])?.is_empty().then_some(()));
            wait::until("a coordinator to load its groups", NODE_PATIENCE, has_one)?;
            missing = self.fetch(&mut connection, &missing)?;
        }
        Ok(())
    }

    /// Checks the offsets of these groups. Returns the groups whose coordinators do not serve yet.
    fn fetch(&self, connection: &mut Connection, groups: &[u32]) -> Result<Vec<u32>> {
        let wanted =
            |group: &u32| OffsetFetchRequestGroup { group_id: group_id(*group), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: groups.iter().map(wanted).collect(), ..Default::default() };
        let mut results = connection.call(VERSION, &request)?.groups;
        results.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        if results.len() != groups.len() {
            return Err(format!("OffsetFetch answered for {} of {} groups", results.len(), groups.len()).into());
        }
        let mut missing = Vec::new();
        for (group, result) in groups.iter().zip(results) {
            if ErrorCode::from_code(result.error_code).is_some_and(ErrorCode::is_retriable) {
                missing.push(*group);
                continue;
            }
            succeeded("OffsetFetch", Some(result.error_code))?;
            let partitions = result.topics.iter().flat_map(|topic| &topic.partitions);
            if !partitions.map(|it| (it.partition_index, it.committed_offset)).eq(self.offsets(*group)) {
                return Err(format!("group {group} has other offsets than it committed last: {result:?}").into());
            }
        }
        Ok(missing)
    }
}

impl CoordinatorState for CommittingGroups {
    fn change(&mut self) -> Result<()> {
        self.commit(1)
    }

    fn wait_until_served(&self) -> Result<()> {
        self.wait_for_offsets()
    }
}

/// The ids have the order of the numbers.
fn group_id(group: u32) -> KafkaString {
    format!("g{group:010}").into()
}
