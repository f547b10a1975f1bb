//! `pollux produce` and `pollux consume`.

mod consume;
mod json_lines;
mod produce;
mod separator;
mod waiting;

pub use consume::ConsumeArgs;
pub use json_lines::format as json_line;
pub use produce::ProduceArgs;
pub(crate) use waiting::stop_flag;
