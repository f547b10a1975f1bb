//! Tells an operator what a recovery costs, and what to do after it.

use commands::counted;
use daemon::{LoweredMinIsr, PartitionFate, RecoveryPlan};
use settings::{DELETION_PAUSED, NodeConfig};
use std::path::Path;
use terminal::{format_time, joined};

/// A line names so many partitions. The JSON has all.
const NAMED_MAX: usize = 10;

const FATES: [(PartitionFate, &str); 4] = [
    (PartitionFate::NoReplica, "Lost, because no replica has survived"),
    (PartitionFate::Offline, "Offline, because no survivor was in sync (--unclean-elections lets one lead)"),
    (PartitionFate::UncleanElection, "Led by a replica that may lack acknowledged records"),
    (
        PartitionFate::BelowMinIsr,
        "Below min.insync.replicas, so acks=all is refused and the last records may stay hidden (--lower-min-isr changes that)",
    ),
];

fn brokers(ids: &[i32]) -> String {
    if ids.is_empty() { "none".to_owned() } else { joined(ids) }
}

pub(super) fn plan(plan: &RecoveryPlan) -> Vec<String> {
    let source = &plan.source;
    let mut lines = vec![
        format!(
            "The metadata log of node {} ends in epoch {} at offset {}, and has {}.",
            source.node,
            source.epoch,
            source.end_offset,
            counted(source.topics, "topic")
        ),
        format!("Node {} becomes the only voter, and the cluster {} gets a new id.", plan.voter, source.cluster_id),
        format!(
            "Surviving brokers: {}. Lost brokers: {}.",
            brokers(&plan.surviving_brokers),
            brokers(&plan.lost_brokers)
        ),
    ];
    for (fate, text) in FATES {
        let affected = plan.partitions_at_risk.iter().filter(|it| it.fate == fate);
        let count = affected.clone().count();
        let names: Vec<String> = affected.take(NAMED_MAX).map(|it| format!("{}-{}", it.topic, it.partition)).collect();
        let more = if count > NAMED_MAX { format!(" and {} more", count - NAMED_MAX) } else { String::new() };
        lines.extend((count > 0).then(|| format!("{text}: {}{more}.", names.join(", "))));
    }
    for LoweredMinIsr { topic, value, .. } in &plan.lowered_min_isr {
        lines.push(format!("min.insync.replicas becomes {value} for {}.", topic.as_deref().unwrap_or("the cluster")));
    }
    lines.push("Retention and compaction delete nothing until you have confirmed the settings.".to_owned());
    lines.extend(warnings(plan).iter().map(|warning| format!("warning: {warning}")));
    lines
}

pub(super) fn warnings(plan: &RecoveryPlan) -> Vec<String> {
    let end = plan.source.last_record_ms.map_or_else(|| "the end of this log".to_owned(), format_time);
    let mut warnings = vec![
        format!(
            "changes of the metadata after {end} are lost. Newer topics are unknown, deleted ones return, and settings \
             have their older values. A replica that has left the ISR since then may lack acknowledged records"
        ),
        "rights that were revoked after that may return: ACLs, users, passwords and delegation tokens. Check them before \
         clients connect"
            .to_owned(),
        "with tiered storage, the objects of newer topics stay in the store, as do those of topics that became tiered \
         after that. Bring them back with `pollux tier restore` before you switch tiering on again"
            .to_owned(),
        "old nodes that return with a majority form a cluster of their own. Keep clients away from them".to_owned(),
    ];
    if plan.lost_brokers.is_empty() && plan.surviving_brokers.iter().any(|id| *id != plan.voter) {
        warnings.push(
            "partitions may wait for each of the surviving brokers. Name those that are gone with --lost-brokers"
                .to_owned(),
        );
    }
    for topic in &plan.unusable_internal_topics {
        warnings.push(format!(
            "{topic} does not exist yet, and will ask for more in-sync replicas than there are brokers. If clients need \
             it, lower its min.insync.replicas after their first attempt"
        ));
    }
    warnings
}

/// A start refuses a directory of another cluster than the configured one.
pub(super) fn configured_id(config: &NodeConfig, cluster_id: &str) -> Option<String> {
    let given = config.node.cluster_id.as_ref().filter(|given| given.text() != cluster_id)?;
    Some(format!("Before the start, set {} to {cluster_id}.", given.source()))
}

pub(super) fn next_steps(plan: &RecoveryPlan, config: &NodeConfig, kept: &Path) -> Vec<String> {
    let mut lines = vec![
        format!("Node {} is the only voter of the cluster {}.", plan.voter, plan.cluster_id),
        format!("Its old metadata and this plan are in {}.", kept.display()),
    ];
    lines.extend(configured_id(config, &plan.cluster_id));
    lines.push("Start the node. On each other survivor, run this with the options of its start:".to_owned());
    lines.push(format!("  pollux recover-quorum join '{}'", plan.ticket.replace('\'', r"'\''")));
    lines.push("If you back up this cluster, start the backup again in a new directory or prefix, because the cluster id is new.".to_owned());
    lines.push("Deletion is paused, so the drives fill. Check the retention and the cleanup.policy of the topics, and then run:".to_owned());
    lines.push(format!("  pollux cluster settings reset {DELETION_PAUSED}"));
    if !plan.lowered_min_isr.is_empty() {
        lines.push("When all replicas are in sync again, raise the minimum ISR:".to_owned());
    }
    lines.extend(plan.lowered_min_isr.iter().map(|lowered| match (&lowered.topic, &lowered.before) {
        (None, Some(value)) => format!("  pollux cluster settings set min.insync.replicas={value}"),
        (None, None) => "  pollux cluster settings reset min.insync.replicas".to_owned(),
        (Some(topic), Some(value)) => format!("  pollux topic alter {topic} --set min.insync.replicas={value}"),
        (Some(topic), None) => format!("  pollux topic alter {topic} --reset min.insync.replicas"),
    }));
    lines
}
