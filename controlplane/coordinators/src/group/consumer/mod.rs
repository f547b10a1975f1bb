//! The operations on consumer groups (KIP-848). Their members speak the consumer protocol or the classic one.

pub(super) mod assignment;
pub(super) mod classic_members;
mod conversion;
pub(super) mod describe;
mod embedded;
pub(super) mod heartbeat;
pub(super) mod leave;
pub(super) mod subscriptions;
