//! The follower's side of replication: one core fetches its replicas from their leaders
//! (dataplane/REPLICATION.md#the-follower).
//!
//! `dataplane/core` hands `Replication` the changes of what the core follows, the events of its streams, and the time.
//! Only its jobs make system calls: each call gets the streams and the store as arguments. `partition::FollowedLog`
//! decides what an answer does to a log.
//!
//! Invariants: each leader has at most one request in flight. A Fetch names only offsets that are durable. An answer
//! changes a log only if it was asked for under the partition's present leader epoch. No bytes from a leader cause a panic.
//!
//! Start with `fetcher.rs`. Tests are beside the code, and in `dataplane/startup/tests/follower` with a scripted leader.
#![forbid(unsafe_code)]

mod addresses;
mod connection;
mod fetch_session;
mod fetcher;
mod followed_partitions;
mod login_job;
mod options;
mod pace;
mod replication;
mod requests;
mod response_budget;
mod response_buffer;
mod setback;
mod tiered;
mod turn;
mod withdrawn;

pub use addresses::{HostLookup, LookupJob};
pub use login_job::{LoginJob, LoginJobResult};
pub use replication::Replication;
pub use turn::FollowerTurn;
