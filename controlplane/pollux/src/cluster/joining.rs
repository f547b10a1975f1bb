//! A start that formats the empty directory of a node with peers as that of an observer.

use super::membership::{NewMember, cluster_to_join};
use crate::device;
use crate::processes::format_member_metadata;
use crate::start_error::StartError;
use settings::NodeConfig;

pub fn join_if_new(config: &NodeConfig) -> Result<(), StartError> {
    let join = || {
        let Some(cluster_id) = cluster_to_join(config)? else { return Ok(()) };
        tracing::info!(cluster = %cluster_id, "the data directory is new, so this node joins its cluster without a vote");
        format_member_metadata(config, NewMember::of_cluster(cluster_id.text())?, &[])
    };
    // Without a supervisor, the other process of the node may have been faster.
    join().or_else(|error| if device::is_formatted(config)? { Ok(()) } else { Err(error) })
}
