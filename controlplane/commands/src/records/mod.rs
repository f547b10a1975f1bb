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
