//! Fetch: reads the request, waits for records, keeps fetch sessions, and writes the response.

pub(crate) mod fetch_quota;
pub(crate) mod fetch_request;
pub(crate) mod fetch_response;
pub(crate) mod fetch_session;
pub(crate) mod fetch_session_cache;
mod followed_partitions;
pub(crate) mod follower_memory;
mod follower_request;
pub(crate) mod follower_response;
pub(crate) mod follower_sessions;
pub(crate) mod located_partition;
pub(crate) mod partition_response;
pub(crate) mod pending_fetch;
pub(crate) mod read_rights;
pub(crate) mod response_room;
pub(crate) mod watches;
