//! TLS: key stores, and the sessions of connections.
#![forbid(unsafe_code)]
