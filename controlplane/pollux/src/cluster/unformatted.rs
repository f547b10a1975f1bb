//! `pollux start --wait-for-format`. It keeps a container alive, so that an operator can run `pollux format` in it.
//!
//! While the node waits, it opens only the port for metrics. So it neither votes nor registers as a broker.

use crate::cli::StartArgs;
use crate::directories::{controlplane_path, run_path};
use crate::own_executable::own_executable;
use crate::start_error::{StartError, system};
use crate::supervisor::StopSignals;
use crate::{device, metrics_port};
use base::{DirectoryLock, LockError};
use settings::NodeConfig;
use std::net::SocketAddr;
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
    let formatted = wait_for(&config, config.node.metrics, async {
        tracing::warn!(
            "{} is not formatted, so this node waits and does not vote. For a new cluster, run `pollux format \
             --cluster-id ID` with the same options on each voter. If this node has lost its data, first read \
             controlplane/pollux/docs/containers.md#replace-a-lost-volume",
            config.data.directory.display()
        );
        while !has_format_ended(&config)? {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    })?;
    formatted.map_or(Ok(ExitCode::SUCCESS), |()| start_again())
}

/// Answers probes on `metrics` until `work` ends. None if a signal stops the node.
pub fn wait_for<T>(
    config: &NodeConfig,
    metrics: Option<SocketAddr>,
    work: impl Future<Output = Result<T, StartError>>,
) -> Result<Option<T>, StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("a runtime"))?;
    let result = runtime.block_on(async {
        let mut signals = StopSignals::new()?;
        if let Some(address) = metrics
            && let Err(error) = metrics_port::serve(address, run_path(&config.data.directory)).await
        {
            tracing::warn!(%address, %error, "the node waits without metrics");
        }
        let finished = async {
            let result = work.await;
            // The runtime then sees a signal that came during the last step of the work.
            tokio::task::yield_now().await;
            result
        };
        tokio::select! {
            biased;
            () = signals.received() => Ok(None),
            result = finished => result.map(Some),
        }
    });
    // A thread may still wait for a controller.
    runtime.shutdown_background();
    result
}

/// Runs the same command again in this process, which resets its handlers for signals. Returns only an error.
pub fn start_again() -> Result<ExitCode, StartError> {
    let error = Command::new(own_executable()?).args(std::env::args_os().skip(1)).exec();
    Err(system("a new start of its executable")(error))
}

/// `pollux format` writes the metadata last, and holds its lock until that is durable.
fn has_format_ended(config: &NodeConfig) -> Result<bool, StartError> {
    let metadata = controlplane_path(&config.data.directory);
    Ok(device::is_formatted(config)? && !matches!(DirectoryLock::take(&metadata), Err(LockError::Held { .. })))
}
