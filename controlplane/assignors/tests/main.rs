//! The tests of the crate, in one executable.

mod hashes;
mod partitions;
mod shares;
mod tasks;
mod topologies;
