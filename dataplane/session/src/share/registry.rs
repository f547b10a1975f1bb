//! The share sessions of the whole node. A session lives on the core of its connection. Core 0 counts all of them, and
//! ends the older one if a member opens a second.

use base::CoreId;
use handoff::PendingRequestId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The core that has the registry.
pub(super) const REGISTRY_CORE: CoreId = CoreId(0);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// A message between the registry and the core of a connection, for `Sessions::on_share_note`.
#[derive(Debug)]
pub struct ShareSessionNote {
    pub(super) connection: PendingRequestId,
    pub(super) key: SessionKey,
    pub(super) event: SessionEvent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionEvent {
    /// To the registry, which answers with `Admitted` or `Refused`.
    Open,
    /// To the registry: the client has ended the session or its connection.
    Closed,
    Admitted,
    Refused,
    /// The member has opened a session on another connection.
    Replaced,
}

#[derive(Debug, Default)]
pub(super) struct SessionRegistry {
    connections: BTreeMap<SessionKey, PendingRequestId>,
    refusals: u64,
}

impl SessionRegistry {
    pub(super) fn len(&self) -> usize {
        self.connections.len()
    }

    pub(super) fn refusals(&self) -> u64 {
        self.refusals
    }

    /// Adds the answer to `notes`, after a note to the connection of the member's older session.
    pub(super) fn open(
        &mut self,
        note: ShareSessionNote,
        sessions_max: usize,
        notes: &mut Vec<(CoreId, ShareSessionNote)>,
    ) {
        let ShareSessionNote { connection, key, .. } = note;
        if let Some(older) = self.connections.remove(&key) {
            notes.push((
                older.core,
                ShareSessionNote { connection: older, key: key.clone(), event: SessionEvent::Replaced },
            ));
        }
        let event = if self.len() < sessions_max {
            self.connections.insert(key.clone(), connection);
            SessionEvent::Admitted
        } else {
            self.refusals += 1;
            SessionEvent::Refused
        };
        notes.push((connection.core, ShareSessionNote { connection, key, event }));
    }

    /// A newer session of the member stays.
    pub(super) fn close(&mut self, note: &ShareSessionNote) {
        if self.connections.get(&note.key) == Some(&note.connection) {
            self.connections.remove(&note.key);
        }
    }

    pub(super) fn has_group(&self, group: &Arc<str>) -> bool {
        let first = SessionKey { group: Arc::clone(group), member: Arc::default() };
        self.connections.range(first..).next().is_some_and(|(key, _)| key.group == *group)
    }
}
