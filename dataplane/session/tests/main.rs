//! The integration tests of `dataplane/session`, in one executable to save linking time.

mod common;
mod conversation;
mod direct_produce;
mod follower_sessions;
mod guarded;
mod large_forwards;
mod link_credit;
mod logins;
mod long_requests;
mod short_memory;
mod slow_readers;
mod startup;
mod timeouts;
