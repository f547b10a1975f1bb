//! What one client has learned from Metadata and FindCoordinator.

use crate::multi_node::scenario::COORDINATOR_PARTITIONS;
use base::{GROUP_TOPIC, NodeId, PartitionIndex, TRANSACTION_TOPIC, coordinator_partition};
use std::collections::{BTreeMap, BTreeSet};
use wire::ResponseKind;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{FindCoordinatorRequest, MetadataRequest};
use workloads::VersionedRequest;

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// Something whose broker a client has to look up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Topic(String),
    Group(String),
    Transaction(String),
}

impl Subject {
    pub fn lookup(&self) -> VersionedRequest {
        let find = |key_type, key: &str| {
            VersionedRequest::new(3, FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() })
        };
        match self {
            Subject::Group(group) => find(GROUP_KEY, group),
            Subject::Transaction(id) => find(TRANSACTION_KEY, id),
            Subject::Topic(name) => {
                let topics =
                    Some(vec![MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() }]);
                VersionedRequest::new(
                    12,
                    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() },
                )
            }
        }
    }

    /// The partition whose leader is the coordinator.
    pub fn coordinator_partition(&self) -> Option<(&'static str, PartitionIndex)> {
        match self {
            Subject::Topic(_) => None,
            Subject::Group(group) => Some((GROUP_TOPIC, coordinator_partition(group, COORDINATOR_PARTITIONS))),
            Subject::Transaction(id) => Some((TRANSACTION_TOPIC, coordinator_partition(id, COORDINATOR_PARTITIONS))),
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
    leaders: BTreeMap<(String, i32), Leader>,
    coordinators: BTreeMap<Subject, NodeId>,
    /// What was looked up since the last failure.
    fresh: BTreeSet<Subject>,
    /// What was asked for, and is not fresh.
    wanted: BTreeSet<Subject>,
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
    pub fn learn(&mut self, subject: Subject, response: Option<ResponseKind>) {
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
    }
}
