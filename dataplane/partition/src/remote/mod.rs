//! Reads of records that only the object store has (dataplane/TIERED.md).

pub(crate) mod calls;
pub(crate) mod read_ahead;
pub(crate) mod records;
pub(crate) mod time_search;
pub(crate) mod waits;
