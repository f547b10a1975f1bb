//! Share partitions on a model of a log.
