//! A broker that does only the work that Pollux cannot leave out: it receives, checks, writes and answers. Its figures
//! estimate what a machine allows. `perf/WORKLOADS.md#the-minimal-broker` lists what it lacks.
//!
//! It runs in threads of the measuring process, and serves one topic to `pollux perf`. It assumes that the client
//! sends one fetch at a time on each connection, and never uses `acks=0`.

mod connection;
mod discovery;
mod log_file;
mod server;
mod topic;

use crate::cpu_time::thread_cpu_time;
use base::Durability;
use harness::Result;
use harness::usage::pin_to;
use log_file::LogFile;
use server::Server;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::channel;
use std::thread::JoinHandle;
use std::time::Duration;
use topic::Topic;

pub(crate) struct MinimalOptions {
    pub durability: Durability,
    pub core: usize,
    pub partitions: usize,
    /// Consumers can read this many of a partition's newest batches.
    pub kept_batches: usize,
}

pub(crate) struct MinimalBroker {
    address: SocketAddr,
    /// The threads end when this socket closes.
    lifeline: UnixStream,
    threads: Vec<PinnedThread>,
}

impl MinimalBroker {
    /// The broker listens on a free port, and writes to a nameless file in TMPDIR.
    pub fn start(options: &MinimalOptions) -> Result<MinimalBroker> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let (lifeline, other_end) = UnixStream::pair()?;
        let (log, flusher) = LogFile::create(options.durability)?;
        let server = Server::new(listener, other_end, Topic::new(options.partitions, options.kept_batches), log)?;
        let mut threads = vec![PinnedThread::spawn(options.core, || server.run())?];
        if let Some(flusher) = flusher {
            threads.push(PinnedThread::spawn(options.core, || flusher.run())?);
        }
        Ok(MinimalBroker { address, lifeline, threads })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The CPU time since the start.
    pub fn cpu_time(&self) -> Result<Duration> {
        self.threads.iter().map(|thread| Ok(thread_cpu_time(thread.id)?)).sum()
    }

    /// Fails if the broker has ended early, with the reason.
    pub fn stop(self) -> Result<()> {
        drop(self.lifeline);
        self.threads.into_iter().try_for_each(PinnedThread::join)
    }
}

struct PinnedThread {
    id: u32,
    handle: JoinHandle<std::result::Result<(), String>>,
}

impl PinnedThread {
    fn spawn(core: usize, work: impl FnOnce() -> Result<()> + Send + 'static) -> Result<PinnedThread> {
        let (sender, started) = channel();
        let handle = std::thread::spawn(move || {
            let id = rustix::thread::gettid().as_raw_nonzero().get().unsigned_abs();
            sender.send(pin_to(core).map(|()| id)).expect("the caller waits for the id");
            work()
                .map_err(|error| format!("the minimal broker has failed: {error}"))
                .inspect_err(|it| eprintln!("{it}"))
        });
        Ok(PinnedThread { id: started.recv()??, handle })
    }

    fn join(self) -> Result<()> {
        Ok(self.handle.join().map_err(|_| "the minimal broker has panicked")??)
    }
}

#[cfg(test)]
mod tests;
