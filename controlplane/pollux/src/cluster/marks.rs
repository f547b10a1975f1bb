//! The files that say for which kind of cluster a directory was formatted, and the starts that they refuse.

use crate::directories::{controlplane_path, create, local_cluster_path, member_path, write_durably};
use crate::start_error::StartError;
use base::FileError;
use settings::{ClusterSettings, HostAndPort, NodeConfig, Value};
use std::fs::File;
use std::path::Path;

/// Notes that the directory is for a node with peers. This is durable before the directory is formatted.
pub fn mark_as_member(data: &Path) -> Result<(), StartError> {
    let folder = controlplane_path(data);
    create(&folder)?;
    let path = member_path(data);
    let write = || {
        File::create(&path)?.sync_all()?;
        File::open(&folder)?.sync_all()?;
        File::open(data)?.sync_all()
    };
    Ok(write().map_err(FileError::on("writing", &path))?)
}

/// The settings name other nodes, or did so at the formatting, or other nodes have joined this one.
pub fn is_member(config: &NodeConfig) -> bool {
    let data = &config.data.directory;
    config.broker.cluster().has_peers || member_path(data).exists() || daemon::was_joined(&controlplane_path(data))
}

/// The bootstrap server of a lone node, if the node does not listen on that port.
pub fn unbound_server(cluster: &ClusterSettings) -> Option<&HostAndPort> {
    let server = cluster.bootstrap_servers.first().filter(|_| !cluster.has_peers && cluster.voters.is_empty())?;
    cluster.controller_listeners.iter().all(|own| own.bind.port != server.port).then_some(server)
}

/// The directory was formatted with peers, or the node is to add itself to the voters of a cluster.
pub fn expects_peers(config: &NodeConfig) -> bool {
    let joins = config.broker.value("controller.quorum.auto.join.enable").and_then(Value::as_boolean);
    joins == Some(true) || member_path(&config.data.directory).exists()
}

/// Refuses to run a member without its peers. It would elect itself, and write a second history of its cluster.
pub fn ensure_knows_peers(config: &NodeConfig) -> Result<(), StartError> {
    if lacks_its_peers(config) && !is_last_voter(config)? {
        return Err(StartError::Invalid(format!(
            "{} belongs to a cluster of several nodes, but the settings name no other node; set \
             controller.quorum.voters or controller.quorum.bootstrap.servers as when it was formatted. The last voter \
             of a dynamic quorum needs only its own controller listener",
            config.data.directory.display()
        )));
    }
    Ok(())
}

/// The log says who votes in a dynamic quorum, so its last voter needs no peers in its settings. Other nodes may then
/// join it at its controller listener, as they join a lone node.
fn is_last_voter(config: &NodeConfig) -> Result<bool, StartError> {
    let metadata = controlplane_path(&config.data.directory);
    let is_reachable = !config.broker.cluster().controller_listeners.is_empty();
    Ok(is_reachable && (daemon::was_joined(&metadata) || daemon::is_sole_voter(&metadata)?))
}

/// Notes that `ensure_knows_peers` has let a last voter pass. So its processes need not read the log while it changes.
pub fn mark_if_last_voter(config: &NodeConfig) -> Result<(), StartError> {
    let metadata = controlplane_path(&config.data.directory);
    if lacks_its_peers(config) && !daemon::was_joined(&metadata) && is_last_voter(config)? {
        daemon::write_joined_mark(&metadata)?;
    }
    Ok(())
}

fn lacks_its_peers(config: &NodeConfig) -> bool {
    member_path(&config.data.directory).exists() && !config.broker.cluster().has_peers
}

/// Refuses a directory that has files of both the lost quorum and the new one.
pub fn ensure_no_unfinished_recovery(data: &Path) -> Result<(), StartError> {
    if daemon::has_unfinished_recovery(&controlplane_path(data)) {
        return Err(StartError::Invalid(format!(
            "`pollux recover-quorum` was interrupted on {}; run the same command again",
            data.display()
        )));
    }
    Ok(())
}

/// Refuses to run one node in the directory of several. It would look as if their topics were lost.
pub fn ensure_no_local_cluster(data: &Path) -> Result<(), StartError> {
    stored_count(data)?.map_or(Ok(()), |stored| Err(other_count(data, &stored)))
}

/// The number of nodes, if this is the directory of `start --nodes`.
pub fn stored_count(data: &Path) -> Result<Option<String>, FileError> {
    let path = local_cluster_path(data);
    let text = path.is_file().then(|| std::fs::read_to_string(&path)).transpose();
    Ok(text.map_err(FileError::on("reading", &path))?.map(|text| text.trim().to_owned()))
}

pub fn other_count(data: &Path, stored: &str) -> StartError {
    StartError::Invalid(format!(
        "{} was formatted for another number of nodes; start it with --nodes {stored}, or name another directory with \
         --data",
        data.display()
    ))
}

pub fn store_count(data: &Path, count: &str) -> Result<(), StartError> {
    Ok(write_durably(&local_cluster_path(data), &format!("{count}\n"))?)
}
