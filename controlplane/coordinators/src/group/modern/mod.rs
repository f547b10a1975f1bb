//! The steps that all modern groups have in common. A heartbeat takes them in this order:
//!
//! 1. `admission` checks the member, and stores what it says about itself. That may raise the group epoch.
//! 2. `target` has a job compute the assignment for that epoch. The heartbeat waits for it.
//! 3. `reconcile` moves the member one step towards its target.

pub(super) mod admission;
pub(super) mod commits;
pub(super) mod editor;
pub(super) mod reconcile;
pub(super) mod refusal;
pub(super) mod sessions;
pub(super) mod target;
