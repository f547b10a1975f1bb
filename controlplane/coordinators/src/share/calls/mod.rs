//! Carries tasks to the share coordinator, wherever it is.

mod late_writes;
mod outbox;
mod remote_messages;
pub(super) mod router;
