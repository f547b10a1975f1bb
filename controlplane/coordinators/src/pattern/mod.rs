//! The regular expressions that clients send. Kafka reads them with the library RE2/J.
//!
//! `id_pattern.rs` matches transactional ids, which can be any text, in slices on the event loop. `topic_pattern.rs`
//! matches topic names, which are ASCII, in a job. The other files parse topic patterns.

mod ascii_set;
mod classes;
mod expression;
mod id_pattern;
mod parser;
mod scanner;
#[cfg(test)]
mod tests;
mod topic_pattern;

pub(crate) use id_pattern::{IdPattern, InvalidPattern, WorkBudget};
pub(crate) use topic_pattern::TopicPattern;
