//! The metrics of ill nodes and of the early steps against them.

use crate::prometheus::Page;
use base::health::Illness;
use node::HealthStatus;

pub(super) fn put_health(page: &mut Page, health: &HealthStatus) {
    let cause = |illness: Illness| format!("cause=\"{}\"", illness.name());
    page.begin("ill_node", "gauge", "1 for each broker that has handed its partitions over, until it may return.");
    for case in &health.ill_nodes {
        page.sample("ill_node", &format!("broker=\"{}\",{}", case.node, cause(case.illness)), 1);
    }
    page.begin("node_symptom", "gauge", "1 for what this node finds wrong with itself. No sample while it is well.");
    health.symptom.into_iter().for_each(|illness| page.sample("node_symptom", &cause(illness), 1));
    page.begin("handovers_total", "counter", "Times that this controller has found a broker ill, by cause.");
    for illness in Illness::ALL {
        page.sample("handovers_total", &cause(illness), health.handovers.get(&illness).unwrap_or(&0));
    }
    let help = "Elections before controller.quorum.fetch.timeout.ms that this voter asked for and got.";
    page.counter("early_elections_total", help, health.early_elections);
    page.counter(
        "controller_resignations_total",
        "Times that this controller resigned because its disk hung.",
        health.resignations,
    );
    page.counter(
        "self_fences_total",
        "Times that this broker asked to be fenced because it was ill.",
        health.self_fences,
    );
    page.begin("failover_limit_seconds", "gauge", "How long a node or a drive may stall before an early step.");
    page.sample("failover_limit_seconds", "of=\"node\"", health.host_patience.as_secs_f64());
    page.sample("failover_limit_seconds", "of=\"drive\"", health.disk_patience.as_secs_f64());
}
