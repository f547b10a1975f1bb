//! The commands of `pollux perf` that are like Kafka's tools, and their common options.

pub(crate) mod consume;
pub(crate) mod end_to_end;
pub(crate) mod options;
pub(crate) mod produce;
