//! What all commands share: their output and questions, the parsers of arguments, errors and exit codes.
//!
//! Invariant: text from a cluster reaches a terminal only through this crate, which escapes its control characters.
//! Tests: beside the code.
#![forbid(unsafe_code)]

mod confirmation;
mod error;
mod escaping;
mod exit;
mod output;
mod progress;
mod signals;
mod table;
mod values;

pub use confirmation::Confirmation;
pub use error::{CommandError, CommandResult};
pub use escaping::{escape, escape_bytes, escape_json, to_json};
pub use exit::exit_code;
pub use output::{OutputChoice, Page, note};
pub use progress::Progress;
pub use signals::stop_flag;
pub use table::{Table, joined, optional, ranges};
pub use values::{
    POSITION_HELP, format_size, format_time, parse_past_position, parse_past_time, parse_position, parse_size,
    parse_time_at_offset, refuse_future,
};
