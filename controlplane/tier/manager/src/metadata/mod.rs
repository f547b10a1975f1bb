//! The topic `__remote_log_metadata`: its records, the state that they describe, and how a node reads and writes it.

pub(crate) mod catalog;
pub(crate) mod partitioner;
pub(crate) mod records;
pub(crate) mod segment_list;
pub(crate) mod topic;
mod topic_reader;
mod topic_writer;
pub(crate) mod waiter;
