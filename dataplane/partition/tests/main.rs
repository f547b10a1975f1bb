//! The integration tests of `dataplane/partition`. They are one executable, because linking several takes longer.

mod common;
mod compaction;
mod damage;
mod fetch;
mod fetch_limits;
mod first_sequence;
mod following;
mod leading;
mod many_waiters;
mod model;
mod partitions;
mod produce;
mod remote;
mod restore;
mod settings;
mod tiering;
mod transactions;
