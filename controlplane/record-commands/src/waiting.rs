//! Short waits for a pipe or a terminal. Between them, a command sends heartbeats and notices signals.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::fs::File;
use std::io;
use std::time::Duration;

pub(super) const WAIT_MAX: Duration = Duration::from_millis(100);

/// Returns the events that have happened. There are none after `wait`, or after a signal.
pub(super) fn wait_for(file: &File, events: PollFlags, wait: Duration) -> io::Result<PollFlags> {
    let mut polled = [PollFd::new(file, events)];
    match poll(&mut polled, Some(&Timespec::try_from(wait).expect("a short wait"))) {
        Ok(_) => Ok(polled[0].revents()),
        Err(rustix::io::Errno::INTR) => Ok(PollFlags::empty()),
        Err(error) => Err(error.into()),
    }
}

/// Another process may have made a shared pipe non-blocking.
pub(super) fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock)
}
