//! The web console: an HTTP server with embedded pages, and a Kafka client for each user (README.md).
//!
//! `http` guards and routes a request, `access` finds its session, and `api` asks the cluster. Invariants: a request
//! has only the rights of its session, sessions share no answers, no request names an address to connect to, and a
//! read-only console sends the cluster no change.
//! Tests: beside the code, and `controlplane/pollux/tests/console`, which runs the executable.
#![forbid(unsafe_code)]

mod access;
mod api;
mod charts;
mod endpoint;
mod failure;
mod http;
mod peer;
mod schema_sources;
mod server;

pub use endpoint::{DEFAULT_CONSOLE_ADDRESS, Endpoint, parse_address, parse_host_name};
pub use schema_sources::SchemaOptions;
pub use schemas::RegistryOptions;
pub use server::{ConsoleOptions, ConsoleServer};
