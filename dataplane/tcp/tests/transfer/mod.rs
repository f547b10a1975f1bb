//! Transfers with checked content between two stacks, over the port `sim`.

mod host;
mod loads;
mod pair;
mod seeds;
mod stream;

pub use host::{Equipment, address};
pub use seeds::pick;
