//! The cluster as one client sees it.

use base::{CoreId, NodeId, PartitionId, PartitionIndex};
use view::{Topic, View};
use wire::{ErrorCode, KafkaString};

/// What a response may depend on besides the request.
#[derive(Clone, Copy)]
pub struct ClientView<'a> {
    pub view: &'a View,
    /// This node.
    pub node: NodeId,
    pub cluster_id: &'a str,
    /// The listener that the client is connected to. It gets the brokers' addresses on the same listener (KIP-103).
    pub listener_name: &'a str,
}

/// The address of a broker in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerEndpoint {
    pub node: NodeId,
    pub host: KafkaString,
    pub port: i32,
    pub rack: Option<KafkaString>,
}

impl ClientView<'_> {
    /// The core of this node that leads the partition, or the error for the client.
    pub(crate) fn locate(
        &self,
        topic: Option<&Topic>,
        index: i32,
        by_id: bool,
    ) -> Result<(PartitionId, CoreId), ErrorCode> {
        // A saved view may be older than the topic. With this error the client asks again, and does not take the topic
        // for deleted.
        let missing = |error| if self.view.is_confirmed() { error } else { ErrorCode::NotLeaderOrFollower };
        let unknown = if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
        let topic = topic.ok_or_else(|| missing(unknown))?;
        let partition =
            topic.partition(PartitionIndex(index)).ok_or_else(|| missing(ErrorCode::UnknownTopicOrPartition))?;
        let id = PartitionId { topic: topic.id, index: partition.index };
        // A partition that was just created has no core yet. The client retries.
        let core = self.view.core_of(id).filter(|_| partition.leader == Some(self.node));
        core.map(|core| (id, core)).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// As `locate`, but this node may also follow the partition. As in Kafka, a follower compares the leader epoch of a
    /// request before it says that it does not lead.
    #[inline]
    pub(crate) fn locate_replica(
        &self,
        topic: Option<&Topic>,
        index: i32,
        by_id: bool,
    ) -> Result<(PartitionId, CoreId), ErrorCode> {
        self.locate(topic, index, by_id).or_else(|error| {
            let id = PartitionId { topic: topic.ok_or(error)?.id, index: PartitionIndex(index) };
            self.view.core_of(id).map(|core| (id, core)).ok_or(error)
        })
    }

    /// The brokers in the client's rack that it can reach. `None` if there is none, or if this node is among them.
    pub(crate) fn nearer_brokers(&self, rack: &str) -> Option<Vec<NodeId>> {
        let in_rack = self.view.brokers().filter(|broker| broker.rack.as_deref() == Some(rack));
        let brokers: Vec<NodeId> = in_rack.map(|broker| broker.id).filter(|node| self.is_reachable(*node)).collect();
        (!brokers.is_empty() && !brokers.contains(&self.node)).then_some(brokers)
    }

    pub(crate) fn locate_by_name(&self, topic: &str, index: i32) -> Result<(PartitionId, CoreId), ErrorCode> {
        self.locate(self.view.topic(topic).map(|topic| &**topic), index, false)
    }

    pub(crate) fn locate_replica_by_name(&self, topic: &str, index: i32) -> Result<(PartitionId, CoreId), ErrorCode> {
        self.locate_replica(self.view.topic(topic).map(|topic| &**topic), index, false)
    }

    /// The broker's address on the client's listener. `None` if the broker is fenced, unknown or lacks the listener.
    pub fn endpoint(&self, node: NodeId) -> Option<BrokerEndpoint> {
        self.view.broker(node).filter(|broker| !broker.fenced).and_then(|broker| self.endpoint_of(broker))
    }

    /// The same, also for a fenced broker.
    pub fn endpoint_of(&self, broker: &link::ViewBroker) -> Option<BrokerEndpoint> {
        let (_, host, port, _) = broker.listeners.iter().find(|(name, ..)| name == self.listener_name)?;
        Some(BrokerEndpoint {
            node: broker.id,
            host: KafkaString::from(host.as_str()),
            port: i32::from(*port),
            rack: broker.rack.as_deref().map(KafkaString::from),
        })
    }

    /// The addresses of these brokers, each once. Leaves out those that `endpoint` does not find.
    pub fn endpoints_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<BrokerEndpoint> {
        let mut endpoints: Vec<BrokerEndpoint> = Vec::new();
        for node in nodes {
            if !endpoints.iter().any(|known| known.node == node) {
                endpoints.extend(self.endpoint(node));
            }
        }
        endpoints
    }

    /// All brokers that `endpoint` finds, in the order of their ids.
    pub fn endpoints(&self) -> impl Iterator<Item = BrokerEndpoint> {
        self.view.brokers().filter(|broker| !broker.fenced).filter_map(|broker| self.endpoint_of(broker))
    }

    /// The broker to which clients send admin requests. Each broker forwards them, so if the controller is not among
    /// `endpoints`, this is the own node or another one. -1 if there is none.
    pub fn controller_id(&self) -> i32 {
        let preferred = self.view.controller().into_iter().chain([self.node]).find_map(|node| self.endpoint(node));
        preferred.or_else(|| self.endpoints().next()).map_or(-1, |endpoint| endpoint.node.0)
    }

    /// Whether `endpoint` finds the broker.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        let listens = |broker: &link::ViewBroker| broker.listeners.iter().any(|(name, ..)| name == self.listener_name);
        self.view.broker(node).is_some_and(|broker| !broker.fenced && listens(broker))
    }

    /// As in Kafka, the replicas on brokers that the client cannot reach count too.
    pub fn offline_replicas(&self, partition: &link::ViewPartition) -> Vec<i32> {
        let is_offline = |node: &&NodeId| partition.offline.contains(node) || !self.is_reachable(**node);
        partition.replicas.iter().filter(is_offline).map(|node| node.0).collect()
    }

    /// The error for a topic that the view does not have: `unknown`, or one that makes the client ask again if a saved
    /// view may be older than the topic.
    pub fn missing_topic(&self, unknown: ErrorCode) -> ErrorCode {
        if self.view.is_confirmed() { unknown } else { ErrorCode::LeaderNotAvailable }
    }
}
