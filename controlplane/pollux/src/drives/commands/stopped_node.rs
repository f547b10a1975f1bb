//! The node on which a command for drives works.

use crate::cli::NodeArgs;
use crate::cluster::marks::{ensure_no_local_cluster, stored_count};
use crate::device::refuse;
use crate::directories::{controlplane_path, lock_data};
use crate::drives::configured::ConfiguredDrives;
use crate::processes::survive_file_size_limit;
use crate::standard_output::print_line;
use crate::start_error::StartError;
use base::DirectoryLock;
use commands::counted;
use daemon::DaemonError;
use settings::NodeConfig;

/// No process of the node can start while this exists.
pub(super) struct StoppedNode {
    pub config: NodeConfig,
    pub configured: ConfiguredDrives,
    _no_supervisor: Option<DirectoryLock>,
    _no_control_plane: DirectoryLock,
}

impl StoppedNode {
    pub(super) fn lock(args: &NodeArgs) -> Result<StoppedNode, StartError> {
        survive_file_size_limit()?;
        let config = node_config(args)?;
        ensure_has_device(&config, args)?;
        let data = &config.data.directory;
        let _no_supervisor = lock_data(data)?;
        let _no_control_plane = DirectoryLock::take(&controlplane_path(data)).map_err(DaemonError::from)?;
        Ok(StoppedNode { configured: ConfiguredDrives::of(&config)?, config, _no_supervisor, _no_control_plane })
    }

    /// False between `recover-quorum join` and the first fetch of the new metadata.
    pub(super) fn knows_its_replicas(&self) -> Result<bool, StartError> {
        Ok(!daemon::awaits_recovered_metadata(&controlplane_path(&self.config.data.directory))?)
    }

    /// Refuses to give up a drive while the node cannot tell what would be lost, unless the operator accepts any loss.
    pub(super) fn ensure_losses_are_known(&self, is_accepted: bool) -> Result<(), StartError> {
        if is_accepted || self.knows_its_replicas()? {
            return Ok(());
        }
        refuse(
            "the node has joined a recovered quorum, and does not know which of its replicas are the last ones. Start the \
             node until it is ready, stop it, and run this command again. To give up all that the drive holds, add --accept-loss"
                .to_owned(),
        )
    }
}

/// A node of `start --nodes` gets its id and its peers from that command, so the user cannot give them.
fn node_config(args: &NodeArgs) -> Result<NodeConfig, StartError> {
    let mut config = args.written_config()?;
    let data = &config.data.directory;
    if let (Some(_), Some(node)) = (stored_count(&data.join(".."))?, daemon::formatted_node(&controlplane_path(data))?)
    {
        config.node.id = node.0;
        return Ok(config);
    }
    let config = args.config()?;
    // The operator is about to do what this warning asks for.
    for warning in config.warnings.iter().filter(|warning| !warning.contains("`pollux drive add`")) {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

fn ensure_has_device(config: &NodeConfig, args: &NodeArgs) -> Result<(), StartError> {
    let data = &config.data.directory;
    if args.ephemeral || !config.broker.cluster().is_broker {
        return refuse("only a broker without --ephemeral has a device".to_owned());
    }
    let shown = data.display();
    ensure_no_local_cluster(data)
        .or_else(|_| refuse(format!("{shown} holds several nodes; name the folder of one with --data")))?;
    match daemon::formatted_node(&controlplane_path(data))? {
        None => refuse(format!(
            "{shown} has no metadata; name the node's directory with --data or --config. If that is lost too, see \
             controlplane/pollux/docs/repair.md#replace-a-whole-node"
        )),
        Some(node) if node.0 != config.node.id => refuse(format!(
            "{shown} belongs to node {node}, but node.id is {}; give the options with which the node starts",
            config.node.id
        )),
        Some(_) => Ok(()),
    }
}

/// Lists the partitions that would lose records, and refuses unless the operator has accepted that.
pub(super) fn report_losses(lost: &[String], is_accepted: bool) -> Result<(), StartError> {
    if lost.is_empty() {
        return Ok(());
    }
    print_line(format!("These partitions had no other complete replica when the node last ran:\n{}", lost.join("\n")))?;
    if is_accepted {
        return Ok(());
    }
    refuse(format!(
        "{} would lose records. If the old device can be read, `pollux export` saves them; to give them up, add --accept-loss",
        counted(lost.len(), "partition")
    ))
}
