//! Collects the figures of a run, and writes them as text, JSON and a picture.

mod arguments;
pub(crate) mod arrivals;
pub(crate) mod consume_stats;
pub(crate) mod date_format;
pub(crate) mod files;
pub(crate) mod latencies;
pub(crate) mod metrics;
pub(crate) mod picture;
pub(crate) mod plot;
pub(crate) mod produce_stats;
pub(crate) mod report;
