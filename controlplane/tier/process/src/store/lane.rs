//! The threads of one client of the store. Requests that hang there delay no other client.

use crate::store::errors::no_answer;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use tier_service::bucket::{BucketError, BucketReply};
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The most threads for files and name lookups. They start on demand, and end when idle.
const BLOCKING_THREADS_MAX: usize = 64;
/// How long the end of a lane waits for the aborts of its uploads.
const CLEANUP_TIMEOUT: Duration = Duration::from_millis(500);
/// Completing an upload syncs a file or joins the parts. It gets the time of one more request for each so many bytes.
const COMPLETED_BYTES_PER_TIMEOUT: usize = 128 << 20;

pub(super) struct Lane {
    runtime: Handle,
    timeout: Duration,
    /// The thread runs until all clones of this are dropped.
    keep_running: Option<mpsc::Sender<()>>,
    ended: Receiver<()>,
}

/// Stops its task when it is dropped.
struct Request<T> {
    task: JoinHandle<Result<T, BucketError>>,
    _lane: Rc<Lane>,
}

pub(super) fn timeouts_to_complete(bytes: usize) -> u32 {
    (1 + bytes / COMPLETED_BYTES_PER_TIMEOUT) as u32
}

impl Lane {
    pub fn start(name: &str, timeout: Duration) -> io::Result<Rc<Lane>> {
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_all().thread_name(name).max_blocking_threads(BLOCKING_THREADS_MAX).build()?;
        let (keep_running, mut users) = mpsc::channel(1);
        let (running, ended) = channel();
        let lane = Lane { runtime: runtime.handle().clone(), timeout, keep_running: Some(keep_running), ended };
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(users.recv());
            runtime.shutdown_background();
            drop(running);
        })?;
        Ok(Rc::new(lane))
    }

    pub fn completion_timeout(&self, bytes: usize) -> Duration {
        self.timeout * timeouts_to_complete(bytes)
    }

    /// Starts a request at once. Any executor can wait for the reply.
    pub fn run<T: Send + 'static>(
        self: &Rc<Self>,
        work: impl Future<Output = Result<T, BucketError>> + Send + 'static,
    ) -> BucketReply<T> {
        self.run_within(self.timeout, Box::pin(work))
    }

    pub fn run_within<T: Send + 'static>(
        self: &Rc<Self>,
        timeout: Duration,
        work: futures_util::future::BoxFuture<'static, Result<T, BucketError>>,
    ) -> BucketReply<T> {
        self.reply(timeout, self.runtime.spawn(work))
    }

    /// For calls that block. One that hangs keeps its thread after the deadline.
    pub fn run_blocking<T: Send + 'static>(
        self: &Rc<Self>,
        work: impl FnOnce() -> Result<T, BucketError> + Send + 'static,
    ) -> BucketReply<T> {
        self.run_blocking_within(self.timeout, work)
    }

    pub fn run_blocking_within<T: Send + 'static>(
        self: &Rc<Self>,
        timeout: Duration,
        work: impl FnOnce() -> Result<T, BucketError> + Send + 'static,
    ) -> BucketReply<T> {
        self.reply(timeout, self.runtime.spawn_blocking(work))
    }

    /// For work whose result nobody needs.
    pub fn clean_up(&self, work: impl Future<Output = ()> + Send + 'static) {
        let keep_running = self.keep_running.clone();
        let timeout = self.timeout;
        self.runtime.spawn(async move {
            let _late = tokio::time::timeout(timeout, work).await;
            drop(keep_running);
        });
    }

    fn reply<T: 'static>(
        self: &Rc<Self>,
        timeout: Duration,
        task: JoinHandle<Result<T, BucketError>>,
    ) -> BucketReply<T> {
        let request = Request { task, _lane: Rc::clone(self) };
        let _timers_of_lane = self.runtime.enter();
        let limited = tokio::time::timeout(timeout, request.result());
        Box::pin(async move { limited.await.unwrap_or_else(|_| Err(BucketError::Failed(no_answer(timeout)))) })
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.keep_running = None;
        let _ended_or_late = self.ended.recv_timeout(CLEANUP_TIMEOUT);
    }
}

impl<T> Request<T> {
    async fn result(mut self) -> Result<T, BucketError> {
        let ended = (&mut self.task).await;
        ended.unwrap_or_else(|_| Err(BucketError::Failed("the client of the store has panicked".to_owned())))
    }
}

impl<T> Drop for Request<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}
