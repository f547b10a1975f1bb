//! The steps that change the members of the cluster, and the check at the end.

use super::next::{CleanUp, VoterPlan};
use crate::listed;
use admin_client::{NewVoter, SettingsOwner};
use client::{ClientError, ClientResult, Cluster, ErrorKind};

const SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Each change waits for the one before it, and refuses to leave the running voters without a majority.
pub fn move_voters(cluster: &mut Cluster, change: &VoterPlan) -> ClientResult<()> {
    for (id, endpoint) in &change.add {
        admin_client::add_voter(cluster, &NewVoter { id: *id, directory_id: None, endpoints: vec![endpoint.clone()] })?;
    }
    change.remove.iter().try_for_each(|id| admin_client::remove_voter(cluster, *id).map(drop))
}

pub fn clean_up(cluster: &mut Cluster, clean_up: &CleanUp) -> ClientResult<()> {
    clean_up.voter.into_iter().try_for_each(|id| admin_client::remove_voter(cluster, id).map(drop))?;
    for id in clean_up.unregister.iter().copied() {
        admin_client::unregister_broker(cluster, id)?;
        admin_client::unregister_controller(cluster, id)?;
    }
    // A broker that lags would still name them.
    cluster.retry(|cluster| {
        match admin_client::check_health(cluster)?.nodes.iter().find(|it| clean_up.unregister.contains(&it.id)) {
            Some(node) => {
                Err(ClientError::new(ErrorKind::Refused, format!("node {} is still registered; stop it", node.id))
                    .retriable(true))
            }
            None => Ok(()),
        }
    })?;
    clean_up.unregister.iter().try_for_each(|id| admin_client::forget_maintenance(cluster, *id))?;
    admin_client::remove_spent_throttles(cluster)
}

/// Fails unless the cluster is healthy. Returns what is left to do on the hosts, at any time.
pub fn final_check(cluster: &mut Cluster) -> ClientResult<Vec<String>> {
    let health = cluster.retry(|cluster| match admin_client::check_all_nodes(cluster)? {
        health if health.healthy => Ok(health),
        health => {
            let text = format!("only Pollux is left, but the cluster is not healthy: {}", health.problems.join("; "));
            Err(ClientError::new(ErrorKind::Refused, text).retriable(true))
        }
    })?;
    let quorum = admin_client::quorum_members(cluster)?;
    let voters: Vec<String> =
        quorum.voters.iter().flat_map(|it| it.endpoints.first()).map(|it| it.address.to_string()).collect();
    let mut stale = Vec::new();
    for node in health.nodes.iter().filter(|node| node.broker) {
        let settings = admin_client::describe_settings(cluster, SettingsOwner::Node(node.id))?;
        let servers = settings.iter().find(|setting| setting.name == SERVERS).and_then(|it| it.value.as_deref());
        let mut servers = servers.unwrap_or_default().split(',').map(str::trim).filter(|server| !server.is_empty());
        stale.extend(servers.any(|server| !voters.iter().any(|voter| voter == server)).then_some(node.id));
    }
    let unknown = listed(health.nodes.iter().filter(|node| !node.runs_pollux()).map(|node| node.id));
    let mut notes = health.warnings;
    if !unknown.is_empty() {
        notes.push(format!(
            "this host cannot ask the controllers {unknown} what they run; make sure that it is Pollux before you retire a host"
        ));
    }
    if !stale.is_empty() {
        notes.push(format!(
            "the files of the nodes {} still name old controllers; before their next restart, set {SERVERS}={}",
            listed(stale),
            voters.join(",")
        ));
    }
    Ok(notes)
}
