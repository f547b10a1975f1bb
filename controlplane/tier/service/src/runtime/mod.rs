//! Runs futures on the caller's thread and by the caller's clock. The same inputs give the same order of polls.

mod budget;
mod executor;

pub(crate) use budget::{Budget, Permit};
pub(crate) use executor::{Executor, Runtime, give_turn};
