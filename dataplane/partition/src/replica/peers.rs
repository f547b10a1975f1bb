//! What a core knows of the other brokers: their standing in the metadata, and when each has fetched last.

use base::health::{FailoverState, Succession};
use base::{BrokerEpoch, IdMap, Monotonic, NodeId, Offset};
use handoff::{BrokerStanding, FetchTimes};
use std::sync::Arc;
use std::time::Duration;

/// A follower has stopped fetching if its next request is this late.
const FETCH_OVERDUE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Peers {
    brokers: IdMap<NodeId, Peer>,
    /// `replica.lag.time.max.ms`.
    lag_max: Duration,
    /// `replica.fetch.wait.max.ms`. A session does not report the wait of each Fetch.
    usual_wait: Duration,
    failover: Arc<FailoverState>,
    /// The end of this core's last pause. No silence counts from before it.
    listening_since: Monotonic,
}

#[derive(Debug)]
struct Peer {
    standing: BrokerStanding,
    fetches: Arc<FetchTimes>,
}

/// What decides whether a follower belongs into the ISR now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncFacts<'a> {
    pub now: Monotonic,
    /// The end of the records that followers can read.
    pub leader_end: Offset,
    pub peers: &'a Peers,
    pub min_insync_replicas: u32,
}

impl SyncFacts<'_> {
    pub(crate) fn in_sync_to_keep(self) -> usize {
        base::health::in_sync_to_keep(self.min_insync_replicas as usize)
    }
}

impl Peers {
    pub(crate) fn new(lag_max: Duration, usual_wait: Duration) -> Peers {
        Peers {
            brokers: IdMap::default(),
            lag_max,
            usual_wait,
            failover: Arc::default(),
            listening_since: Monotonic::ZERO,
        }
    }

    /// Returns whether the set of ill brokers has changed.
    pub(crate) fn set_failover(&mut self, state: Arc<FailoverState>) -> bool {
        std::mem::replace(&mut self.failover, state).ill_nodes != self.failover.ill_nodes
    }

    pub(crate) fn succession(&self) -> Succession {
        self.failover.succession
    }

    pub(crate) fn is_ill(&self, node: NodeId) -> bool {
        self.failover.ill_nodes.contains(&node)
    }

    pub(crate) fn on_pause_ended(&mut self, now: Monotonic) {
        self.listening_since = now;
    }

    /// The time since `start`, or since the end of this core's last pause.
    pub(crate) fn time_listened(&self, now: Monotonic, start: Monotonic) -> Duration {
        now.since(start.max(self.listening_since))
    }

    pub(crate) fn lag_max(&self) -> Duration {
        self.lag_max
    }

    pub(crate) fn set_brokers(&mut self, brokers: &[(BrokerStanding, Arc<FetchTimes>)]) {
        let peers = brokers.iter().cloned().map(|(standing, fetches)| (standing.node, Peer { standing, fetches }));
        self.brokers = peers.collect();
    }

    /// A Fetch of the broker has arrived, which may wait for `max_wait`.
    pub(crate) fn on_fetch(&self, now: Monotonic, node: NodeId, max_wait: Duration) {
        if let Some(peer) = self.brokers.get(&node) {
            peer.fetches.note(now, now + max_wait.max(self.usual_wait).min(self.lag_max));
        }
    }

    pub(crate) fn last_fetch(&self, node: NodeId) -> Option<Monotonic> {
        self.brokers.get(&node)?.fetches.last()
    }

    pub(crate) fn is_fetching(&self, now: Monotonic, node: NodeId) -> bool {
        self.fetch_due(node).is_some_and(|due| now < due + FETCH_OVERDUE)
    }

    fn fetch_due(&self, node: NodeId) -> Option<Monotonic> {
        self.brokers.get(&node)?.fetches.due()
    }

    /// Whether the broker's next Fetch is late enough for an early step. It had no reason to fetch before `expected_since`.
    pub(crate) fn is_silent(&self, now: Monotonic, node: NodeId, expected_since: Monotonic) -> bool {
        let first_due = expected_since.max(self.listening_since) + self.usual_wait;
        let due = self.fetch_due(node).map_or(first_due, |due| due.max(first_due));
        self.failover.fetch_overdue.is_some_and(|overdue| now >= due + overdue)
    }

    /// The brokers that have fetched lately.
    pub(crate) fn followers(&self, now: Monotonic) -> impl Iterator<Item = NodeId> {
        let overdue = self.failover.fetch_overdue.unwrap_or(FETCH_OVERDUE);
        self.brokers.keys().copied().filter(move |node| self.fetch_due(*node).is_some_and(|due| now < due + overdue))
    }

    pub(crate) fn epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        self.brokers.get(&node).map(|peer| peer.standing.epoch)
    }

    pub(crate) fn is_unfenced(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|peer| !peer.standing.is_fenced)
    }

    /// Whether a broker whose Fetch had this epoch may enter an ISR (KIP-841, KIP-903).
    pub(crate) fn is_eligible(&self, node: NodeId, fetched_under: Option<BrokerEpoch>) -> bool {
        self.brokers.get(&node).is_some_and(|Peer { standing, .. }| {
            !standing.is_fenced && !standing.is_stopping && fetched_under.is_none_or(|epoch| epoch == standing.epoch)
        })
    }
}
