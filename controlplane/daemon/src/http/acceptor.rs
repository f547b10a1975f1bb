//! Accepts connections and serves them. When the system refuses to accept, for example because there are too many open
//! files, the acceptor tries again.

use crate::http::connection::{PendingResponse, Routes, Stream, serve_request};
use crate::http::series::Series;
use base::limits::ACCEPT_CALM;
use base::{Monotonic, RepeatedEvents};
use hyper::{Method, Uri};
use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// Open connections of a listener. A further one ends an older one, so that a probe never waits in the backlog.
pub(crate) const CONNECTIONS_MAX: usize = 128;
/// Pages with all series that are in memory at the same time. Other requests do not wait for them.
const SCRAPES_MAX: usize = 16;
/// The pause after an error. The client stays in the listener's backlog.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How far a connection has come.
enum Stage {
    Silent,
    Waiting,
    /// Ending it would not end the work that it has caused in the control plane.
    Served,
}

struct OpenConnection {
    task: JoinHandle<()>,
    stage: Arc<AtomicU8>,
}

/// Lets the request of one connection through to the routes. A scrape of all series waits for its turn.
struct Admission {
    routes: Arc<dyn Routes>,
    stage: Arc<AtomicU8>,
    scrapes: Arc<Semaphore>,
    /// Held until the connection ends, because the page stays in memory until the client has read it.
    permit: OnceLock<OwnedSemaphorePermit>,
}

impl Routes for Admission {
    fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_> {
        Box::pin(async move {
            if uri.path() == "/metrics" && Series::of(&uri) == Some(Series::All) {
                self.stage.store(Stage::Waiting as u8, Ordering::Relaxed);
                let permit = Arc::clone(&self.scrapes).acquire_owned().await.expect("the semaphore is never closed");
                self.permit.get_or_init(|| permit);
            }
            self.stage.store(Stage::Served as u8, Ordering::Relaxed);
            self.routes.respond(method, uri).await
        })
    }
}

/// If the list is full, ends the oldest connection of the earliest stage.
fn make_room(open: &mut Vec<OpenConnection>) {
    open.retain(|connection| !connection.task.is_finished());
    if open.len() == CONNECTIONS_MAX {
        let least = (0..open.len()).min_by_key(|at| open[*at].stage.load(Ordering::Relaxed));
        open.remove(least.expect("the list is full")).task.abort();
    }
}

/// Serves each connection of a listener in a task of its own, for at most `time_max`. Never returns. The log names the
/// listener, and says when errors begin and when they are over.
pub(crate) async fn serve_connections<C, P, A>(
    listener: &'static str,
    time_max: Duration,
    accept: impl Fn() -> A,
    routes: Arc<dyn Routes>,
) where
    C: Stream + 'static,
    A: Future<Output = io::Result<(C, P)>>,
{
    let scrapes = Arc::new(Semaphore::new(SCRAPES_MAX));
    let mut open = Vec::new();
    let mut failures = RepeatedEvents::new(ACCEPT_CALM);
    let start = Instant::now();
    let now = || Monotonic::ZERO + start.elapsed();
    loop {
        let accepted = match failures.next_deadline() {
            Some(over) => timeout(over.since(now()), accept()).await.ok(),
            None => Some(accept().await),
        };
        while let Some(failure) = failures.take_ended(now()) {
            tracing::info!(
                listener,
                times = failure.times,
                "requests for metrics and readiness are accepted again; the error was: {}",
                failure.what
            );
        }
        match accepted {
            Some(Ok((client, _address))) => {
                make_room(&mut open);
                let stage = Arc::new(AtomicU8::new(Stage::Silent as u8));
                let admission = Admission {
                    routes: Arc::clone(&routes),
                    stage: Arc::clone(&stage),
                    scrapes: Arc::clone(&scrapes),
                    permit: OnceLock::new(),
                };
                let served = timeout(time_max, async move { serve_request(Box::new(client), &admission).await });
                // The client notices any error itself.
                open.push(OpenConnection { task: tokio::spawn(async move { _ = served.await }), stage });
                // The task reads a request that has arrived, before a burst of connections can push it out.
                tokio::task::yield_now().await;
            }
            Some(Err(error)) => {
                if let Some(reason) = failures.error_begins(now(), &error) {
                    tracing::warn!(
                        listener,
                        "cannot accept requests for metrics and readiness; the node tries again: {reason}"
                    );
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::connection::tests::Echo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::{Mutex, mpsc};

    const NEVER: Duration = Duration::from_secs(3600);
    const PATIENCE: Duration = Duration::from_secs(60);
    /// Less than a response, so the server waits for its client.
    const BUFFER_BYTES: usize = 50;
    const SCRAPE: &str = "GET /metrics HTTP/1.1\r\n\r\n";

    async fn is_answered(mut client: DuplexStream) -> bool {
        let mut response = String::new();
        timeout(PATIENCE, client.read_to_string(&mut response)).await.expect("it closes").unwrap();
        response.contains("\r\n\r\nGET /")
    }

    #[tokio::test]
    async fn probes_do_not_wait_for_clients_that_are_silent_or_do_not_read() {
        for stalled in ["", "GET /rea", "GET /ready HTTP/1.1\r\nHo", SCRAPE] {
            let (arrivals, backlog) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                let backlog = Mutex::new(backlog);
                let accept = || async { Ok((backlog.lock().await.recv().await.ok_or(io::ErrorKind::BrokenPipe)?, ())) };
                serve_connections("test", NEVER, accept, Arc::new(Echo)).await;
            });
            let ask = async |request: &str| {
                let (mut client, server) = duplex(BUFFER_BYTES);
                client.write_all(request.as_bytes()).await.unwrap();
                arrivals.send(server).unwrap();
                client
            };
            let earlier_scrape = ask(SCRAPE).await;
            let mut others = Vec::new();
            for _ in 0..CONNECTIONS_MAX + 2 * SCRAPES_MAX {
                others.push(ask(stalled).await);
            }
            assert!(is_answered(ask("GET /ready HTTP/1.1\r\n\r\n").await).await);
            assert!(is_answered(ask("GET /metrics?series=node HTTP/1.1\r\n\r\n").await).await);
            assert!(!is_answered(others.remove(SCRAPES_MAX)).await, "an old one has made room");
            assert!(is_answered(earlier_scrape).await, "clients that are not served yet make room first");
        }
    }
}
