//! The integration tests of `dataplane/net`. One executable links faster than several.

mod brokers;
mod common;
mod kernel;
mod outgoing;
mod ports;
mod secure;
mod simulated;
