//! What the core of a connection and the registry of share sessions tell each other. Notes keep their order.

use crate::share::session_partitions::SessionPartitions;
use handoff::{PendingRequestId, ShareSessionNumber};
use std::sync::Arc;
use wire::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// A message between the registry and the core of a connection, for `Sessions::on_share_note`.
#[derive(Debug)]
pub struct ShareSessionNote {
    pub(super) connection: PendingRequestId,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    ToRegistry(ToRegistry),
    ToConnection(ToConnection),
}

/// `Enter`, `Grow` and `Close` each get one `Verdict`.
#[derive(Debug)]
pub(super) enum ToRegistry {
    /// A request opens or continues a session. If it `borrows` the partitions, it has to give them back.
    Enter {
        key: SessionKey,
        epoch: i32,
        borrows: bool,
    },
    /// The request has added partitions, and has so many now.
    Grow(usize),
    /// The registry ignores this if the connection has borrowed nothing from a session that still exists.
    GiveBack(SessionPartitions),
    Close(SessionKey, ShareSessionNumber),
    Disconnected,
}

#[derive(Debug)]
pub(super) enum ToConnection {
    Verdict(Verdict),
    /// Another ShareFetch needs the borrowed partitions, so this one stops waiting for records.
    Recall,
    /// The session of the borrowed partitions has ended, so the request acquires no more records.
    Ended,
    /// The core releases the records of this session. So the release cannot overtake the connection's commands.
    Release(SessionKey, ShareSessionNumber),
}

#[derive(Debug)]
pub(super) enum Verdict {
    /// The partitions are empty unless the request borrows them.
    Entered(ShareSessionNumber, SessionPartitions),
    Done,
    Refused(ErrorCode),
}
