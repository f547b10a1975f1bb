//! Writes and reads a compacted topic while processes are killed. The log is due for a pass all the time, so kills hit
//! passes. The consumer goes on at its position after a kill, and must see the newest record of every key.

use crate::Result;
use crate::compacted::CompactedPartition;
use client::connection::{CallError, Connection};
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const ANSWER: Duration = Duration::from_secs(20);
/// How long the node may be away, including restarts.
const STUCK: Duration = Duration::from_secs(90);
const BETWEEN_BATCHES: Duration = Duration::from_millis(5);

pub(crate) struct CompactionLoad {
    /// The thread ends when this is dropped.
    running: mpsc::Sender<()>,
    thread: JoinHandle<std::result::Result<u64, String>>,
}

impl CompactionLoad {
    pub(crate) fn start(address: SocketAddr, topic: &str) -> Result<CompactionLoad> {
        let (partition, (running, stop)) = (CompactedPartition::new(topic), mpsc::channel());
        let run = move || run(address, partition, &stop).map_err(|fault| format!("the compacted topic: {fault}"));
        Ok(CompactionLoad { running, thread: std::thread::Builder::new().name("compacted".into()).spawn(run)? })
    }

    /// Waits until the consumer has read the whole log once more.
    pub(crate) fn finish(self) -> Result<()> {
        drop(self.running);
        let reads = self.thread.join().map_err(|_| "the thread of the compacted topic panicked")??;
        println!("{reads} reads of the compacted topic saw the newest record of every key");
        Ok(())
    }
}

/// Returns the number of complete reads.
fn run(address: SocketAddr, mut partition: CompactedPartition, stop: &mpsc::Receiver<()>) -> Result<u64> {
    let (mut connection, mut last_progress, mut reads_wanted) = (None, Instant::now(), u64::MAX);
    while partition.complete_reads() < reads_wanted {
        if stop.recv_timeout(BETWEEN_BATCHES) == Err(RecvTimeoutError::Disconnected) {
            // The read that is under way may have begun before the last kill.
            reads_wanted = reads_wanted.min(partition.complete_reads() + 2);
        }
        let mut attempt = || -> Result<()> {
            let mut open = connection.take().map_or_else(|| Connection::open(address, ANSWER), Ok)?;
            partition.advance(&mut open)?;
            connection = Some(open);
            Ok(())
        };
        match attempt() {
            Ok(()) => last_progress = Instant::now(),
            Err(fault) if fault.is::<CallError>() && last_progress.elapsed() < STUCK => {}
            Err(fault) => return Err(fault),
        }
    }
    if partition.has_seen_gaps() { Ok(partition.complete_reads()) } else { Err("no pass has removed a record".into()) }
}
