//! The control plane's connections to other nodes, without I/O.

pub(crate) mod events;
