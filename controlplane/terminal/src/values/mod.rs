//! Values as users type and read them. Each `parse_` function fits clap's `value_parser`.

mod position;
mod size;
mod time;

pub use position::{POSITION_HELP, parse_past_position, parse_position, refuse_future};
pub use size::{format_size, parse_size};
pub use time::{format_time, parse_past_time, parse_time_at_offset};
