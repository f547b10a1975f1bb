//! The share coordinator (KIP-932), and everything that calls it (controlplane/GROUPS.md#share-groups).
//!
//! `state` is the state machine of `__share_group_state`. `calls` carries a task to the coordinator of its share
//! partition, on this node or on another. `flows` chains calls and changes of groups, and the other files use it.

mod batches;
mod calls;
mod change_offsets;
mod describe_offsets;
pub(crate) mod flows;
pub(crate) mod life_cycle;
pub(crate) mod requests;
pub(crate) mod state;
mod state_requests;
pub(crate) mod terms;
