//! Share partitions on a model of a log and of the share coordinator.

mod acknowledging;
mod acquiring;
mod queue;
mod random;
mod waiting;
