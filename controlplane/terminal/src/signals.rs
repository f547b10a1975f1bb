//! Lets a long command end in order when it gets a signal.

use crate::error::{CommandError, CommandResult};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// SIGINT and SIGTERM set the flag. A second SIGINT ends the process at once.
pub fn stop_flag() -> CommandResult<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    // A second SIGTERM does not, because `timeout` sends one to the process and another to its group.
    flag::register_conditional_default(SIGINT, stop.clone())
        .and_then(|_| flag::register(SIGINT, stop.clone()))
        .and_then(|_| flag::register(SIGTERM, stop.clone()))
        .map_err(|error| CommandError::Failed(format!("cannot handle signals: {error}")))?;
    Ok(stop)
}
