//! Runs a library on a schema from a stranger.

use crate::error::{Result, SchemaError};
use std::thread;

/// The libraries recurse as deeply as a schema is nested. Only the pages that they touch take memory.
pub(super) const STACK_BYTES: usize = 128 << 20;

/// Gives `work` a thread with a large stack, and turns a panic into an error.
pub fn isolated<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("schema".to_owned()).stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let thread = thread.map_err(|error| SchemaError::new(format!("cannot start a thread: {error}")))?;
        thread.join().unwrap_or_else(|cause| match cause.downcast::<SchemaError>() {
            Ok(error) => Err(*error),
            Err(_) => Err(SchemaError::new("a library has failed on the schema; report this as a bug")),
        })
    })
}

/// Ends the work of `isolated` with this error, from a callback that has no other way to stop its library.
pub(super) fn abandon(error: SchemaError) -> ! {
    std::panic::resume_unwind(Box::new(error))
}
