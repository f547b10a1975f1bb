//! The counters of the data cores, in memory that the control plane reads.
//!
//! Each core has its own pages in a shared mapping. Only the core's thread writes to them, so it needs no atomic
//! additions. The control plane adds up the counters of all cores. It does not read them all at the same moment.
//!
//! Keep the users of this crate few: a new counter rebuilds all of them. Tests: beside the code.
#![forbid(unsafe_code)]

mod catalog;
mod histogram;
mod pages;

pub use catalog::{Counter, Histogram};
pub use histogram::HistogramSnapshot;
pub use pages::{CoreCounters, CoreReadings, CounterPage, Words, heap_words, mapping_bytes, readings};
