//! The integration tests of a whole data plane: one executable links faster than several.

// The tests of `dataplane/partition` share their partitions with these.
extern crate partition as pollux_partition;

mod access;
mod cleaner;
mod common;
mod connection_quotas;
mod dataplane;
mod direct_path;
mod fetch_limits;
mod first_sequence;
mod follower;
mod leading;
mod link;
mod lost_checkpoints;
#[path = "../../partition/tests/common/node.rs"]
mod partitions;
mod random_ids;
mod remote;
mod saved_view;
mod share;
mod socket_drain;
mod spdk;
mod superblock;
mod transactions;
