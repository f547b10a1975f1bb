//! What one client has learned from Metadata and FindCoordinator.

use crate::requests::{find_group_coordinator, find_transaction_coordinator, metadata_of};
use crate::{Checked, VersionedRequest, Violation};
use base::{GROUP_TOPIC, NodeId, PartitionIndex, SortedMap, SortedSet, TRANSACTION_TOPIC, coordinator_partition};
use wire::{ErrorCode, ResponseKind};

/// Something whose broker a client has to look up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Topic(String),
    Group(String),
    Transaction(String),
}

impl Subject {
    pub fn lookup(&self) -> VersionedRequest {
        match self {
            Subject::Group(group) => find_group_coordinator(group),
            Subject::Transaction(id) => find_transaction_coordinator(id),
            Subject::Topic(name) => metadata_of(&[name]),
        }
    }

    /// The partition whose leader is the coordinator.
    pub fn coordinator_partition(&self, partitions: u32) -> Option<(&'static str, PartitionIndex)> {
        match self {
            Subject::Topic(_) => None,
            Subject::Group(group) => Some((GROUP_TOPIC, coordinator_partition(group, partitions))),
            Subject::Transaction(id) => Some((TRANSACTION_TOPIC, coordinator_partition(id, partitions))),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Leader {
    pub node: Option<NodeId>,
    pub epoch: i32,
}

#[derive(Debug, Default)]
pub struct Routes {
    leaders: SortedMap<(String, i32), Leader>,
    coordinators: SortedMap<Subject, NodeId>,
    /// What was looked up since the last failure.
    fresh: SortedSet<Subject>,
    /// What was asked for, and is not fresh.
    wanted: SortedSet<Subject>,
}

impl Routes {
    pub fn leader(&mut self, topic: &str, index: i32) -> Leader {
        self.want(&Subject::Topic(topic.to_owned()));
        self.leaders.get(&(topic.to_owned(), index)).copied().unwrap_or_default()
    }

    pub fn coordinator(&mut self, subject: &Subject) -> Option<NodeId> {
        self.want(subject);
        self.coordinators.get(subject).copied()
    }

    fn want(&mut self, subject: &Subject) {
        if !self.fresh.contains(subject) {
            self.wanted.insert(subject.clone());
        }
    }

    pub fn take_wanted(&mut self) -> Vec<Subject> {
        std::mem::take(&mut self.wanted).into_iter().collect()
    }

    /// A request has failed, so any route may be out of date.
    pub fn distrust(&mut self) {
        self.fresh.clear();
    }

    /// Takes the response to `Subject::lookup`. Without one, the client tries the route that it has.
    pub fn learn(&mut self, subject: Subject, response: Option<ResponseKind>) -> Checked<()> {
        if response.as_ref().is_some_and(is_denied) {
            return Err(Violation(format!("the lookup of {subject:?} is not authorized")));
        }
        match (&subject, response) {
            (Subject::Topic(name), Some(ResponseKind::Metadata(response))) => {
                for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    let leader = self.leaders.entry((name.clone(), partition.partition_index)).or_default();
                    // Like the Java client, it never goes back to an older leader epoch (KIP-320).
                    if partition.leader_epoch >= leader.epoch {
                        leader.epoch = partition.leader_epoch;
                        leader.node = (partition.leader_id >= 0).then_some(NodeId(partition.leader_id));
                    }
                }
            }
            (_, Some(ResponseKind::FindCoordinator(response))) if response.error_code == 0 => {
                self.coordinators.insert(subject.clone(), NodeId(response.node_id));
            }
            _ => {}
        }
        self.fresh.insert(subject);
        Ok(())
    }
}

fn is_denied(lookup: &ResponseKind) -> bool {
    use ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed, TransactionalIdAuthorizationFailed};
    let denials =
        [TopicAuthorizationFailed, GroupAuthorizationFailed, TransactionalIdAuthorizationFailed].map(ErrorCode::code);
    match lookup {
        ResponseKind::Metadata(response) => response.topics.iter().any(|topic| denials.contains(&topic.error_code)),
        ResponseKind::FindCoordinator(response) => denials.contains(&response.error_code),
        _ => false,
    }
}
