//! A consumer that always reads the newest records of the first partition, and counts errors and interruptions.

use super::check::log_start;
use crate::Result;
use client::connection::{CallError, Connection, fetch_request};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const FETCH_VERSION: i16 = 12;
const ANSWER: Duration = Duration::from_secs(20);
const OUT_OF_RANGE: i16 = 1;
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    answers: AtomicU64,
    /// Error responses and lost connections.
    disturbances: AtomicU64,
    longest_gap: AtomicU64,
}

pub struct Reader {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Reader {
    pub fn start(address: SocketAddr, topic: &str) -> Result<Reader> {
        let shared = Arc::new(Shared::default());
        let (own, topic) = (shared.clone(), topic.to_owned());
        let thread = std::thread::Builder::new().name("reader".into()).spawn(move || {
            let mut offset = 0;
            let mut last = Instant::now();
            while !own.stop.load(Ordering::Acquire) {
                if read(&own, address, &topic, &mut offset, &mut last).is_err() {
                    own.disturbances.fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(BETWEEN_ATTEMPTS);
                }
            }
        })?;
        Ok(Reader { shared, thread: Some(thread) })
    }

    pub fn answers(&self) -> u64 {
        self.shared.answers.load(Ordering::Relaxed)
    }

    pub fn disturbances(&self) -> u64 {
        self.shared.disturbances.load(Ordering::Relaxed)
    }

    /// Returns the longest time between two responses with records since the last call.
    pub fn take_longest_gap(&self) -> Duration {
        Duration::from_micros(self.shared.longest_gap.swap(0, Ordering::Relaxed))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            // The counts were read already.
            let _ = thread.join();
        }
    }
}

/// Reads until the thread has to stop, or an error occurs.
fn read(
    shared: &Shared,
    address: SocketAddr,
    topic: &str,
    offset: &mut i64,
    last: &mut Instant,
) -> std::result::Result<(), CallError> {
    let mut connection = Connection::open(address, ANSWER)?;
    while !shared.stop.load(Ordering::Acquire) {
        let request = fetch_request(topic, 0, *offset, 1 << 20, Duration::from_millis(50));
        let answer = connection.call(FETCH_VERSION, &request)?;
        let partition = answer.responses.first().and_then(|topic| topic.partitions.first());
        if partition.is_some_and(|partition| partition.error_code == OUT_OF_RANGE) {
            // Retention has deleted the next records. The checker finds out whether it was allowed to.
            *offset = log_start(&mut connection, topic, 0)?;
            continue;
        }
        let partition = partition.filter(|partition| partition.error_code == 0 && answer.error_code == 0);
        let partition = partition.ok_or_else(|| CallError::Malformed("an error".into()))?;
        let bytes = partition.records.as_deref().unwrap_or_default();
        let batches = batch::Batches::new(bytes).map_while(std::result::Result::ok);
        if let Some(next) = batches.last().map(|batch| batch.header().next_offset().0) {
            *offset = (*offset).max(next);
            shared.longest_gap.fetch_max(last.elapsed().as_micros() as u64, Ordering::Relaxed);
            shared.answers.fetch_add(1, Ordering::Relaxed);
            *last = Instant::now();
        }
    }
    Ok(())
}
