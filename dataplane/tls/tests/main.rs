//! The tests of `tls`, with the files of tests/golden/tls.

mod certificates;
mod chains;
mod common;
mod principals;
mod records;
mod stores;
