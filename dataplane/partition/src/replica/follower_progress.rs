//! How far one follower has copied a partition, as its fetches under the present leader epoch have told the leader.

use crate::replica::peers::{Peers, SyncFacts};
use base::{BrokerEpoch, Monotonic, NodeId, Offset};
use handoff::{FetchEntry, FollowerFetch, FollowerRound, FollowerSessionId};
use mistakes::Mistake;
use std::time::Duration;

/// A batch with `acks=1` waits so long for a follower, before that leaves the ISR. If the leader is the cause, the
/// controller has handed its partitions over by then.
const LEADER_ACK_WAIT: Duration = Duration::from_secs(4);
/// The same for a follower that the controller knows to be ill.
const LEADER_ACK_WAIT_IF_ILL: Duration = Duration::from_millis(500);
/// A late follower is in time again if it has all records that the leader had so long ago.
const LAG_IN_TIME: Duration = Duration::from_millis(500);

/// For how long a follower has held up a batch with `acks=1` (dataplane/REPLICATION.md#acks1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delay {
    InTime,
    /// The follower has to leave the ISR.
    Late,
    /// No controller has removed it for a session timeout, so `acks=1` does not wait for it.
    GivenUp,
}

#[derive(Debug)]
pub(crate) struct FollowerProgress {
    node: NodeId,
    /// The follower's durable end. `None` until it fetches.
    end: Option<Offset>,
    log_start: Option<Offset>,
    broker_epoch: Option<BrokerEpoch>,
    /// The follower has all records that the leader had at this time.
    caught_up_at: Option<Monotonic>,
    /// The time of the last fetch, and the leader's end at that time.
    last_fetch: Option<(Monotonic, Offset)>,
    /// The request of the last fetch, if it came in a session that gets news.
    round: Option<FollowerRound>,
    /// The follower has all readable records, and that session does not ask again until it gets news.
    is_watching: bool,
    /// The high watermark waits for this follower.
    holds_watermark: bool,
    delay: Delay,
    /// Kafka would not fence a late follower before this time.
    session_end: Monotonic,
    /// Only `acks=1` has taken the follower out of an ISR that is now too small, so `acks=all` goes on waiting for it.
    is_missed: bool,
}

impl FollowerProgress {
    pub(crate) fn new(node: NodeId) -> FollowerProgress {
        FollowerProgress {
            node,
            end: None,
            log_start: None,
            broker_epoch: None,
            caught_up_at: None,
            last_fetch: None,
            round: None,
            is_watching: false,
            holds_watermark: true,
            delay: Delay::InTime,
            session_end: Monotonic::ZERO,
            is_missed: false,
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    pub(crate) fn end(&self) -> Option<Offset> {
        self.end
    }

    pub(crate) fn log_start(&self) -> Option<Offset> {
        self.log_start
    }

    /// The epoch under which the follower has the records up to its `end`.
    pub(crate) fn broker_epoch(&self, peers: &Peers) -> Option<BrokerEpoch> {
        if Mistake::BrokerEpochFromMetadata.is_made() { peers.epoch(self.node) } else { self.broker_epoch }
    }

    /// Whether the follower may join this ISR. One on an ill broker may only if the ISR needs it.
    pub(crate) fn is_eligible(&self, isr: &[NodeId], facts: SyncFacts<'_>) -> bool {
        let peers = facts.peers;
        peers.is_eligible(self.node, self.broker_epoch(peers))
            && (isr.len() < facts.in_sync_to_keep() || !peers.is_ill(self.node))
    }

    pub(crate) fn is_silent(&self, now: Monotonic, peers: &Peers) -> bool {
        peers.is_silent(now, self.node, self.caught_up_at.unwrap_or(Monotonic::ZERO))
    }

    /// The follower has left the ISR. The high watermark does not wait for it before its next fetch.
    pub(crate) fn on_removed(&mut self) {
        self.last_fetch = None;
    }

    /// The offset that the high watermark must not pass because of this follower.
    pub(crate) fn watermark_limit(&self) -> Option<Offset> {
        (self.holds_watermark || self.is_missed).then(|| self.end.unwrap_or(Offset::ZERO))
    }

    /// The offset that no answer to `acks=1` may pass because of this follower.
    pub(crate) fn acknowledgement_limit(&self) -> Option<Offset> {
        self.watermark_limit().filter(|_| self.holds_watermark && self.delay != Delay::GivenUp)
    }

    /// A batch with `acks=1` that ends at `end` has waited for so long. Returns whether that makes the follower late.
    pub(crate) fn on_batch_waiting(
        &mut self,
        now: Monotonic,
        end: Offset,
        waited: Duration,
        session_timeout: Duration,
        peers: &Peers,
    ) -> bool {
        let wait_max = if peers.is_ill(self.node) { LEADER_ACK_WAIT_IF_ILL } else { LEADER_ACK_WAIT };
        if waited < wait_max || self.acknowledgement_limit().is_none_or(|limit| limit >= end) {
            return false;
        }
        let delay = if waited < LEADER_ACK_WAIT + session_timeout { Delay::Late } else { Delay::GivenUp };
        let becomes_late = std::mem::replace(&mut self.delay, delay) == Delay::InTime;
        if becomes_late {
            self.session_end = now + session_timeout.saturating_sub(waited);
        }
        becomes_late
    }

    /// Whether the fetch comes from an earlier run of the broker, or a later request has been counted. An earlier one may
    /// still wait on a connection that the follower has given up.
    pub(crate) fn is_outdated(&self, fetch: &FollowerFetch, peers: &Peers) -> bool {
        let is_of_earlier_run = fetch.broker_epoch.is_some() && fetch.broker_epoch < peers.epoch(self.node);
        let is_overtaken = fetch.round.is_some() && fetch.round < self.round;
        is_overtaken || is_of_earlier_run && !Mistake::BrokerEpochFromMetadata.is_made()
    }

    /// Counts a fetch whose log is a part of the leader's.
    pub(crate) fn on_fetch(&mut self, now: Monotonic, leader_end: Offset, fetch: &FollowerFetch, entry: &FetchEntry) {
        assert!(!self.is_watching, "a fetch ends the watch");
        // Under steady load a follower never reaches the end, but it reaches where the end was at its last fetch.
        let reached = self.last_fetch.filter(|(_, end)| entry.offset >= *end).map(|(at, _)| at);
        self.caught_up_at = if entry.offset >= leader_end { Some(now) } else { self.caught_up_at.max(reached) };
        if self.delay != Delay::InTime && self.caught_up_at.is_some_and(|at| now.since(at) <= LAG_IN_TIME) {
            self.delay = Delay::InTime;
        }
        self.last_fetch = Some((now, leader_end));
        self.end = Some(entry.offset);
        self.log_start = Some(entry.log_start);
        self.broker_epoch = fetch.broker_epoch;
        self.round = fetch.round;
        self.is_watching = fetch.round.is_some() && entry.offset >= leader_end;
    }

    /// News has brought the records up to `leader_end` to the session. So the follower is caught up to `now` once it
    /// fetches there, as if the session had asked for them.
    pub(crate) fn on_records_sent(&mut self, now: Monotonic, leader_end: Offset) {
        self.last_fetch = self.last_fetch.map(|_| (now, leader_end));
    }

    pub(crate) fn watcher(&self) -> Option<FollowerSessionId> {
        self.round.filter(|_| self.is_watching).map(|round| round.session)
    }

    /// Returns the session that has watched.
    pub(crate) fn end_watch(&mut self, peers: &Peers) -> Option<FollowerSessionId> {
        let session = self.watcher()?;
        self.caught_up_at = self.caught_up_at(peers);
        self.is_watching = false;
        Some(session)
    }

    /// Whether the follower's requests wait for records in the same lists as those of consumers.
    pub(crate) fn waits_like_consumer(&self) -> bool {
        self.end.is_some() && self.round.is_none()
    }

    /// As in Kafka, a follower that has all records is caught up however long it is silent.
    pub(crate) fn is_caught_up(&self, now: Monotonic, leader_end: Offset, peers: &Peers) -> bool {
        let is_recent = |at| self.delay == Delay::InTime && now.since(at) <= peers.lag_max();
        self.end == Some(leader_end) || self.caught_up_at(peers).is_some_and(is_recent)
    }

    /// Whether the next review would remove the follower, if it joined the ISR now.
    pub(crate) fn has_fallen_behind(&self, now: Monotonic, leader_end: Offset, peers: &Peers) -> bool {
        (self.caught_up_at.is_some() || self.delay != Delay::InTime) && !self.is_caught_up(now, leader_end, peers)
    }

    /// The follower is in the maximal ISR. If it has never caught up, its time to do so begins now.
    pub(crate) fn count_as_member(&mut self, now: Monotonic) {
        self.caught_up_at.get_or_insert(now);
        self.holds_watermark = true;
    }

    /// The follower is outside the maximal ISR. The high watermark waits for it while it is caught up and may join.
    /// Otherwise it could never reach a high watermark that keeps moving.
    pub(crate) fn count_as_outsider(&mut self, isr: &[NodeId], facts: SyncFacts<'_>) {
        let SyncFacts { now, leader_end, peers, .. } = facts;
        let is_eligible = self.is_eligible(isr, facts);
        if !is_eligible {
            // A broker that comes back has to catch up again before producers wait for it.
            self.caught_up_at = None;
            self.last_fetch = None;
        }
        let is_fetching = self.last_fetch.is_some() && !self.is_silent(now, peers);
        self.holds_watermark = is_eligible && is_fetching && self.is_caught_up(now, leader_end, peers);
        let would_be_member =
            || now < self.session_end || self.caught_up_at.is_some_and(|at| now.since(at) <= peers.lag_max());
        self.is_missed = self.delay != Delay::InTime && isr.len() < facts.in_sync_to_keep() && would_be_member();
    }

    /// The mistake of a leader that has no maximal ISR.
    pub(crate) fn ignore_for_watermark(&mut self) {
        self.holds_watermark = false;
        self.is_missed = false;
    }

    /// Each request of a session also fetches the partitions that it only watches.
    fn caught_up_at(&self, peers: &Peers) -> Option<Monotonic> {
        if self.is_watching { self.caught_up_at.max(peers.last_fetch(self.node)) } else { self.caught_up_at }
    }
}
