//! The HTTP port for metrics and readiness. The supervisor listens on it, so it stays open while the control plane is
//! down.

use crate::directories::{counters_path, metrics_path};
use daemon::MetricsProxy;
use std::net::SocketAddr;
use std::path::PathBuf;
use tokio::net::TcpListener;

/// Serves the port until the supervisor ends. Returns its address.
pub async fn serve(address: SocketAddr, run_dir: PathBuf) -> std::io::Result<SocketAddr> {
    let listener = TcpListener::bind(address).await?;
    let address = listener.local_addr()?;
    tracing::info!(%address, "serving metrics and readiness");
    MetricsProxy { socket: metrics_path(&run_dir), counters: counters_path(&run_dir) }.spawn(listener);
    Ok(address)
}
