//! How a controller is set up, and how much one event may do.

use base::{NodeId, SortedMap};
use image::{FeatureRange, MetadataRecord};
use settings::BrokerSettings;
use std::time::Duration;

/// The most records in one batch of the metadata log. Also the most partitions that one request may create.
pub const RECORDS_MAX: usize = 10_000;

/// The most bytes of ACLs, credentials or quotas in one request. With their framing, they fit into a batch of 8 MiB.
pub(crate) const BATCH_BYTES_MAX: usize = 7 << 20;

/// The most partitions that one event visits in a fence, a handover or a round of elections. The next event continues
/// with the rest. That keeps the events short, also on the nodes that apply the records.
pub const SWEEP_MAX: usize = 128;

#[derive(Clone, Debug)]
pub struct ControllerOptions {
    pub node: NodeId,
    pub cluster_id: String,
    /// The voters of the quorum. All of them must have registered before a feature level is raised.
    pub quorum_nodes: Vec<NodeId>,
    pub settings: BrokerSettings,
    /// The feature levels that this node supports.
    pub supported_features: SortedMap<String, FeatureRange>,
    /// The first records of a new cluster, from the bootstrap snapshot that `pollux format` wrote. See
    /// `bootstrap_records`.
    pub bootstrap: Vec<MetadataRecord>,
    /// A broker that sends no heartbeat for this long is fenced (broker.session.timeout.ms).
    pub session_timeout: Duration,
    /// `None` if auto.leader.rebalance.enable is false.
    pub leader_balance_interval: Option<Duration>,
    pub unclean_election_interval: Duration,
    /// How often the controller writes a NoOpRecord, so that the other nodes of the quorum see the log move
    /// (metadata.max.idle.interval.ms).
    pub idle_interval: Option<Duration>,
    /// Whether a fenced broker may register again before its old session has ended. Kafka's controller makes it wait.
    pub fenced_may_reregister: bool,
}
