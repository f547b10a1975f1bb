//! HTTP for metrics and readiness. The supervisor runs `proxy` on the port, and the control plane runs `metrics_server`
//! behind it. `acceptor` gives both the same limits.

mod acceptor;
mod connection;
pub(crate) mod metrics_server;
pub(crate) mod proxy;
pub(crate) mod series;
pub(crate) mod tool_metrics;
