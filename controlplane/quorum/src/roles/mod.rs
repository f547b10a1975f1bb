//! What a replica knows and does as a candidate, a follower or a leader.

pub(crate) mod append_queue;
pub(crate) mod election;
pub(crate) mod fetch_server;
pub(crate) mod follower;
pub(crate) mod leader;
pub(crate) mod role;
