//! The receiver of client telemetry, as clients and Prometheus see it.

mod common;
mod limits;
mod page;
mod requests;
