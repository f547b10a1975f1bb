//! What the control plane knows of its data plane.

mod large_requests;
pub(crate) mod link_end;
pub(crate) mod metadata_feed;
pub(crate) mod request_intake;
pub(crate) mod stored_partitions;
