//! `pollux produce` and `pollux consume`. Unlike the other commands, they do work for each record.
//!
//! Tests: beside the code, and the conformance cases `commands/`.
#![forbid(unsafe_code)]

mod consume;
mod json_lines;
mod produce;
mod schema_files;
mod separator;
mod waiting;

pub use consume::ConsumeArgs;
pub use produce::ProduceArgs;

/// The record as `pollux consume --json` prints it without decoding.
pub fn json_line(record: &client::records::Record) -> String {
    json_lines::format(record, &json_lines::DecodedRecord::default())
}
