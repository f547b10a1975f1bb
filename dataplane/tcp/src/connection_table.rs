//! All connections of a stack: finds them by their addresses, keeps one timer for each, and lists those with work.

use crate::connection::Connection;
use crate::handshake::Handshake;
use crate::neighbors::NeighborId;
use crate::report::{ConnectionId, ConnectionInfo, TcpState};
use base::{Monotonic, Slots, TimerToken, TimerWheel};
use packet::{Flow, Mac};
use std::collections::{HashMap, VecDeque};
use std::io::{self, ErrorKind};

/// Connections without an owner that a stack keeps, most of them in TIME-WAIT. Each takes about 1 KiB. Further ones end
/// at once.
const ORPHANS_MAX: usize = 16_384;
/// Above this number of them, one that has delivered everything does not wait in FIN-WAIT-2 or TIME-WAIT. That leaves
/// room for those that still have a response to deliver.
const WAITING_ORPHANS_MAX: usize = 12_288;

/// The transmission control block.
#[derive(Debug)]
pub(crate) enum Tcb {
    Handshake(Handshake),
    Connection(Box<Connection>),
    /// A handshake has failed.
    Failed(ErrorKind),
}

/// Who will use a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The listener with this index. Nobody has accepted the connection.
    Listener(usize),
    Owner,
    Nobody,
}

/// A connection, and what the stack knows about it.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) flow: Flow,
    pub(crate) tcb: Tcb,
    pub(crate) holder: Holder,
    /// None during the handshake of a listener, which answers to `seen`.
    pub(crate) neighbor: Option<NeighborId>,
    /// The source of the last frame.
    pub(crate) seen: Option<Mac>,
}

impl Entry {
    fn has_ended(&self) -> bool {
        match &self.tcb {
            Tcb::Handshake(_) => false,
            Tcb::Connection(connection) => connection.is_closed(),
            Tcb::Failed(_) => true,
        }
    }

    fn has_delivered_all(&self) -> bool {
        matches!(&self.tcb, Tcb::Connection(connection) if connection.has_delivered_all())
    }

    #[inline]
    fn deadline(&self) -> Option<Monotonic> {
        match &self.tcb {
            Tcb::Handshake(handshake) => Some(handshake.deadline()),
            Tcb::Connection(connection) => connection.deadline(),
            Tcb::Failed(_) => None,
        }
    }

    fn info(&self) -> ConnectionInfo {
        match &self.tcb {
            Tcb::Handshake(handshake) => ConnectionInfo::without_data(self.flow, handshake.state()),
            Tcb::Connection(connection) => connection.info(self.flow),
            Tcb::Failed(_) => ConnectionInfo::without_data(self.flow, TcpState::Closed),
        }
    }
}

#[derive(Debug)]
struct Row {
    entry: Entry,
    /// The timer, and when it fires. That may be before the entry's deadline.
    timer: Option<(TimerToken, Monotonic)>,
    is_active: bool,
    is_in_burst: bool,
    is_orphan: bool,
}

#[derive(Debug)]
pub(crate) struct ConnectionTable {
    rows: Slots<Row>,
    /// Peers choose the keys, so this is the standard map with its keyed hash.
    by_flow: HashMap<Flow, ConnectionId>,
    /// The connection that was found last. Most bursts have several segments of one connection in a row.
    last_found: Option<ConnectionId>,
    timers: TimerWheel<ConnectionId>,
    /// Connections that may have something to send, or whose deadline may have changed.
    active: VecDeque<ConnectionId>,
    /// Connections that have segments in the current burst.
    in_burst: Vec<ConnectionId>,
    orphans: usize,
}

impl ConnectionTable {
    pub(crate) fn new(now: Monotonic) -> ConnectionTable {
        ConnectionTable {
            rows: Slots::default(),
            by_flow: HashMap::new(),
            last_found: None,
            timers: TimerWheel::new(now),
            active: VecDeque::new(),
            in_burst: Vec::new(),
            orphans: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// An earlier connection with the same addresses must have ended.
    pub(crate) fn insert(&mut self, entry: Entry) -> ConnectionId {
        let (flow, row) =
            (entry.flow, Row { entry, timer: None, is_active: false, is_in_burst: false, is_orphan: false });
        let id = ConnectionId(self.rows.insert(row));
        self.by_flow.insert(flow, id);
        self.change(id);
        id
    }

    /// The connection with these addresses, unless it has ended.
    #[inline(always)]
    pub(crate) fn find(&mut self, flow: &Flow) -> Option<ConnectionId> {
        let matches = |id: &ConnectionId| self.get(*id).is_some_and(|entry| entry.flow == *flow && !entry.has_ended());
        let found = self.last_found.filter(matches).or_else(|| self.by_flow.get(flow).copied().filter(matches))?;
        self.last_found = Some(found);
        Some(found)
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Entry> {
        self.rows.get(id.0).map(|row| &row.entry)
    }

    /// The entry, for a change. `serve_active` will visit it.
    #[inline]
    pub(crate) fn change(&mut self, id: ConnectionId) -> Option<&mut Entry> {
        let row = self.rows.get_mut(id.0)?;
        if !std::mem::replace(&mut row.is_active, true) {
            self.active.push_back(id);
        }
        Some(&mut row.entry)
    }

    /// The connection, for a change. The error is `WouldBlock` during the handshake.
    #[inline]
    pub(crate) fn connection(&mut self, id: ConnectionId) -> io::Result<&mut Connection> {
        match self.change(id).map(|entry| &mut entry.tcb) {
            Some(Tcb::Connection(connection)) => Ok(connection),
            Some(Tcb::Handshake(_)) => Err(ErrorKind::WouldBlock.into()),
            Some(Tcb::Failed(error)) => Err((*error).into()),
            None => Err(ErrorKind::NotConnected.into()),
        }
    }

    /// As `change`, for a segment of the current burst.
    #[inline]
    pub(crate) fn change_in_burst(&mut self, id: ConnectionId) -> Option<&mut Entry> {
        if !std::mem::replace(&mut self.rows.get_mut(id.0)?.is_in_burst, true) {
            self.in_burst.push(id);
        }
        self.change(id)
    }

    pub(crate) fn in_burst(&self) -> &[ConnectionId] {
        &self.in_burst
    }

    pub(crate) fn end_burst(&mut self, mut visit: impl FnMut(&mut Entry)) {
        for id in self.in_burst.drain(..) {
            if let Some(row) = self.rows.get_mut(id.0) {
                row.is_in_burst = false;
                visit(&mut row.entry);
            }
        }
    }

    /// The owner has given the connection up. Returns false if there are too many such connections to keep it.
    pub(crate) fn abandon(&mut self, id: ConnectionId) -> bool {
        if let Some(row) = self.rows.get_mut(id.0).filter(|row| !row.is_orphan) {
            (row.entry.holder, row.is_orphan) = (Holder::Nobody, true);
            self.orphans += 1;
        }
        self.orphans <= ORPHANS_MAX
    }

    /// Calls `serve` for the active connections until it returns false. Then sets the timer of each served connection,
    /// or removes it if it has ended and nobody holds it. `removed` gets those.
    #[inline]
    pub(crate) fn serve_active<C>(
        &mut self,
        shared: &mut C,
        mut serve: impl FnMut(&mut C, ConnectionId, &mut Entry) -> bool,
        mut removed: impl FnMut(&mut C, Entry),
    ) {
        while let Some(id) = self.active.pop_front() {
            let row = self.rows.get_mut(id.0).expect("only this function removes connections");
            row.is_active = !serve(shared, id, &mut row.entry);
            // A timer moves at once only to an earlier time. A later time is set when the timer fires.
            if let Some(deadline) = row.entry.deadline().filter(|at| row.timer.is_none_or(|(_, armed)| *at < armed)) {
                let earlier = row.timer.replace((self.timers.insert(deadline, id), deadline));
                earlier.inspect(|(token, _)| _ = self.timers.cancel(*token));
            }
            if row.is_active {
                // The others come first next time, so a full port starves nobody.
                return self.active.push_back(id);
            }
            let makes_room = self.orphans > WAITING_ORPHANS_MAX && row.entry.has_delivered_all();
            if row.entry.holder == Holder::Nobody && (row.entry.has_ended() || makes_room) {
                let row = self.rows.remove(id.0).expect("it was just served");
                row.timer.inspect(|(token, _)| _ = self.timers.cancel(*token));
                self.orphans -= usize::from(row.is_orphan);
                if self.by_flow.get(&row.entry.flow) == Some(&id) {
                    self.by_flow.remove(&row.entry.flow);
                }
                removed(shared, row.entry);
            }
        }
    }

    /// Appends at most `budget` connections whose timers have fired.
    pub(crate) fn expire(&mut self, now: Monotonic, budget: usize, fired: &mut Vec<ConnectionId>) {
        self.timers.expire(now, budget, fired);
        for id in fired {
            self.rows.get_mut(id.0).expect("a timer ends with its connection").timer = None;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        if self.active.is_empty() { self.timers.next_deadline() } else { Some(Monotonic::ZERO) }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = ConnectionId> {
        self.rows.iter().map(|(token, _)| ConnectionId(token))
    }

    /// The connections whose index is at least `first`.
    pub(crate) fn infos(&self, first: usize) -> impl Iterator<Item = (ConnectionId, ConnectionInfo)> {
        self.rows.iter_from(first).map(|(token, row)| (ConnectionId(token), row.entry.info()))
    }
}
