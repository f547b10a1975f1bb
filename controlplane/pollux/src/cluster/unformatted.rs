//! `pollux start --wait-for-format`. It keeps a container alive, so that an operator can run `pollux format` in it.
//!
//! While the node waits, it opens only the port for metrics. So it neither votes nor registers as a broker.

use crate::cli::StartArgs;
use crate::directories::{controlplane_path, run_path};
use crate::own_executable::own_executable;
use crate::settings_change::ensure_no_node_is_left_behind;
use crate::start_error::{StartError, system};
use crate::supervisor::StopSignals;
use crate::{device, metrics_port};
use base::{DirectoryLock, LockError};
use settings::NodeConfig;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

const LOOK_INTERVAL: Duration = Duration::from_millis(200);

pub fn must_wait(args: &StartArgs) -> Result<bool, StartError> {
    Ok(args.wait_for_format && !device::is_formatted(&args.node.config()?)?)
}

/// Runs the same command again in this process when the directory is formatted. Returns if a signal comes first.
pub fn wait_and_start(args: &StartArgs) -> Result<ExitCode, StartError> {
    let config = args.node.config()?;
    ensure_no_node_is_left_behind(&args.node, &config)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("a runtime"))?;
    if !runtime.block_on(wait_for_format(&config))? {
        return Ok(ExitCode::SUCCESS);
    }
    drop(runtime);
    // This resets the handlers for signals.
    let error = Command::new(own_executable()?).args(std::env::args_os().skip(1)).exec();
    Err(system("a new start of its executable")(error))
}

/// Answers probes meanwhile. Returns false if a signal stops the node.
async fn wait_for_format(config: &NodeConfig) -> Result<bool, StartError> {
    let mut signals = StopSignals::new()?;
    if let Some(address) = config.node.metrics
        && let Err(error) = metrics_port::serve(address, run_path(&config.data.directory)).await
    {
        tracing::warn!(%address, %error, "the node waits without metrics");
    }
    tracing::warn!(
        "{} is not formatted, so this node waits and does not vote. For a new cluster, run `pollux format \
         --cluster-id ID` with the same options on each voter. If this node has lost its data, first read \
         controlplane/pollux/docs/repair.md#replace-a-lost-volume",
        config.data.directory.display()
    );
    let formatted = async {
        while !has_format_ended(config)? {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        // The runtime then sees a signal that came during the last look.
        tokio::task::yield_now().await;
        Ok(true)
    };
    tokio::select! {
        biased;
        () = signals.received() => Ok(false),
        result = formatted => result,
    }
}

/// `pollux format` writes the metadata last, and holds its lock until that is durable.
fn has_format_ended(config: &NodeConfig) -> Result<bool, StartError> {
    let metadata = controlplane_path(&config.data.directory);
    Ok(device::is_formatted(config)? && !matches!(DirectoryLock::take(&metadata), Err(LockError::Held { .. })))
}
