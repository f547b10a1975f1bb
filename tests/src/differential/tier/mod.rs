//! What the scenarios in `tests/conformance/tier` need beside requests.

pub(crate) mod metadata_topic;
pub(super) mod store;
