//! What a core knows of the other brokers: their standing in the metadata, and when each has fetched last.

use base::{BrokerEpoch, IdMap, Monotonic, NodeId};
use handoff::BrokerStanding;
use std::time::Duration;

/// A follower has stopped fetching if its next request is this late.
const FETCH_OVERDUE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Peers {
    brokers: IdMap<NodeId, Peer>,
    /// `replica.lag.time.max.ms`.
    lag_max: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Peer {
    standing: BrokerStanding,
    last_fetch: Option<Monotonic>,
    /// When the broker counts as having stopped fetching.
    silent_from: Monotonic,
}

impl Peers {
    pub(crate) fn new(lag_max: Duration) -> Peers {
        Peers { brokers: IdMap::default(), lag_max }
    }

    pub(crate) fn lag_max(&self) -> Duration {
        self.lag_max
    }

    pub(crate) fn set_brokers(&mut self, brokers: &[BrokerStanding]) {
        let peer = |standing: BrokerStanding| match self.brokers.get(&standing.node) {
            Some(known) => Peer { standing, ..*known },
            None => Peer { standing, last_fetch: None, silent_from: Monotonic::ZERO },
        };
        self.brokers = brokers.iter().map(|standing| (standing.node, peer(*standing))).collect();
    }

    /// A Fetch of the broker has arrived, which may wait for `max_wait`.
    pub(crate) fn on_fetch(&mut self, now: Monotonic, node: NodeId, max_wait: Duration) {
        if let Some(peer) = self.brokers.get_mut(&node) {
            peer.last_fetch = Some(now);
            peer.silent_from = peer.silent_from.max(now + max_wait.min(self.lag_max) + FETCH_OVERDUE);
        }
    }

    pub(crate) fn last_fetch(&self, node: NodeId) -> Option<Monotonic> {
        self.brokers.get(&node)?.last_fetch
    }

    pub(crate) fn is_fetching(&self, now: Monotonic, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|peer| now < peer.silent_from)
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
