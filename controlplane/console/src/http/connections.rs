//! Accepts the connections of browsers, and bounds their number and their time.

use super::identity::Identity;
use crate::peer::Peer;
use axum::Router;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// The request line and all headers. The longest name of a group takes 96 KiB in a query.
const HEAD_BYTES_MAX: usize = 128 << 10;
/// After a failed `accept`, for example without free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    connections: usize,
    /// Loopback is exempt, because a proxy there speaks for many browsers.
    connections_per_source: usize,
    /// For the TLS handshake, and for the head of the next request.
    head_time: Duration,
    /// An older connection takes no further request. It ends at twice this age, also if its answer is still unread.
    /// Only a download that makes progress gets more time.
    age: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections: 512,
            connections_per_source: 128,
            head_time: Duration::from_secs(15),
            age: Duration::from_secs(120),
        }
    }
}

impl Limits {
    fn admit(&self, open: &[IpAddr], source: IpAddr) -> bool {
        let of_source = open.iter().filter(|other| **other == source).count();
        open.len() < self.connections && (source.is_loopback() || of_source < self.connections_per_source)
    }
}

/// Each request gets that of its connection. A download notes here that it moves on.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<AtomicBool>);

impl Progress {
    pub fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Never returns.
pub(crate) async fn accept(listener: TcpListener, mut identity: Option<Identity>, router: Router, limits: Limits) {
    let mut open: Vec<(IpAddr, JoinHandle<()>)> = Vec::new();
    loop {
        let Ok((stream, remote)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(local) = stream.local_addr() else { continue };
        let peer = Peer::new(remote.ip(), local, identity.is_some());
        open.retain(|(_, task)| !task.is_finished());
        let sources: Vec<IpAddr> = open.iter().map(|(source, _)| *source).collect();
        if !limits.admit(&sources, peer.source()) {
            tracing::debug!(%remote, "the console has too many connections, and refuses one");
            continue;
        }
        let served = serve(stream, peer, identity.as_mut().map(Identity::acceptor), router.clone(), limits);
        let task = tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::debug!(%remote, %error, "a connection to the console has failed");
            }
        });
        open.push((peer.source(), task));
    }
}

async fn serve(
    stream: TcpStream,
    peer: Peer,
    tls: Option<TlsAcceptor>,
    router: Router,
    limits: Limits,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let stream: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(timeout(limits.head_time, tls.accept(stream)).await??),
        None => Box::new(stream),
    };
    let routes = TowerToHyperService::new(router);
    let progress = Progress::default();
    let lent = progress.clone();
    let service = service_fn(move |mut request| {
        request.extensions_mut().insert(lent.clone());
        request.extensions_mut().insert(peer);
        routes.call(request)
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(limits.head_time).max_buf_size(HEAD_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    if let Ok(ended) = timeout(limits.age, connection.as_mut()).await {
        return ended.map_err(io::Error::other);
    }
    connection.as_mut().graceful_shutdown();
    progress.take();
    loop {
        match timeout(limits.age, connection.as_mut()).await {
            Err(_) if progress.take() => {}
            ended => return ended?.map_err(io::Error::other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const NEVER: Duration = Duration::from_secs(3600);
    const SOON: Duration = Duration::from_millis(20);

    async fn start(limits: Limits) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let moving = async |axum::Extension(progress): axum::Extension<Progress>| {
            let began = std::time::Instant::now();
            while began.elapsed() < 10 * SOON {
                progress.note();
                tokio::task::yield_now().await;
            }
        };
        let router = Router::new().route("/endless", axum::routing::get(std::future::pending::<()>));
        let router = router.route("/moving", axum::routing::get(moving));
        tokio::spawn(accept(listener, None, router, limits));
        address
    }

    async fn answer_until_closed(mut stream: TcpStream, request: &str) -> String {
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        timeout(Duration::from_secs(60), stream.read_to_string(&mut answer)).await.expect("it closes").unwrap();
        answer
    }

    #[tokio::test]
    async fn a_slow_connection_is_closed() {
        let cases = [(SOON, NEVER, ""), (SOON, NEVER, "GET / HT"), (NEVER, SOON, "GET /endless HTTP/1.1\r\n\r\n")];
        for (head_time, age, request) in cases {
            let address = start(Limits { head_time, age, ..Limits::default() }).await;
            // This does not yield, so the server's time begins after the request has arrived.
            let mut stream = std::net::TcpStream::connect(address).unwrap();
            io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
            stream.set_nonblocking(true).unwrap();
            assert_eq!(answer_until_closed(TcpStream::from_std(stream).unwrap(), "").await, "");
        }
    }

    #[tokio::test]
    async fn a_download_that_moves_on_outlives_the_age() {
        let address = start(Limits { head_time: NEVER, age: SOON, ..Limits::default() }).await;
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        io::Write::write_all(&mut stream, b"GET /moving HTTP/1.1\r\n\r\n").unwrap();
        stream.set_nonblocking(true).unwrap();
        assert!(answer_until_closed(TcpStream::from_std(stream).unwrap(), "").await.contains("200 OK"));
    }

    #[tokio::test]
    async fn a_connection_beyond_the_limit_is_closed_until_there_is_room() {
        let address = start(Limits { connections: 1, head_time: NEVER, ..Limits::default() }).await;
        let connect = async || TcpStream::connect(address).await.unwrap();
        let first = connect().await;
        assert_eq!(answer_until_closed(connect().await, "").await, "");
        assert!(answer_until_closed(first, "GET / HTTP/1.0\r\n\r\n").await.contains("404"));
        assert!(answer_until_closed(connect().await, "GET / HTTP/1.0\r\n\r\n").await.contains("404"));
    }

    #[test]
    fn one_source_cannot_take_all_connections() {
        let limits = Limits::default();
        let open = vec![IpAddr::from([192, 0, 2, 1]); limits.connections_per_source];
        assert!(limits.admit(&open[1..], open[0]));
        assert!(!limits.admit(&open, open[0]));
        assert!(limits.admit(&open, [192, 0, 2, 2].into()));
    }
}
