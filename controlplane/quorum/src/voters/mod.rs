//! Who votes: the voters that the log has named, and how a leader changes them (KIP-853).

pub(crate) mod changes;
pub(crate) mod history;
