//! `pollux cluster maintenance`.

use super::may_stop::some_partitions;
use crate::admin::context::{Context, counted};
use admin_client::{MaintenanceEnd, MaintenanceStart, NodeState};
use serde::Serialize;
use terminal::{CommandResult, Table, optional};

#[derive(clap::Args, Debug)]
#[command(after_help = "To restart node 2 while clients work:
  pollux cluster maintenance start 2
  pollux cluster may-stop 2 --wait
  systemctl restart pollux                       # on its host
  pollux cluster maintenance end 2 --timeout 10m")]
pub(super) struct Maintenance {
    #[command(subcommand)]
    command: Option<MaintenanceCommand>,
}

#[derive(clap::Subcommand, Debug)]
enum MaintenanceCommand {
    /// List the nodes in maintenance. This is the default.
    List,
    /// Take the leaderships off a node, and keep them off, also across its restarts. Its replicas stay in sync.
    Start(OneNode),
    /// Wait until the replicas of a node are in sync, and give it its leaderships back.
    End(OneNode),
}

#[derive(clap::Args, Debug)]
struct OneNode {
    /// The node.id.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
}

#[derive(Serialize)]
struct MarkedNode {
    id: i32,
    /// `None` if the cluster no longer has the node.
    state: Option<NodeState>,
    leader_count: usize,
}

impl Maintenance {
    pub fn run(self, context: &mut Context) -> CommandResult {
        match self.command {
            None | Some(MaintenanceCommand::List) => list(context),
            Some(MaintenanceCommand::Start(OneNode { node })) => start(context, node),
            Some(MaintenanceCommand::End(OneNode { node })) => end(context, node),
        }
    }
}

fn list(context: &mut Context) -> CommandResult {
    let marked = context.work("Reading the settings", admin_client::nodes_in_maintenance)?;
    let nodes = context.work("Asking the nodes", admin_client::check_health)?.nodes;
    let describe = |id: i32| {
        let node = nodes.iter().find(|node| node.id == id);
        MarkedNode { id, state: node.map(|it| it.state), leader_count: node.map_or(0, |it| it.leader_count) }
    };
    let marked: Vec<MarkedNode> = marked.into_iter().map(describe).collect();
    context.output.show(&marked, |page| {
        let mut table = Table::new(&["NODE", "STATE", "LEADERS"]);
        for node in &marked {
            table.row(&[&node.id, &optional(node.state.map(NodeState::word)), &node.leader_count]);
        }
        if marked.is_empty() { page.line("No node is in maintenance.") } else { page.table(table) }
    })
}

fn start(context: &mut Context, node: i32) -> CommandResult {
    let result = context.work("Moving the leaderships", |cluster| admin_client::start_maintenance(cluster, node))?;
    let MaintenanceStart { moved, kept, reordered, .. } = &result;
    context.output.show(&result, |page| {
        page.line(&format!("Node {node} is in maintenance. It has given up {}.", counted(moved, "leadership")));
        if !kept.is_empty() {
            page.line(&format!("No other replica can lead {}.", some_partitions(kept)));
        }
        if *reordered {
            page.line("This controller knows no maintenance, so the node is now the last replica of its partitions.");
            page.line("It may still lead new topics.");
        }
    })
}

fn end(context: &mut Context, node: i32) -> CommandResult {
    let result = context.work("Waiting for the replicas", |cluster| admin_client::end_maintenance(cluster, node))?;
    let MaintenanceEnd { moved, .. } = &result;
    let sentence = format!("Node {node} is in service. It has got {} back.", counted(moved, "leadership"));
    context.output.show(&result, |page| page.line(&sentence))
}
