//! Counters of a queue, for the metrics.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub submitted: u64,
    /// Reads and writes that io_uring gave to its worker threads because they would have waited. Stays 0 after warm-up.
    pub punted: u64,
    /// Flushes, writes with a flush, evictions and growths. io_uring always gives these to its worker threads.
    pub worker_operations: u64,
    /// Transfers that the system did only in part, so the rest was sent again.
    pub resumed: u64,
    pub timed_out: u64,
    /// Requests that completed after they had been reported as timed out.
    pub late: u64,
}
