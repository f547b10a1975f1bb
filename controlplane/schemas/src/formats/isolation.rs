//! Runs a library on a schema or a deep record from a stranger.

use crate::error::{Result, SchemaFailure};
use std::thread;

/// The libraries recurse as deeply as a schema is nested. Only the pages that they touch take memory.
pub(super) const STACK_BYTES: usize = 128 << 20;
/// Without optimisation, a library takes up to about 20 KiB of stack for a level. The caller may have only 2 MiB.
const FLAT_LEVELS_MAX: usize = 32;

/// Gives `work` a thread with a large stack, and turns a panic into an error.
pub fn isolated<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("schema".to_owned()).stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let thread = thread.map_err(|error| SchemaFailure::new(format!("cannot start a thread: {error}")))?;
        thread.join().unwrap_or_else(|cause| match cause.downcast::<SchemaFailure>() {
            Ok(error) => Err(*error),
            Err(_) => Err(SchemaFailure::new("a library has failed on the schema; report this as a bug")),
        })
    })
}

/// For a record with at most so many levels. Most are flat, and do not pay for a thread.
pub(super) fn with_stack_for<T: Send>(levels: usize, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    if levels <= FLAT_LEVELS_MAX { work() } else { isolated(work) }
}

/// Ends the work of `isolated` with this error, from a callback that has no other way to stop its library.
pub(super) fn abandon(error: SchemaFailure) -> ! {
    std::panic::resume_unwind(Box::new(error))
}
