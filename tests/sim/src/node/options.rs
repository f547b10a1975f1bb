//! What a simulated node is started with.

use crate::cluster::{CLUSTER, NODE};
use crate::dns::NameServer;
use crate::polling::Polling;
use base::NodeId;
use data_core::MovePolicy;
use nvme_log::OpenOptions;
use settings::{BrokerSettings, NodeConfig};
use std::time::Duration;

pub(super) const MIB: usize = 1 << 20;

pub const MOVE_POLICIES: [MovePolicy; 4] = [
    MovePolicy::ByLoad,
    MovePolicy::Restless(Duration::from_millis(30)),
    MovePolicy::Restless(Duration::from_millis(300)),
    MovePolicy::Restless(Duration::from_secs(2)),
];

/// What tells a node from the others of its cluster.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub id: NodeId,
    pub cluster_id: String,
    pub advertised_host: String,
    pub has_peers: bool,
}

impl NodeIdentity {
    pub fn lone() -> NodeIdentity {
        NodeIdentity { id: NODE, cluster_id: CLUSTER.into(), advertised_host: "localhost".into(), has_peers: false }
    }
}

/// Options that are the same in every run of the node.
#[derive(Clone)]
pub struct NodeOptions {
    pub identity: NodeIdentity,
    pub open: OpenOptions,
    pub receive_bytes: usize,
    pub store_bytes: usize,
    pub broker: BrokerSettings,
    pub name_server: NameServer,
    /// Without this, a turn costs nothing.
    pub has_timed_turns: bool,
    /// With this, the cores poll their card, and each turn takes the time of its counted work.
    pub polls: Option<Polling>,
    /// A supervised start has from so many cores to `open.cores`.
    pub cores_min: u16,
    /// Each start takes one of these.
    pub moves: &'static [MovePolicy],
}

impl NodeOptions {
    pub fn new(open: OpenOptions) -> NodeOptions {
        let broker = NodeConfig::laptop(&[]).expect("the built-in configuration is valid").broker;
        NodeOptions {
            identity: NodeIdentity::lone(),
            open,
            receive_bytes: 8 * MIB,
            store_bytes: 64 * MIB,
            broker,
            name_server: NameServer::default(),
            has_timed_turns: false,
            polls: None,
            cores_min: 1,
            moves: &MOVE_POLICIES,
        }
    }
}
