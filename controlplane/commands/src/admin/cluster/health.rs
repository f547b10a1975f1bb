//! `pollux cluster health` and `pollux cluster nodes`.

use crate::admin::context::Context;
use admin_client::{Health, Node, NodeProduct, NodeState};
use client::{ClientConfig, Cluster};
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, Page, Progress, Table, format_size, joined, optional};

const BETWEEN_CHECKS: Duration = Duration::from_millis(200);

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster health
  pollux cluster health --wait --timeout 5m    # before you restart the next node")]
pub(super) struct HealthCheck {
    /// Check again until the cluster is healthy or --timeout has passed. The nodes need not run yet.
    #[arg(long)]
    wait: bool,
}

impl HealthCheck {
    pub fn run(self, context: &Context) -> CommandResult {
        let health = self.check(&context.config()?)?;
        context.output.show(&health, |page| describe(&health, page))?;
        if health.healthy { Ok(()) } else { Err(CommandError::Reported) }
    }

    fn check(&self, config: &ClientConfig) -> client::ClientResult<Health> {
        let _progress = Progress::waiting(if self.wait { "Waiting for a healthy cluster" } else { "Checking" });
        let deadline = Instant::now() + config.timeout();
        loop {
            let outcome = Cluster::connect(config).and_then(|mut cluster| admin_client::check_all_nodes(&mut cluster));
            let may_improve = match &outcome {
                Ok(health) => !health.healthy,
                Err(error) => error.is_retriable(),
            };
            if !self.wait || !may_improve || Instant::now() >= deadline {
                return outcome;
            }
            std::thread::sleep(BETWEEN_CHECKS);
        }
    }
}

fn describe(health: &Health, page: &mut Page) {
    page.line(if health.healthy { "The cluster is healthy." } else { "The cluster is NOT healthy." });
    health.problems.iter().for_each(|problem| page.line(&format!("problem: {problem}")));
    health.warnings.iter().for_each(|warning| page.line(&format!("warning: {warning}")));
    let up = health.nodes.iter().filter(|node| node.state == NodeState::Up).count();
    page.facts(&[
        ("CLUSTER", &optional(health.cluster_id.as_ref())),
        ("NODES-UP", &format!("{up} of {}", health.nodes.len())),
        ("ACTIVE-CONTROLLER", &optional(health.quorum.as_ref().map(|quorum| quorum.leader))),
        ("TOPICS", &health.topic_count),
        ("PARTITIONS", &health.partition_count),
        ("OFFLINE", &health.offline_partitions),
        ("UNDER-REPLICATED", &health.under_replicated_partitions),
        ("UNDER-MIN-ISR", &optional(health.under_min_isr_partitions)),
    ]);
    if let Some(quorum) = &health.quorum {
        let mut table = Table::new(&["VOTER", "IN-CONTACT", "LAG"]);
        for voter in &quorum.voters {
            table.row(&[&voter.id, &if voter.in_contact { "yes" } else { "no" }, &voter.lag]);
        }
        page.table(table);
    }
}

pub(super) fn list_nodes(context: &mut Context) -> CommandResult {
    let nodes = context.work("Asking the nodes", admin_client::list_nodes)?;
    context.output.show(&nodes, |page| page.table(nodes_table(&nodes)))
}

fn nodes_table(nodes: &[Node]) -> Table {
    let mut table = Table::new(&[
        "NODE", "STATE", "ADDRESS", "RACK", "ROLES", "LEADERS", "REPLICAS", "SIZE", "FREE", "TOTAL", "PRODUCT",
        "VERSION",
    ]);
    for node in nodes {
        let controller = if node.active_controller { "active-controller" } else { "controller" };
        let roles = [node.broker.then_some("broker"), node.controller.then_some(controller)];
        let product = node.product.map(|product| match product {
            NodeProduct::Pollux => "pollux",
            NodeProduct::Kafka => "kafka",
        });
        table.row(&[
            &node.id,
            &node.state.word(),
            &optional(node.address()),
            &optional(node.rack.as_ref()),
            &joined(roles.into_iter().flatten()),
            &node.leader_count,
            &node.replica_count,
            &optional(node.size_bytes.map(format_size)),
            &optional(node.free_bytes.map(format_size)),
            &optional(node.total_bytes.map(format_size)),
            &optional(product),
            &optional(node.version.as_ref()),
        ]);
    }
    table
}
