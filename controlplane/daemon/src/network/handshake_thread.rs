//! A thread that reads key stores and computes handshakes, so that the main loop never waits for them.

use std::io;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{OnceCell, oneshot};
use tokio::task::JoinSet;

/// The thread begins at the first use, and ends after the drop.
#[derive(Default)]
pub(super) struct HandshakeThread(OnceCell<Running>);

struct Running {
    runtime: Handle,
    _keep_alive: oneshot::Sender<()>,
}

impl HandshakeThread {
    /// Polls `work` on the thread. Its socket stays with the main runtime. Dropping the future cancels the work.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.0.get_or_try_init(start).await?.runtime);
        task.join_next().await.expect("the set has one task")?
    }
}

async fn start() -> io::Result<Running> {
    let (started, running) = oneshot::channel();
    std::thread::Builder::new().name("handshakes".to_owned()).spawn(move || {
        let runtime = Builder::new_current_thread().build().expect("a runtime without I/O needs no descriptor");
        let (_keep_alive, dropped) = oneshot::channel();
        drop(started.send(Running { runtime: runtime.handle().clone(), _keep_alive }));
        let _closed = runtime.block_on(dropped);
    })?;
    running.await.map_err(io::Error::other)
}
