//! The *view*: the metadata of the whole cluster that clients may see.

use crate::assignments::Provenance;
use crate::security::SecurityChange;
use base::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, Uuid};
use serde::{Deserialize, Serialize};

/// Part of an image or of a delta. An image replaces the whole view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ViewPart {
    pub provenance: Provenance,
    /// True in each part of an image.
    pub is_whole: bool,
    pub last: bool,
    pub changes: Vec<ViewChange>,
}

/// Saved views have the numbers of these variants, so a new one goes last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ViewChange {
    Broker(ViewBroker),
    BrokerRemoved(NodeId),
    Topic(ViewTopic),
    TopicRemoved(TopicId),
    /// The new state of some partitions of a known topic.
    Partitions {
        topic: TopicId,
        partitions: Vec<ViewPartition>,
    },
    /// All settings that are set for a resource. Empty if none is left.
    Config {
        resource: ConfigResource,
        entries: Vec<(String, String)>,
    },
    /// All finalized feature levels, and the metadata offset at which they are valid.
    Features {
        epoch: i64,
        levels: Vec<(String, i16)>,
    },
    /// The controller that clients get from Metadata and DescribeCluster.
    Controller(Option<NodeId>),
    Security(SecurityChange),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConfigResource {
    Topic(String),
    Broker(NodeId),
    /// The defaults of all brokers. Kafka names this resource "".
    BrokerDefault,
    Group(String),
    ClientMetrics(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewBroker {
    pub id: NodeId,
    pub epoch: BrokerEpoch,
    pub incarnation: Uuid,
    pub rack: Option<String>,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// Listener name, host, port, security protocol.
    pub listeners: Vec<(String, String, u16, i16)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewTopic {
    pub id: TopicId,
    pub name: String,
    pub partitions: Vec<ViewPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewPartition {
    pub index: PartitionIndex,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    pub eligible_leader_replicas: Vec<NodeId>,
    pub last_known_elr: Vec<NodeId>,
    /// Replicas whose broker is not registered or whose directory failed.
    pub offline: Vec<NodeId>,
}
