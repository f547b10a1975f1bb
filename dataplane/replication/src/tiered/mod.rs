//! A follower skips the records that lie only in tiered storage (dataplane/TIERED.md#followers).

pub(crate) mod state_load;
pub(crate) mod tier_requests;
