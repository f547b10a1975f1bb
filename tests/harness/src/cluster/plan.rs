//! Describes one member of a cluster.

use crate::{Result, java, subject};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Product {
    Pollux,
    Kafka,
}

/// What a member runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Release {
    /// The executable of `subject::program`.
    ThisPollux,
    OtherPollux(PathBuf),
    /// Apache Kafka 4.4, the reference.
    Kafka,
    Kafka39,
}

impl Release {
    pub fn product(&self) -> Product {
        match self {
            Release::ThisPollux | Release::OtherPollux(_) => Product::Pollux,
            Release::Kafka | Release::Kafka39 => Product::Kafka,
        }
    }

    pub(super) fn program(&self) -> Result<Option<PathBuf>> {
        match self {
            Release::ThisPollux | Release::Kafka => Ok(None),
            Release::OtherPollux(path) => subject::executable(path).map(Some),
            Release::Kafka39 => java::jars_of_39().map(Some),
        }
    }
}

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
    /// The number of log directories, if it is not that of `ClusterOptions::drives`.
    pub drives: Option<usize>,
    /// Lines of `server.properties`, such as `broker.rack=a`. They win over those of the cluster.
    pub settings: Vec<String>,
}

impl NodePlan {
    pub fn new(id: i32, product: Product, roles: Roles, quorum: Quorum) -> NodePlan {
        NodePlan { id, product, program: None, roles, quorum, drives: None, settings: Vec::new() }
    }

    /// Fails if the release is not installed.
    pub fn of(id: i32, release: &Release, roles: Roles, quorum: Quorum) -> Result<NodePlan> {
        Ok(NodePlan { program: release.program()?, ..NodePlan::new(id, release.product(), roles, quorum) })
    }
}

/// The listeners of a node id. They stay when another member takes that id.
#[derive(Clone, Copy)]
pub struct Listeners {
    pub broker: SocketAddr,
    pub controller: SocketAddr,
}
