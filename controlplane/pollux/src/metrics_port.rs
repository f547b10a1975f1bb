//! The HTTP port for metrics and readiness. The supervisor listens on it and forwards requests to the control plane.
//! While the control plane is down, the supervisor reads the data plane's counters from their file and answers with
//! these.

use crate::directories::{counters_path, metrics_path};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};

/// Deadline for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Deadline for the control plane's response.
const CONTROLPLANE_TIMEOUT: Duration = Duration::from_secs(3);

/// Serves the port until the supervisor ends. Returns its address.
pub async fn serve(address: SocketAddr, run_dir: PathBuf) -> std::io::Result<SocketAddr> {
    let listener = TcpListener::bind(address).await?;
    let address = listener.local_addr()?;
    tracing::info!(%address, "serving metrics and readiness");
    let run_dir: Arc<Path> = run_dir.into();
    tokio::spawn(async move {
        let serve = move |stream, request| answer(stream, request, Arc::clone(&run_dir));
        daemon::serve_connections("metrics", REQUEST_TIMEOUT, || listener.accept(), serve).await;
    });
    Ok(address)
}

async fn answer(mut stream: TcpStream, request: Option<Vec<u8>>, run_dir: Arc<Path>) -> std::io::Result<()> {
    // A health probe may connect and send nothing.
    let Some(request) = request.filter(|head| !head.is_empty()) else { return Ok(()) };
    let forwarded = tokio::time::timeout(CONTROLPLANE_TIMEOUT, forward(&run_dir, &request)).await;
    let answer = match forwarded {
        Ok(Ok(answer)) if !answer.is_empty() => answer,
        _ => without_control_plane(&request, &run_dir).into_bytes(),
    };
    stream.write_all(&answer).await?;
    stream.shutdown().await
}

async fn forward(run_dir: &Path, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut controlplane = UnixStream::connect(metrics_path(run_dir)).await?;
    controlplane.write_all(request).await?;
    controlplane.shutdown().await?;
    let mut answer = Vec::new();
    controlplane.read_to_end(&mut answer).await?;
    Ok(answer)
}

fn without_control_plane(request: &[u8], run_dir: &Path) -> String {
    if request.starts_with(b"GET /metrics") {
        let page = daemon::dataplane_metrics(&counters_path(run_dir));
        daemon::http_response("200 OK", &page, true)
    } else {
        daemon::http_response("503 Service Unavailable", "the control plane is down\n", true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_port_answers_without_a_control_plane() {
        let folder = crate::directories::RunDirectory::temporary().unwrap();
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        serve(free, folder.path().to_owned()).await.unwrap();
        for (path, status) in [("/metrics", "HTTP/1.1 200"), ("/ready", "HTTP/1.1 503")] {
            let mut stream = TcpStream::connect(free).await.unwrap();
            stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            assert!(answer.starts_with(status), "{answer}");
        }
    }
}
