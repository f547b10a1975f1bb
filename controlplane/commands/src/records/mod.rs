//! `pollux produce` and `pollux consume`.

mod consume;
mod json_lines;
mod produce;
mod schema_files;
mod separator;
mod waiting;

pub use consume::ConsumeArgs;
pub use produce::ProduceArgs;
pub(crate) use waiting::stop_flag;

/// The record as `pollux consume --json` prints it without decoding.
pub fn json_line(record: &client::records::Record) -> String {
    json_lines::format(record, &json_lines::DecodedRecord::default())
}
