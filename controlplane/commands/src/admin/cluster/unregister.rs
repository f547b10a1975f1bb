//! `pollux cluster unregister`.

use crate::admin::context::{Context, counted};
use admin_client::{Node, NodeState};
use client::{ClientResult, Cluster, ErrorKind};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster unregister 4
  pollux cluster unregister 3 --controller    # node 3 goes on as a broker")]
pub(super) struct Unregister {
    /// The node.id.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// Remove only its registration as a broker.
    #[arg(long, conflicts_with = "controller")]
    broker: bool,
    /// Remove only its registration as a controller.
    #[arg(long)]
    controller: bool,
    /// Unregister a broker although partitions still name it as a replica.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The registrations that were removed.
#[derive(Serialize)]
struct Unregistered {
    id: i32,
    broker: bool,
    controller: bool,
}

impl Unregister {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let id = self.node;
        let nodes = context.work("Asking the nodes", admin_client::check_health)?.nodes;
        if let Some(reason) = nodes.iter().find(|node| node.id == id).and_then(|node| self.obstacle(node)) {
            return Err(CommandError::Failed(reason));
        }
        context.confirm(self.confirmation, &format!("Unregister node {id}?"))?;
        let removed = context.work("Unregistering", |cluster| self.unregister(cluster))?;
        let sentence = match (removed.broker, removed.controller) {
            (true, true) => format!("Unregistered broker and controller {id}."),
            (true, false) => format!("Unregistered broker {id}."),
            (false, true) => format!("Unregistered controller {id}."),
            (false, false) => format!("Node {id} has no such registration."),
        };
        context.output.show(&removed, |page| page.line(&sentence))
    }

    fn obstacle(&self, node: &Node) -> Option<String> {
        let id = node.id;
        let loses_broker = node.broker && !self.controller;
        if node.controller && !self.broker {
            Some(format!("node {id} is a voter; first run `pollux cluster remove-voter {id}`"))
        } else if loses_broker && node.replica_count > 0 && !self.force {
            let replicas = counted(node.replica_count, "replica");
            Some(format!("node {id} has {replicas}; first run `pollux cluster drain {id} --execute`, or add --force"))
        } else if loses_broker && node.state == NodeState::Up {
            Some(format!("node {id} runs, and would register again; stop it first"))
        } else {
            None
        }
    }

    fn unregister(&self, cluster: &mut Cluster) -> ClientResult<Unregistered> {
        let id = self.node;
        let broker = !self.controller && admin_client::unregister_broker(cluster, id)?;
        let controller = match (!self.broker).then(|| admin_client::unregister_controller(cluster, id)) {
            None => false,
            // Before Kafka 4.4, only brokers can be unregistered.
            Some(Err(error)) if broker && error.kind() == ErrorKind::Unsupported => false,
            Some(outcome) => outcome?,
        };
        if broker {
            admin_client::forget_maintenance(cluster, id)?;
        }
        Ok(Unregistered { id, broker, controller })
    }
}
