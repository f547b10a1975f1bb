//! Accepts connections and serves them. When the system refuses to accept, for example because there are too many open
//! files, the acceptor tries again.

use crate::http_request::{asks_for_all_series, read_request_head};
use base::limits::ACCEPT_CALM;
use base::{Monotonic, RepeatedEvents};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::sync::Semaphore;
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

/// If the list is full, ends the oldest connection of the earliest stage.
fn make_room(open: &mut Vec<OpenConnection>) {
    open.retain(|connection| !connection.task.is_finished());
    if open.len() == CONNECTIONS_MAX {
        let least = (0..open.len()).min_by_key(|at| open[*at].stage.load(Ordering::Relaxed));
        open.remove(least.expect("the list is full")).task.abort();
    }
}

/// Serves each connection of a listener in a task of its own, for at most `time_max`. Never returns. The log names the
/// listener, and says when errors begin and when they are over. `serve` gets the head of the request, unless that is
/// too long.
pub async fn serve_connections<C, P, A, S>(
    listener: &'static str,
    time_max: Duration,
    accept: impl Fn() -> A,
    serve: impl Fn(C, Option<Vec<u8>>) -> S + Send + Sync + 'static,
) where
    C: AsyncRead + Unpin + Send + 'static,
    A: Future<Output = io::Result<(C, P)>>,
    S: Future<Output = io::Result<()>> + Send + 'static,
{
    let serve = Arc::new(serve);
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
            Some(Ok((mut client, _address))) => {
                make_room(&mut open);
                let stage = Arc::new(AtomicU8::new(Stage::Silent as u8));
                let reached = Arc::clone(&stage);
                let serve = Arc::clone(&serve);
                let scrapes = Arc::clone(&scrapes);
                let served = timeout(time_max, async move {
                    let head = read_request_head(&mut client).await?;
                    reached.store(Stage::Waiting as u8, Ordering::Relaxed);
                    let _permit = match head.as_deref().is_some_and(asks_for_all_series) {
                        true => Some(scrapes.acquire().await.expect("the semaphore is never closed")),
                        false => None,
                    };
                    reached.store(Stage::Served as u8, Ordering::Relaxed);
                    serve(client, head).await
                });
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::{Mutex, mpsc};

    const NEVER: Duration = Duration::from_secs(3600);
    const PATIENCE: Duration = Duration::from_secs(60);
    /// More than a connection buffers, so the server waits for its client.
    const ANSWER: [u8; 100] = [1; 100];
    const SCRAPE: &str = "GET /metrics HTTP/1.1\r\n\r\n";

    async fn is_answered(mut client: DuplexStream) -> bool {
        timeout(PATIENCE, client.read_to_end(&mut Vec::new())).await.expect("it closes").unwrap() == ANSWER.len()
    }

    #[tokio::test]
    async fn probes_do_not_wait_for_clients_that_are_silent_or_do_not_read() {
        for stalled in ["", "GET /rea", SCRAPE] {
            let (arrivals, backlog) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                let backlog = Mutex::new(backlog);
                let accept = || async { Ok((backlog.lock().await.recv().await.ok_or(io::ErrorKind::BrokenPipe)?, ())) };
                let serve = |mut stream: DuplexStream, _| async move { stream.write_all(&ANSWER).await };
                serve_connections("test", NEVER, accept, serve).await;
            });
            let ask = async |request: &str| {
                let (mut client, server) = duplex(ANSWER.len() / 2);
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
