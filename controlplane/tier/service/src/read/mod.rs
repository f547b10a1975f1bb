//! Answers the requests of the cores (controlplane/tier/README.md#remote-reads).

mod aborted;
mod copies;
mod cursors;
mod failures;
mod leases;
mod quota;
mod records;
mod requests;
mod search;

pub(crate) use requests::{Answered, Readers};
