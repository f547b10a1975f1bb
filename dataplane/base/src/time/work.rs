//! Jobs that would hold a data core for more than 200 us. `offload` runs them on helper threads and returns them to
//! their core.

use std::any::Any;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// A thread for background jobs offers its CPU to other threads this often.
const GIVES_WAY_EVERY: Duration = Duration::from_micros(20);
/// After it has waited for its CPU, it keeps it for this part of that time. So busy programs do not starve it.
const KEEPS_PART: u32 = 8;

thread_local! {
    /// When this thread gives way next. `None` if it never does.
    static GIVES_WAY_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Makes `give_way` work on the calling thread.
pub fn give_way_on_this_thread() {
    GIVES_WAY_AT.set(Some(Instant::now()));
}

/// A long job calls this every few microseconds. On a thread for background jobs, it lets other threads run that wait
/// for the same CPU, such as the one that flushes a commit. Linux would make them wait until the job's time slice is
/// over, whatever its nice value. On other threads, and so in the simulator, it does nothing.
pub fn give_way() {
    let Some(due) = GIVES_WAY_AT.get() else { return };
    let now = Instant::now();
    if now >= due {
        std::thread::yield_now();
        let back = Instant::now();
        GIVES_WAY_AT.set(Some(back + GIVES_WAY_EVERY.max((back - now) / KEEPS_PART)));
    }
}

/// A job that owns all its data. `run` may block, and must not panic on invalid input. It stores the result in the job.
/// The core that has sent the job downcasts it to read the result.
pub trait Work: Any + Send {
    fn run(&mut self);
}

/// A function as a job.
pub struct Call<T> {
    function: Option<Box<dyn FnOnce() -> T + Send>>,
    result: Option<T>,
}

impl<T: Send + 'static> Call<T> {
    pub fn boxed(function: impl FnOnce() -> T + Send + 'static) -> Box<dyn Work> {
        Box::new(Call { function: Some(Box::new(function)), result: None })
    }

    /// The result of a job that has run.
    pub fn result(work: Box<dyn Work>) -> T {
        let call: Box<Call<T>> = (work as Box<dyn Any>).downcast().expect("a job that returns this type");
        call.result.expect("a job comes back after it ran")
    }
}

impl<T: Send + 'static> Work for Call<T> {
    fn run(&mut self) {
        self.result = self.function.take().map(|function| function());
    }
}
