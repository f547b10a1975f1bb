//! The tests of `tls`, with the files of tests/golden/tls.

mod certificates;
mod chains;
mod common;
mod java_limits;
mod principals;
mod records;
mod revocation;
mod stores;
