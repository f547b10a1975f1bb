//! Describes one member of a cluster.

use crate::cluster::member::Product;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Roles {
    Both,
    Broker,
    Controller,
}

/// How a node learns who the voters are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quorum {
    /// `controller.quorum.voters` names the nodes 1 to 3.
    Static,
    /// `--initial-controllers` names the nodes 1 to 3.
    Initial,
    /// `--standalone`: the node is the first voter.
    Standalone,
    /// `--no-initial-controllers`: the node asks the controllers that the cluster has when it is configured.
    Joining,
}

/// What a member runs, and how it is configured.
#[derive(Clone, Debug)]
pub struct NodePlan {
    pub id: i32,
    pub product: Product,
    /// Another executable of Pollux, or another folder with the jars of Kafka.
    pub program: Option<PathBuf>,
    pub roles: Roles,
    pub quorum: Quorum,
    /// Lines of `server.properties`, such as `broker.rack=a`. They win over those of the cluster.
    pub settings: Vec<String>,
}

impl NodePlan {
    pub fn new(id: i32, product: Product, roles: Roles, quorum: Quorum) -> NodePlan {
        NodePlan { id, product, program: None, roles, quorum, settings: Vec::new() }
    }
}

/// The listeners of a node id. They stay when another member takes that id.
#[derive(Clone, Copy)]
pub(crate) struct Listeners {
    pub broker: SocketAddr,
    pub controller: SocketAddr,
}
