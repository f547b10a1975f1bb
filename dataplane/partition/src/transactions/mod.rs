//! Transactions in a partition: the check of a first batch, the markers, and the metrics.

pub(crate) mod guards;
pub(crate) mod marker_requests;
pub(crate) mod markers;
pub(crate) mod parked_batches;
pub(crate) mod transaction_watch;
