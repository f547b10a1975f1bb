//! The share sessions of the whole node, on core 0. A request of any connection finds its session here by group and
//! member, so all requests of a session have one order (dataplane/FETCH.md#share-partitions).

use crate::limits::SHARE_SESSION_PARTITIONS_MAX;
use crate::outputs::{Effects, drop_if_long};
use crate::share::notes::{SessionKey, ToConnection, ToRegistry, Verdict};
use crate::share::request::{CLOSING_EPOCH, OPENING_EPOCH};
use crate::share::sending::{tell_all_cores, tell_connection, tell_verdict};
use crate::share::session_partitions::SessionPartitions;
use base::{IdMap, SortedMap, SortedSet};
use handoff::{PendingRequestId, ShareCommand, ShareSessionNumber};
use std::collections::VecDeque;
use std::sync::Arc;
use wire::ErrorCode;

#[derive(Debug)]
struct Session {
    number: ShareSessionNumber,
    /// The session ends with this connection.
    opener: PendingRequestId,
    next_epoch: i32,
    /// Empty while a request has borrowed them.
    partitions: SessionPartitions,
    /// Its part of `SessionRegistry::partition_counts`.
    partition_count: usize,
    /// The first of these connections has the partitions, and the others wait for them.
    borrowers: VecDeque<PendingRequestId>,
}

#[derive(Debug)]
pub(super) struct SessionRegistry {
    cores: u16,
    sessions: SortedMap<SessionKey, Session>,
    by_opener: IdMap<PendingRequestId, SortedSet<SessionKey>>,
    /// The first borrower of each session.
    loans: IdMap<PendingRequestId, SessionKey>,
    /// For each core, the partitions of the sessions that its connections have opened.
    partition_counts: Vec<usize>,
    last_number: ShareSessionNumber,
    refusals: u64,
}

impl SessionRegistry {
    pub(super) fn new(cores: u16) -> SessionRegistry {
        SessionRegistry {
            cores,
            sessions: SortedMap::new(),
            by_opener: IdMap::default(),
            loans: IdMap::default(),
            partition_counts: vec![0; cores.into()],
            last_number: ShareSessionNumber(0),
            refusals: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn refusals(&self) -> u64 {
        self.refusals
    }

    pub(super) fn on_note(
        &mut self,
        effects: &mut Effects,
        from: PendingRequestId,
        note: ToRegistry,
        sessions_max: usize,
    ) {
        match note {
            ToRegistry::Enter { key, epoch, borrows } => {
                let opened = if epoch == OPENING_EPOCH { self.open(effects, from, &key, sessions_max) } else { Ok(()) };
                if let Err(error) = opened.and_then(|()| self.enter(effects, from, key, epoch, borrows)) {
                    tell_verdict(effects, from, Verdict::Refused(error));
                }
            }
            ToRegistry::Grow(count) => {
                let verdict = self.resize(effects, from, count);
                tell_verdict(effects, from, verdict);
            }
            ToRegistry::GiveBack(partitions) => self.take_back(effects, from, partitions),
            ToRegistry::Close(key, number) => {
                if self.sessions.get(&key).is_some_and(|session| session.number == number) {
                    self.close(effects, from, key);
                }
                tell_verdict(effects, from, Verdict::Done);
            }
            ToRegistry::Disconnected => {
                for key in self.by_opener.remove(&from).unwrap_or_default() {
                    self.close(effects, from, key);
                }
            }
        }
    }

    pub(super) fn close_all(&mut self, effects: &mut Effects) {
        while let Some((key, session)) = self.sessions.first_key_value() {
            self.close(effects, session.opener, key.clone());
        }
    }

    /// The new session takes the place of the member's older one, and the member keeps its records.
    fn open(
        &mut self,
        effects: &mut Effects,
        opener: PendingRequestId,
        key: &SessionKey,
        sessions_max: usize,
    ) -> Result<(), ErrorCode> {
        if self.remove(effects, key).is_none() && self.len() >= sessions_max {
            self.refusals += 1;
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.last_number.0 += 1;
        let session = Session {
            number: self.last_number,
            opener,
            next_epoch: OPENING_EPOCH,
            partitions: SessionPartitions::default(),
            partition_count: 0,
            borrowers: VecDeque::new(),
        };
        self.sessions.insert(key.clone(), session);
        self.by_opener.entry(opener).or_default().insert(key.clone());
        Ok(())
    }

    /// The epoch rises when a request arrives, so the next one need not wait for its response.
    fn enter(
        &mut self,
        effects: &mut Effects,
        from: PendingRequestId,
        key: SessionKey,
        epoch: i32,
        borrows: bool,
    ) -> Result<(), ErrorCode> {
        let session = self.sessions.get_mut(&key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.next_epoch {
            session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != CLOSING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        if !borrows {
            tell_verdict(effects, from, Verdict::Entered(session.number, SessionPartitions::default()));
            return Ok(());
        }
        session.borrowers.push_back(from);
        match session.borrowers.len() {
            1 => self.lend(effects, key),
            _ => tell_connection(effects, session.borrowers[0], ToConnection::Recall),
        }
        Ok(())
    }

    /// Hands the partitions to the first borrower, if there is one.
    fn lend(&mut self, effects: &mut Effects, key: SessionKey) {
        let session = self.sessions.get_mut(&key).expect("the caller has found it");
        let Some(&borrower) = session.borrowers.front() else { return };
        tell_verdict(effects, borrower, Verdict::Entered(session.number, std::mem::take(&mut session.partitions)));
        if session.borrowers.len() > 1 {
            tell_connection(effects, borrower, ToConnection::Recall);
        }
        let earlier = self.loans.insert(borrower, key);
        assert!(earlier.is_none(), "a connection gives partitions back before its next request");
    }

    /// The borrower has so many partitions now. Its session ends if there is no room for them.
    fn resize(&mut self, effects: &mut Effects, borrower: PendingRequestId, count: usize) -> Verdict {
        let Some(key) = self.loans.get(&borrower) else { return Verdict::Done };
        let session = self.sessions.get_mut(key).expect("a loan ends with its session");
        let total = &mut self.partition_counts[usize::from(session.opener.core.0)];
        *total = *total - session.partition_count + count;
        session.partition_count = count;
        if *total <= SHARE_SESSION_PARTITIONS_MAX {
            return Verdict::Done;
        }
        // The borrower gets the refusal instead of `Ended`, which would cut its wait short.
        session.borrowers.pop_front();
        let key = self.loans.remove(&borrower).expect("it was just found");
        self.close(effects, borrower, key);
        Verdict::Refused(ErrorCode::ShareSessionLimitReached)
    }

    fn take_back(&mut self, effects: &mut Effects, borrower: PendingRequestId, partitions: SessionPartitions) {
        self.resize(effects, borrower, partitions.len());
        let Some(key) = self.loans.remove(&borrower) else {
            return drop_if_long(effects, partitions.len(), partitions);
        };
        let session = self.sessions.get_mut(&key).expect("a loan ends with its session");
        let first = session.borrowers.pop_front();
        debug_assert_eq!(first, Some(borrower));
        session.partitions = partitions;
        self.lend(effects, key);
    }

    /// Ends a session. The core of the connection `cause` releases its records.
    fn close(&mut self, effects: &mut Effects, cause: PendingRequestId, key: SessionKey) {
        let number = self.remove(effects, &key).expect("the caller has found it");
        // This is how the offsets that an operator sets for an empty group take effect.
        if !self.has_group(&key.group) {
            tell_all_cores(effects, self.cores, || ShareCommand::Retire { group: Arc::clone(&key.group) });
        }
        tell_connection(effects, cause, ToConnection::Release(key, number));
    }

    /// Forgets a session, but leaves its records with its member.
    fn remove(&mut self, effects: &mut Effects, key: &SessionKey) -> Option<ShareSessionNumber> {
        let session = self.sessions.remove(key)?;
        if let Some(opened) = self.by_opener.get_mut(&session.opener) {
            opened.remove(key);
        }
        for borrower in session.borrowers {
            match self.loans.remove(&borrower) {
                Some(_) => tell_connection(effects, borrower, ToConnection::Ended),
                None => tell_verdict(effects, borrower, Verdict::Refused(ErrorCode::ShareSessionNotFound)),
            }
        }
        self.partition_counts[usize::from(session.opener.core.0)] -= session.partition_count;
        drop_if_long(effects, session.partitions.len(), session.partitions);
        Some(session.number)
    }

    fn has_group(&self, group: &Arc<str>) -> bool {
        let first = SessionKey { group: Arc::clone(group), member: Arc::default() };
        self.sessions.range(first..).next().is_some_and(|(key, _)| key.group == *group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::notes::Content;
    use base::{CoreId, Monotonic};

    /// The connection with this number lies on the core with the same number. Returns the notes of the registry.
    fn tell(registry: &mut SessionRegistry, from: u16, note: ToRegistry) -> Vec<String> {
        let mut effects = Effects::new(Monotonic::ZERO, CoreId(0));
        registry.on_note(&mut effects, PendingRequestId { core: CoreId(from), slot: 0, generation: 0 }, note, 1);
        let name = |content| match content {
            Content::ToConnection(ToConnection::Verdict(Verdict::Entered(..))) => "Entered".to_owned(),
            Content::ToConnection(ToConnection::Verdict(verdict)) => format!("{verdict:?}"),
            Content::ToConnection(ToConnection::Release(..)) => "Release".to_owned(),
            Content::ToConnection(note) => format!("{note:?}"),
            Content::ToRegistry(note) => panic!("{note:?}"),
        };
        effects.outputs.share_notes.drain(..).map(|(to, note)| format!("{} {}", to.0, name(note.content))).collect()
    }

    fn key() -> SessionKey {
        SessionKey { group: "g".into(), member: "m".into() }
    }

    fn fetch(epoch: i32) -> ToRegistry {
        ToRegistry::Enter { key: key(), epoch, borrows: true }
    }

    fn give_back() -> ToRegistry {
        ToRegistry::GiveBack(SessionPartitions::default())
    }

    #[test]
    fn fetches_borrow_in_turn_until_their_session_ends() {
        let registry = &mut SessionRegistry::new(3);
        assert_eq!(tell(registry, 0, fetch(0)), ["0 Entered"]);
        assert_eq!(tell(registry, 1, fetch(1)), ["0 Recall"]);
        tell(registry, 2, fetch(2));
        assert_eq!(tell(registry, 0, give_back()), ["1 Entered", "1 Recall"]);
        assert_eq!(
            tell(registry, 0, ToRegistry::Disconnected),
            ["1 Ended", "2 Refused(ShareSessionNotFound)", "0 Release"]
        );
        assert!(registry.sessions.is_empty() && registry.loans.is_empty() && registry.by_opener.is_empty());
    }

    #[test]
    fn late_notes_about_a_replaced_session_spare_its_successor() {
        let registry = &mut SessionRegistry::new(3);
        tell(registry, 0, fetch(0));
        assert_eq!(tell(registry, 1, fetch(0)), ["0 Ended", "1 Entered"]);
        assert_eq!(tell(registry, 2, ToRegistry::Close(key(), ShareSessionNumber(1))), ["2 Done"]);
        assert!(tell(registry, 0, give_back()).is_empty());
        assert!(tell(registry, 0, ToRegistry::Disconnected).is_empty());
        assert_eq!(tell(registry, 2, fetch(1)), ["1 Recall"]);
    }

    #[test]
    fn a_session_with_too_many_partitions_ends_and_leaves_its_room() {
        let registry = &mut SessionRegistry::new(1);
        for _ in 0..2 {
            tell(registry, 0, fetch(0));
            assert_eq!(tell(registry, 0, ToRegistry::Grow(SHARE_SESSION_PARTITIONS_MAX)), ["0 Done"]);
            let too_many = ToRegistry::Grow(SHARE_SESSION_PARTITIONS_MAX + 1);
            assert_eq!(tell(registry, 0, too_many), ["0 Release", "0 Refused(ShareSessionLimitReached)"]);
        }
    }
}
