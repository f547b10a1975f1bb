//! Sends this node's pulses to the leader of the quorum, and keeps its last bulletin. Missing answers are the first
//! sign that the leader is gone.

use super::findings::has_failed;
use super::messages::{Bulletin, Condition, Pulse, PulseReply, Reach, from_tags, to_tags};
use super::patience::TICK;
use super::symptoms::STALL_MEMORY;
use super::watch::Watch;
use crate::network::sockets::PeerAddress;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId};
use quorum::{QuorumEvent, StateName};
use std::time::Duration;

/// The time between two pulses to a controller that ignores them. It may be upgraded.
const FOREIGN_INTERVAL: Duration = Duration::from_secs(10);
/// A node forgets who is ill when its bulletin is this old.
const BULLETIN_AGE_MAX: Duration = Duration::from_secs(5);
/// The node at the leader's address may answer for this long that it does not lead. After that, the pulses try another
/// address, because a different controller has probably taken this one.
const DENIAL_TIME_MAX: Duration = Duration::from_secs(5);
/// If no early election succeeds within this time, the quorum's own timeouts take over.
const SUSPICION_TIME_MAX: Duration = Duration::from_secs(2);
/// An early election needs so many voters. In a smaller quorum, the followers alone are no majority.
const VOTERS_MIN: usize = 3;

/// What the last answer has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Receiver {
    #[default]
    Unknown,
    /// Apache Kafka, an older release, or a node without early steps.
    Foreign,
    Leader,
    FormerLeader,
}

/// The last leader that the quorum has named. It stays during an election.
struct RemoteLeader {
    id: NodeId,
    watch: Watch<false>,
    suspected_since: Option<Monotonic>,
    denies_since: Option<Monotonic>,
    /// This voter asks the others to replace it. They may refuse.
    is_challenged: bool,
}

#[derive(Default)]
pub(super) struct Pulses {
    remote: Option<RemoteLeader>,
    receiver: Receiver,
    bulletin: Bulletin,
    bulletin_age: Duration,
    /// The next pulse does not wait for a tick.
    has_news: bool,
    early_elections: u64,
}

impl Pulses {
    pub fn bulletin(&self) -> &Bulletin {
        &self.bulletin
    }

    pub fn receiver(&self) -> Receiver {
        self.receiver
    }

    pub fn early_elections(&self) -> u64 {
        self.early_elections
    }

    /// The leader, unless it is this node.
    pub fn leader(&self) -> Option<NodeId> {
        self.remote.as_ref().map(|leader| leader.id)
    }

    /// Whether a controller may have handed this node's partitions over without telling it.
    pub fn has_lost_contact(&self, patience: Duration) -> bool {
        matches!(self.receiver, Receiver::Leader | Receiver::FormerLeader) && self.bulletin_age > patience
    }

    pub fn is_suspect(&self, id: NodeId) -> bool {
        let is_late =
            |leader: &RemoteLeader| leader.id == id && (TICK..BULLETIN_AGE_MAX).contains(&leader.watch.reach().wait);
        self.bulletin.suspects.contains(&id) || self.remote.as_ref().is_some_and(is_late)
    }

    /// The last pulse is answered, and the answer names nobody.
    pub fn is_calm(&self) -> bool {
        let is_waiting = self.remote.as_ref().is_some_and(|leader| leader.watch.is_waiting());
        let has_leader = matches!(self.receiver, Receiver::Leader | Receiver::Foreign);
        has_leader && !is_waiting && self.bulletin.suspects.is_empty() && self.bulletin.ill_nodes.is_empty()
    }

    pub fn hasten(&mut self) {
        self.has_news = true;
    }

    pub fn on_tick(&mut self, now: Monotonic) {
        self.remote.iter_mut().for_each(|leader| leader.watch.on_tick(now));
        self.bulletin_age += TICK;
        self.bulletin.has_common_trouble &= self.bulletin_age <= STALL_MEMORY;
        if self.bulletin_age > BULLETIN_AGE_MAX {
            self.bulletin.ill_nodes.clear();
            self.bulletin.suspects.clear();
        }
    }

    /// Follows the leader, and takes its answer. Returns how long that has taken.
    pub fn receive(&mut self, node: &mut Surroundings<'_>) -> Option<Duration> {
        self.follow_leader(node);
        let watch = &mut self.remote.as_mut()?.watch;
        // The first answer also waits for the connection and the login.
        let was_connected = watch.reach().has_answered;
        let (response, took) = watch.receive(node.sockets, node.now.monotonic)?;
        match from_tags::<PulseReply>(&response.unknown_tags) {
            Some(Some(bulletin)) => self.on_bulletin(bulletin),
            Some(None) => self.receiver = Receiver::FormerLeader,
            None => {
                self.receiver = Receiver::Foreign;
                self.bulletin = Bulletin::default();
            }
        }
        self.leave_wrong_address(node);
        was_connected.then_some(took)
    }

    fn leave_wrong_address(&mut self, node: &mut Surroundings<'_>) {
        let Some(leader) = &mut self.remote else { return };
        let now = node.now.monotonic;
        let denies = self.receiver == Receiver::FormerLeader;
        leader.denies_since = denies.then(|| leader.denies_since.unwrap_or(now));
        if leader.denies_since.take_if(|since| now.since(*since) >= DENIAL_TIME_MAX).is_some() {
            leader.watch.leave_address(node.sockets);
        }
    }

    pub fn on_bulletin(&mut self, bulletin: Bulletin) {
        self.receiver = Receiver::Leader;
        self.bulletin = bulletin;
        self.bulletin_age = Duration::ZERO;
    }

    fn follow_leader(&mut self, node: &mut Surroundings<'_>) {
        let quorum = node.metadata.quorum();
        let next = match quorum.leader().zip(quorum.leader_endpoint().map(PeerAddress::from)) {
            Some((id, address))
                if self.remote.as_ref().is_none_or(|it| it.id != id || *it.watch.address() != address) =>
            {
                let watch = Watch::new(quorum.local().id, address);
                Some(RemoteLeader { id, watch, suspected_since: None, denies_since: None, is_challenged: false })
            }
            None if node.diagnosis.is_active() => None,
            _ => return,
        };
        if let Some(former) = std::mem::replace(&mut self.remote, next) {
            self.early_elections += u64::from(former.is_challenged);
            former.watch.close(node.sockets);
        }
    }

    /// Sends a pulse if one is due.
    pub fn send(&mut self, is_tick: bool, condition: impl FnOnce() -> Condition, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        let pulse = || Pulse {
            cluster_id: node.metadata.cluster_id().to_owned(),
            node: node.metadata.quorum().local().id,
            condition: condition(),
        };
        let interval = if self.receiver == Receiver::Foreign { FOREIGN_INTERVAL } else { Duration::ZERO };
        let is_wanted = is_tick || self.has_news;
        match &mut self.remote {
            Some(leader) if leader.watch.is_due(is_wanted.then_some(interval), now) => {
                leader.watch.ask(to_tags(&pulse()), node.sockets, now)
            }
            None if is_wanted => node.diagnosis.on_pulse(pulse(), None, node.metadata, now),
            _ => return,
        }
        self.has_news = false;
    }

    /// Tells the quorum if its leader seems to be gone. `probe` is this node's probe of the leader's data plane.
    /// Returns true if the quorum got an event.
    pub fn suspect_leader(
        &mut self,
        is_tick: bool,
        patience: Duration,
        probe: Option<Reach>,
        node: &mut Surroundings<'_>,
    ) -> bool {
        let Some(leader) = self.remote.as_mut().filter(|_| self.receiver != Receiver::Foreign) else { return false };
        let quorum = node.metadata.quorum();
        let reach = leader.watch.reach();
        let is_observer = || quorum.state() == StateName::Observer;
        // A silent controller holds up no producer, unless its node is also a broker whose data plane is silent too.
        let is_silent = reach.wait >= patience
            && self.bulletin.brokers.contains(&leader.id)
            && probe.is_none_or(|probe| has_failed(probe, patience));
        let has_resigned = self.receiver == Receiver::FormerLeader && is_observer();
        if !(reach.has_answered && (reach.is_refused || is_silent || has_resigned))
            || quorum.voters().len() < VOTERS_MIN
        {
            leader.suspected_since = None;
            leader.is_challenged = false;
            return false;
        }
        let now = node.now.monotonic;
        let begins = leader.suspected_since.is_none();
        if begins && !is_observer() && quorum.live_leader(node.now) == Some(leader.id) {
            leader.is_challenged = true;
            tracing::warn!(
                leader = %leader.id,
                refused = reach.is_refused,
                silent_ms = reach.wait.as_millis() as u64,
                "the active controller seems to be gone; this voter asks for an early election"
            );
        }
        let is_due = (begins || is_tick) && now.since(*leader.suspected_since.get_or_insert(now)) < SUSPICION_TIME_MAX;
        leader.is_challenged &= leader.suspected_since.is_some_and(|since| now.since(since) < SUSPICION_TIME_MAX);
        if is_due {
            node.metadata.handle(QuorumEvent::LeaderSuspected { leader: leader.id }, node.now);
        }
        is_due
    }
}
