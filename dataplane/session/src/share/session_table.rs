//! The share sessions of one core, by their connections. When a session or a connection ends, its records are released.

use crate::limits::SHARE_SESSION_PARTITIONS_MAX;
use crate::outputs::{Effects, drop_if_long};
use crate::share::registry::{REGISTRY_CORE, SessionEvent, SessionKey, ShareSessionNote};
use crate::share::request::{CLOSING_EPOCH, OPENING_EPOCH};
use crate::share::session_partitions::SessionPartitions;
use base::{CoreId, IdMap};
use handoff::{Command, LockHolder, PendingRequestId, ShareCommand};
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::ErrorCode;

#[derive(Debug)]
struct Session {
    next_epoch: i32,
    /// Empty while a request has borrowed them.
    partitions: SessionPartitions,
    /// Its part of `SessionTable::partition_count`.
    partition_count: usize,
}

#[derive(Debug)]
struct ConnectionSessions {
    open: BTreeMap<SessionKey, Session>,
    /// The session that the connection has asked for last. It may be on its way, replaced or closed.
    newest: SessionKey,
}

#[derive(Debug)]
pub(super) struct SessionTable {
    cores: u16,
    connections: IdMap<PendingRequestId, ConnectionSessions>,
    partition_count: usize,
}

impl SessionTable {
    pub(super) fn new(cores: u16) -> SessionTable {
        SessionTable { cores, connections: IdMap::default(), partition_count: 0 }
    }

    pub(super) fn ask_to_open(&mut self, effects: &mut Effects, connection: PendingRequestId, key: &SessionKey) {
        let open = self.connections.remove(&connection).map(|sessions| sessions.open).unwrap_or_default();
        self.connections.insert(connection, ConnectionSessions { open, newest: key.clone() });
        tell_registry(effects, connection, key.clone(), SessionEvent::Open);
    }

    pub(super) fn open(&mut self, connection: PendingRequestId, key: SessionKey) {
        let session =
            Session { next_epoch: OPENING_EPOCH, partitions: SessionPartitions::default(), partition_count: 0 };
        let older = self.connections.get_mut(&connection).expect("it has asked").open.insert(key, session);
        assert!(older.is_none(), "the registry ends an older session first");
    }

    /// Checks the epoch of a request, and lends it the partitions of its session.
    pub(super) fn lend(
        &mut self,
        connection: PendingRequestId,
        key: &SessionKey,
        epoch: i32,
    ) -> Result<SessionPartitions, ErrorCode> {
        let session = self.find(connection, key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != session.next_epoch && epoch != CLOSING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        Ok(std::mem::take(&mut session.partitions))
    }

    /// The session has so many partitions now. Returns false if the core has no room for them.
    pub(super) fn resize(&mut self, connection: PendingRequestId, key: &SessionKey, count: usize) -> bool {
        if let Some(session) = self.find(connection, key) {
            let before = std::mem::replace(&mut session.partition_count, count);
            self.partition_count = self.partition_count - before + count;
        }
        self.partition_count <= SHARE_SESSION_PARTITIONS_MAX
    }

    /// The session may have been replaced meanwhile.
    pub(super) fn give_back(&mut self, connection: PendingRequestId, key: &SessionKey, partitions: SessionPartitions) {
        if let Some(session) = self.find(connection, key) {
            session.partitions = partitions;
        }
    }

    pub(super) fn close(&mut self, effects: &mut Effects, connection: PendingRequestId, key: &SessionKey) {
        if self.remove(effects, connection, key) {
            self.release(effects, &key.group, &LockHolder::Member(Arc::clone(&key.member)));
            tell_registry(effects, connection, key.clone(), SessionEvent::Closed);
        }
    }

    pub(super) fn close_all(&mut self, effects: &mut Effects) {
        let open =
            self.connections.iter().flat_map(|(id, sessions)| sessions.open.keys().map(|key| (*id, key.clone())));
        for (connection, key) in open.collect::<Vec<_>>() {
            self.close(effects, connection, &key);
        }
    }

    /// Forgets a session, but leaves its records with its member. Returns whether the session existed.
    pub(super) fn remove(&mut self, effects: &mut Effects, connection: PendingRequestId, key: &SessionKey) -> bool {
        let session = self.connections.get_mut(&connection).and_then(|sessions| sessions.open.remove(key));
        session.map(|session| self.discard(effects, session)).is_some()
    }

    pub(super) fn on_connection_closed(&mut self, effects: &mut Effects, connection: PendingRequestId) {
        let Some(ConnectionSessions { open, newest }) = self.connections.remove(&connection) else { return };
        for key in open.keys().filter(|key| **key != newest).chain([&newest]) {
            self.release(effects, &key.group, &LockHolder::Connection(connection));
            tell_registry(effects, connection, key.clone(), SessionEvent::Closed);
        }
        open.into_values().for_each(|session| self.discard(effects, session));
    }

    pub(super) fn tell_all_cores(&self, effects: &mut Effects, command: impl Fn() -> ShareCommand) {
        effects.outputs.commands.extend((0..self.cores).map(|core| (CoreId(core), Command::Share(command()))));
    }

    /// All cores are told, because the session may have forgotten partitions in which it holds records.
    fn release(&self, effects: &mut Effects, group: &Arc<str>, holder: &LockHolder) {
        self.tell_all_cores(effects, || ShareCommand::Release { group: Arc::clone(group), holder: holder.clone() });
    }

    fn discard(&mut self, effects: &mut Effects, session: Session) {
        self.partition_count -= session.partition_count;
        drop_if_long(effects, session.partition_count, session);
    }

    fn find(&mut self, connection: PendingRequestId, key: &SessionKey) -> Option<&mut Session> {
        self.connections.get_mut(&connection)?.open.get_mut(key)
    }
}

fn tell_registry(effects: &mut Effects, connection: PendingRequestId, key: SessionKey, event: SessionEvent) {
    effects.outputs.share_notes.push((REGISTRY_CORE, ShareSessionNote { connection, key, event }));
}
