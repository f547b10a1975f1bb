//! Client telemetry (KIP-714) without I/O: tells clients which metrics to push, and keeps their latest values for
//! Prometheus. `controlplane/pollux/docs/telemetry.md` describes what users see.
//!
//! `node` gives the requests to a `TelemetryReceiver`. The daemon turns a `TelemetrySnapshot` into text beside its loop.
//!
//! Invariants: memory and the work for one push stay within `limits.rs`. No text of a client can break the syntax of the
//! metrics page, or make a series of the node or of another client.
//!
//! Tests are in `tests/`. The conformance case `raw/telemetry` compares the responses with Kafka's.
#![forbid(unsafe_code)]

mod client;
mod instance;
mod instances;
mod limits;
mod otlp;
mod receiver;
mod series;
mod snapshot;
mod subscriptions;
mod values;

pub use client::TelemetryClient;
pub use receiver::TelemetryReceiver;
pub use snapshot::{TelemetryCounts, TelemetrySnapshot};
