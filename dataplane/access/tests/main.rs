//! The integration tests of `dataplane/access`, in one executable to save linking time.

mod audit;
mod changes;
mod kafka;
