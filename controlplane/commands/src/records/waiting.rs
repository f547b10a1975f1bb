//! Short waits for a pipe or a terminal. Between them, a command sends heartbeats and notices signals.

use crate::error::{CommandError, CommandResult};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

pub(super) const WAIT_MAX: Duration = Duration::from_millis(100);

/// SIGINT and SIGTERM set the flag. A second SIGINT ends the process at once.
pub(crate) fn stop_flag() -> CommandResult<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    // A second SIGTERM does not, because `timeout` sends one to the process and another to its group.
    flag::register_conditional_default(SIGINT, stop.clone())
        .and_then(|_| flag::register(SIGINT, stop.clone()))
        .and_then(|_| flag::register(SIGTERM, stop.clone()))
        .map_err(|error| CommandError::Failed(format!("cannot handle signals: {error}")))?;
    Ok(stop)
}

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
