//! `pollux tier check` and `pollux tier restore`, against nodes whose stores are directories.

mod check;
pub mod node;
mod restore;
