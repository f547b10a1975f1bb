//! Keeps a connection over TCP alive while no core polls it.
//!
//! At the start of a node, a drive that is ready waits for the others. One of them may be silent or recover for long, and
//! a target disconnects a host that sends no keep-alive.

use super::controller::SharedController;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

/// SPDK sends a keep-alive after half of the timeout, and the thread needs two looks to see that nobody polls.
const LOOKS_PER_TIMEOUT: u32 = 10;

#[derive(Debug)]
pub(super) struct Keeper {
    was_polled: Arc<AtomicBool>,
    /// The thread ends with the sender. `None` only in `drop`.
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Keeper {
    pub(super) fn start(controller: Arc<SharedController>, timeout: Duration) -> io::Result<Keeper> {
        let (sender, receiver) = mpsc::channel();
        let was_polled = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&was_polled);
        let thread = std::thread::Builder::new().name("keep-alive".to_owned()).spawn(move || {
            while receiver.recv_timeout(timeout / LOOKS_PER_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                // A core that polls never has to wait for this thread's hold on the controller's lock.
                if !flag.swap(false, Ordering::Relaxed) && controller.failure().is_none() {
                    controller.poll_admin();
                }
            }
        })?;
        Ok(Keeper { was_polled, thread: Some((sender, thread)) })
    }

    pub(super) fn note_poll(&self) {
        self.was_polled.store(true, Ordering::Relaxed);
    }
}

impl Drop for Keeper {
    /// Waits for the thread, so that the namespace can be opened again at once.
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.thread.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}
