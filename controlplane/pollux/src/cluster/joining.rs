//! A start that formats the empty directory of a node with peers as that of an observer.

use super::id_inquiry::{id_to_join, is_certain};
use super::ignored_id;
use super::membership::{NewMember, cluster_to_join};
use super::unformatted::wait_for;
use crate::device;
use crate::processes::format_member_metadata;
use crate::start_error::StartError;
use settings::NodeConfig;
use std::net::SocketAddr;

pub enum Join {
    Ready,
    /// The node is formatted. The wait has left its handlers for signals in this process.
    Waited,
    /// A signal has ended the wait for a controller.
    Stopped,
}

/// While the node waits for a controller, it answers probes on `metrics`.
pub fn join_if_new(config: &NodeConfig, metrics: Option<SocketAddr>) -> Result<Join, StartError> {
    let format = |cluster_id: &str| {
        tracing::info!(cluster = %cluster_id, "the data directory is new, so this node joins its cluster without a vote");
        format_member_metadata(config, NewMember::of_cluster(cluster_id)?, &[])
            .or_else(|error| unless_formatted(error, config))
    };
    let join = match cluster_to_join(config).or_else(|error| unless_formatted(error, config).map(|()| None))? {
        None => Join::Ready,
        Some(given) if is_certain(given) => format(given.text()).map(|()| Join::Ready)?,
        Some(given) => match wait_for(config, metrics, async { format(&id_to_join(given, config).await?) })? {
            Some(()) => Join::Waited,
            None => Join::Stopped,
        },
    };
    if config.broker.cluster().has_peers {
        ignored_id::settle(config)?;
    }
    Ok(join)
}

/// Without a supervisor, the other process of the node may have been faster.
fn unless_formatted(error: StartError, config: &NodeConfig) -> Result<(), StartError> {
    if device::is_formatted(config)? { Ok(()) } else { Err(error) }
}
