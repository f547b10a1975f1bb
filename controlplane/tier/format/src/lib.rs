//! The objects of a remote segment: their names, Kafka's indexes, and our checksums.
#![forbid(unsafe_code)]
