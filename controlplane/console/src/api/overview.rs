//! The health of the cluster, and its charts.

use super::call::{Answer, Call};
use crate::charts::scrape::default_addresses;
use crate::failure::Failure;
use admin_client::AclAction;
use client::Cluster;
use serde_json::{Value, json};
use settings::HostAndPort;

/// A metrics address has no login, so the console asks the cluster at each call.
fn ensure_may_describe(cluster: &mut Cluster) -> Result<(), Failure> {
    match admin_client::is_allowed_on_cluster(cluster, AclAction::Describe)? {
        true => Ok(()),
        false => Err(Failure::Forbidden("You lack the right to describe the cluster.".into())),
    }
}

pub(super) fn health(cluster: &mut Cluster, _: &Call<'_>) -> Answer {
    ensure_may_describe(cluster)?;
    let health = admin_client::check_health(cluster)?;
    let nodes = health.nodes.iter().map(|node| {
        let mut shown = json!(node);
        shown["address"] = node.address().map(|address| address.to_string()).into();
        shown["is_controller"] = node.active_controller.into();
        shown
    });
    Ok(json!({
        "cluster_id": health.cluster_id,
        "healthy": health.healthy,
        "problems": health.problems,
        "warnings": health.warnings,
        "topics": health.topic_count,
        "partitions": health.partition_count,
        "offline_partitions": health.offline_partitions,
        "under_replicated_partitions": health.under_replicated_partitions,
        "nodes": nodes.collect::<Value>(),
    }))
}

pub(super) fn charts(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    ensure_may_describe(cluster)?;
    let brokers = cluster.metadata(Some(&[]))?.brokers.into_iter();
    let brokers: Vec<_> = brokers.map(|it| HostAndPort { host: it.address.host, port: it.address.port }).collect();
    let named = &call.sources.metrics;
    let addresses = if named.is_empty() { &default_addresses(&brokers) } else { named };
    let mut history = call.session.charts();
    history.update(addresses);
    Ok(json!({ "points": history.points(), "note": history.note(brokers.len()) }))
}
