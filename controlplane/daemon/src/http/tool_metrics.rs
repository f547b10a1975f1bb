//! The port for metrics of a command that runs for long.

use crate::http::acceptor::serve_connections;
use crate::http::connection::{PendingResponse, Routes, TextResponse};
use hyper::{Method, StatusCode, Uri};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Deadline for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

struct ToolMetrics(Box<dyn Fn() -> String + Send + Sync>);

/// Serves `/metrics` on a thread of its own, until the process ends. `text` returns Prometheus's text format.
pub fn serve_tool_metrics(
    listener: std::net::TcpListener,
    text: Box<dyn Fn() -> String + Send + Sync>,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
    let routes = Arc::new(ToolMetrics(text));
    let serve = move || runtime.block_on(serve_connections("metrics", REQUEST_TIMEOUT, || listener.accept(), routes));
    std::thread::Builder::new().name("metrics".to_owned()).spawn(serve).map(drop)
}

impl Routes for ToolMetrics {
    fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_> {
        let response = match (method, uri.path()) {
            (Method::GET | Method::HEAD, "/metrics") => TextResponse::new(StatusCode::OK, self.0()),
            _ => TextResponse::new(StatusCode::NOT_FOUND, "this port serves only GET /metrics\n"),
        };
        Box::pin(async { Ok(response) })
    }
}
