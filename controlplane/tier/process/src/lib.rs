//! The tier process around `tier_service`: its sockets, and the real object stores.
//!
//! One thread runs the service and the sockets. Copying, deleting and reading each have their own client and threads.
//! The tools of `pollux tier` open the same stores. Invariants: each request to a store ends by its deadline. No error
//! has a secret. Only `tier.metadata_service` lets a client ask a cloud's metadata service.
//! Tests: next to the code, and `tests/`, which uses a directory and a server on loopback.
#![forbid(unsafe_code)]

mod buffers;
mod connection;
mod credentials;
mod memory;
mod process;
mod store;

pub use process::{TierProcessError, run_tier_process};
pub use store::backend::ListedObject;
pub use store::opening::{StoreAccess, StoreOpenError, TierStore, layout_of};
