//! The integration tests of `controlplane/pollux`: one executable, which links faster than several.

mod caches;
mod cards;
mod cluster;
mod common;
mod configuration;
mod coordinator_load;
mod descriptors;
mod devices;
mod doctor;
mod file_size_limit;
mod first_start;
mod large_records;
mod life;
mod metrics;
mod namespace_tools;
mod pausing;
mod perf_tool;
mod placement;
mod ports;
mod promises;
mod restart;
mod scrub;
mod security;
mod stopping;
mod store_limits;
mod version;
