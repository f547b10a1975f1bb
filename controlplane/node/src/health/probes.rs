//! Each broker probes the data planes of a few others on their inter-broker listener. It is their *witness*.

use super::findings::has_failed;
use super::messages::{Bulletin, Reach};
use super::watch::Watch;
use crate::network::sockets::PeerAddress;
use crate::surroundings::Surroundings;
use base::{NodeId, SortedMap};
use std::time::Duration;
use wire::UnknownTags;

/// A broker watches so many of those that follow it in the ring of ids. A voter also watches the leader of the quorum.
const WATCHED: usize = 3;
/// The time between two probes of a broker that nobody suspects.
const INTERVAL: Duration = Duration::from_millis(950);
/// A probe that fails is repeated in each tick for so long.
const EAGER_FOR: Duration = Duration::from_secs(5);

struct Probe {
    watch: Watch<true>,
    is_absent: bool,
    is_suspect: bool,
}

pub(super) struct Probes {
    own: NodeId,
    listener: String,
    probes: SortedMap<NodeId, Probe>,
}

impl Probes {
    pub fn new(own: NodeId, listener: String) -> Probes {
        Probes { own, listener, probes: SortedMap::new() }
    }

    /// Chooses the brokers to watch.
    pub fn on_tick(&mut self, bulletin: &Bulletin, leader: Option<NodeId>, node: &mut Surroundings<'_>) {
        let brokers = &bulletin.brokers;
        let ring = brokers.range(self.own..).chain(brokers.range(..self.own)).copied().skip(1).take(WATCHED);
        let wanted = ring
            .chain(leader.filter(|id| brokers.contains(id)))
            .filter(|id| *id != self.own && brokers.contains(&self.own));
        let address = |id: NodeId| PeerAddress::of_broker(node.metadata.image().cluster.broker(id)?, &self.listener);
        let addresses: SortedMap<NodeId, PeerAddress> = wanted.filter_map(|id| Some((id, address(id)?))).collect();
        let is_absent =
            |id: NodeId| bulletin.case(id).is_some_and(|case| case.illness.is_absence() && !case.is_recovering);
        // A broker that is back starts with a clean record, and with a connection that waits for no retransmission.
        let is_outdated = |id: &NodeId, probe: &mut Probe| {
            addresses.get(id) != Some(probe.watch.address()) || (probe.is_absent && !is_absent(*id))
        };
        self.probes.extract_if(.., is_outdated).for_each(|(_, probe)| probe.watch.close(node.sockets));
        for (id, address) in addresses {
            let new = || Probe { watch: Watch::new(self.own, address), is_absent: false, is_suspect: false };
            let probe = self.probes.entry(id).or_insert_with(new);
            probe.is_absent = is_absent(id);
            probe.watch.on_tick(node.now.monotonic);
        }
    }

    /// Takes the answers, and sends the probes that are due. Returns true if a broker has begun to refuse them.
    pub fn advance(&mut self, is_tick: bool, is_suspect: impl Fn(NodeId) -> bool, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let mut has_news = false;
        for (id, probe) in &mut self.probes {
            let was_refused = probe.watch.reach().is_refused;
            probe.watch.receive(node.sockets, now);
            let reach = probe.watch.reach();
            has_news |= reach.is_refused && !was_refused;
            let is_new_suspect = !std::mem::replace(&mut probe.is_suspect, is_suspect(*id)) && probe.is_suspect;
            let is_eager = probe.is_suspect || (reach.is_refused && reach.wait < EAGER_FOR);
            let interval = if is_eager { Duration::ZERO } else { INTERVAL };
            if probe.watch.is_due((is_tick || is_new_suspect).then_some(interval), now) {
                probe.watch.ask(UnknownTags::NONE, node.sockets, now);
            }
        }
        has_news
    }

    pub fn is_waiting(&self) -> bool {
        self.probes.values().any(|probe| probe.watch.is_waiting())
    }

    pub fn reach(&self, id: NodeId) -> Option<Reach> {
        self.probes.get(&id).map(|probe| probe.watch.reach())
    }

    /// False if this broker watches no other.
    pub fn have_all_failed(&self, patience: Duration) -> bool {
        !self.probes.is_empty() && self.probes.values().all(|probe| has_failed(probe.watch.reach(), patience))
    }

    pub fn reaches(&self) -> SortedMap<NodeId, Reach> {
        self.probes.iter().map(|(id, probe)| (*id, probe.watch.reach())).collect()
    }
}
