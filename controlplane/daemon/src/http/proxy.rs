//! The supervisor's side of the port for metrics and readiness. It forwards requests to the control plane. While that
//! is down, it answers with the data plane's counters from their file.

use crate::http::acceptor::serve_connections;
use crate::http::connection::{PendingResponse, Routes, TextResponse};
use crate::metrics::dataplane_metrics;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, UnixStream};

/// Deadline for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Deadline for the control plane's response.
const CONTROLPLANE_TIMEOUT: Duration = Duration::from_secs(3);

pub struct MetricsProxy {
    /// The Unix socket on which the control plane serves HTTP.
    pub socket: PathBuf,
    /// The file with the data plane's counters.
    pub counters: PathBuf,
}

impl MetricsProxy {
    /// Serves the port until the runtime ends.
    pub fn spawn(self, listener: TcpListener) {
        tokio::spawn(async move {
            serve_connections("metrics", REQUEST_TIMEOUT, || listener.accept(), Arc::new(self)).await;
        });
    }

    /// Reads the whole response, so that a slow client holds nothing in the control plane.
    async fn forward(&self, method: &Method, uri: &Uri) -> Option<TextResponse> {
        // The response to HEAD needs the length of the text.
        let method = if method == Method::HEAD { Method::GET } else { method.clone() };
        let request = Request::builder().method(method).uri(uri).body(Empty::<Bytes>::new()).ok()?;
        let stream = UnixStream::connect(&self.socket).await.ok()?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
        let exchange = async move {
            let (head, body) = sender.send_request(request).await.ok()?.into_parts();
            Some(TextResponse::new(head.status, body.collect().await.ok()?.to_bytes()))
        };
        // An error of the connection also ends the exchange.
        let (response, _) = tokio::join!(exchange, connection);
        response
    }

    fn without_control_plane(&self, method: &Method, uri: &Uri) -> TextResponse {
        if method == Method::GET && uri.path().starts_with("/metrics") {
            TextResponse::new(StatusCode::OK, dataplane_metrics(&self.counters))
        } else {
            TextResponse::new(StatusCode::SERVICE_UNAVAILABLE, "the control plane is down\n")
        }
    }
}

impl Routes for MetricsProxy {
    fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_> {
        Box::pin(async move {
            let forwarded = tokio::time::timeout(CONTROLPLANE_TIMEOUT, self.forward(&method, &uri)).await;
            Ok(forwarded.ok().flatten().unwrap_or_else(|| self.without_control_plane(&method, &uri)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::connection::tests::{Echo, response_of};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    #[tokio::test]
    async fn the_proxy_answers_unless_the_control_plane_gives_a_whole_response() {
        let folder = tempfile::tempdir().unwrap();
        let proxy = MetricsProxy { socket: folder.path().join("socket"), counters: folder.path().join("counters") };
        assert!(response_of(&proxy, "GET /metrics").await.starts_with("HTTP/1.1 200"));
        assert!(response_of(&proxy, "GET /ready").await.starts_with("HTTP/1.1 503"));

        let listener = UnixListener::bind(&proxy.socket).unwrap();
        tokio::spawn(async move {
            let (mut dying, _) = listener.accept().await.unwrap();
            dying.read_buf(&mut Vec::new()).await.unwrap();
            dying.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nrea").await.unwrap();
            drop(dying);
            serve_connections("test", REQUEST_TIMEOUT, || listener.accept(), Arc::new(Echo)).await;
        });
        assert!(response_of(&proxy, "GET /ready").await.starts_with("HTTP/1.1 503"));
        for request in ["GET /metrics?series=node", "POST /ready"] {
            assert_eq!(response_of(&proxy, request).await, response_of(&Echo, request).await);
        }
        assert_eq!(response_of(&proxy, "HEAD /a").await + "GET /a", response_of(&Echo, "GET /a").await);
    }
}
