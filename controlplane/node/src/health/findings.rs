//! The rules by which the leader of the quorum tells an ill broker from a false alarm. controlplane/FAILOVER.md has them
//! as a table.

use super::messages::{Condition, Reach};
use super::patience::TICK;
use super::probation::Probation;
use base::health::Illness;
use base::{ColdSort, Monotonic, NodeId, SortedMap};
use std::time::Duration;

/// Two ticks without a pulse are rare, and mean that the broker has to be probed.
const SUSPECT_AFTER: Duration = TICK.saturating_mul(2);
/// Probes begin only when pulses are missing, so their limit is this much shorter.
const PROBE_DELAY: Duration = Duration::from_millis(150);
/// The way between two running brokers counts as broken after so many times the limit.
const BROKEN_WAY_FACTOR: u32 = 2;
/// A way that has never worked gets so much longer. After a start, many handshakes and logins compete for the CPU.
const FIRST_LOGIN_TIME: Duration = Duration::from_secs(10);
/// One broken way does not say which end is at fault.
const BROKEN_WAYS_MIN: usize = 2;
/// A slow drive takes so many times as long as the median of the other brokers.
const SLOW_FACTOR: u32 = 10;

/// What the leader of the quorum knows of a broker that sends pulses.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub condition: Condition,
    /// The connection of the last pulse. `None` for the leader's own broker.
    pub socket: Option<u64>,
    /// That connection is still open.
    pub is_connected: bool,
    /// The time of the next pulse of an idle broker. Until then, `silence` and `absence` do not grow.
    pub rests_until: Option<Monotonic>,
    /// The time since the last pulse.
    pub silence: Duration,
    /// The time since the last pulse with a connected data plane.
    pub absence: Duration,
    /// For how long the broker has been present and unfenced.
    pub presence: Duration,
    /// It fetched from another broker when its last pulse came.
    pub was_following: bool,
    pub is_fenced: bool,
    pub probation: Probation,
}

impl Member {
    /// Its condition is up to date.
    pub fn is_heard(&self) -> bool {
        self.is_connected && self.silence <= SUSPECT_AFTER
    }

    pub fn is_suspect(&self) -> bool {
        !self.is_connected || self.absence >= SUSPECT_AFTER
    }

    pub fn on_tick(&mut self, now: Monotonic) {
        let silence = match self.rests_until.take_if(|due| *due <= now) {
            Some(_) => SUSPECT_AFTER,
            None if self.rests_until.is_some() => Duration::ZERO,
            None => TICK,
        };
        self.silence += silence;
        self.absence += silence;
        let is_present = self.is_heard() && self.condition.has_dataplane && !self.is_fenced;
        self.presence = if is_present { self.presence + TICK } else { Duration::ZERO };
    }

    fn is_troubled(&self) -> bool {
        // All drives of a cluster may be slow for good.
        let has_symptom = self.condition.symptom.is_some_and(|it| it != Illness::SlowDrive);
        !self.is_heard() || has_symptom || self.condition.has_stalled
    }
}

/// Whether half of the healthy brokers have stalled lately, and at least two.
pub(super) fn has_common_trouble(members: &SortedMap<NodeId, Member>) -> bool {
    let serving = || members.values().filter(|member| !member.is_fenced && !member.probation.is_out());
    let stalled = serving().filter(|member| member.condition.has_stalled).count();
    stalled > 1 && 2 * stalled >= serving().count()
}

pub(super) fn has_failed(probe: Reach, patience: Duration) -> bool {
    probe.is_refused || probe.wait >= patience.saturating_sub(PROBE_DELAY)
}

pub(super) struct Evidence<'a> {
    own: NodeId,
    patience: Duration,
    members: &'a SortedMap<NodeId, Member>,
    /// For each broker, its witnesses with their probes.
    witnesses: SortedMap<NodeId, Vec<(NodeId, Reach)>>,
}

impl<'a> Evidence<'a> {
    pub fn new(own: NodeId, patience: Duration, members: &'a SortedMap<NodeId, Member>) -> Evidence<'a> {
        let mut witnesses: SortedMap<NodeId, Vec<_>> = SortedMap::new();
        for (witness, member) in members.iter().filter(|(_, member)| member.is_heard()) {
            member
                .condition
                .probes
                .iter()
                .for_each(|(id, probe)| witnesses.entry(*id).or_default().push((*witness, *probe)));
        }
        Evidence { own, patience, members, witnesses }
    }

    pub fn witnesses(&self, id: NodeId) -> &[(NodeId, Reach)] {
        self.witnesses.get(&id).map_or(&[], Vec::as_slice)
    }

    /// What the broker has now. An illness needs more evidence to begin than to go on.
    pub fn finding(&self, id: NodeId) -> Option<Illness> {
        let member = &self.members[&id];
        if member.probation.is_out() {
            return self.absence(id).or_else(|| self.lasting_absence(id)).or_else(|| self.ailment(id));
        }
        let illness = self.absence(id).or_else(|| self.ailment(id)).filter(|_| !member.is_fenced)?;
        (illness == Illness::Dead || self.are_most_well(id)).then_some(illness)
    }

    /// Two signs: the pulses are missing, and the data plane fails all its witnesses.
    fn absence(&self, id: NodeId) -> Option<Illness> {
        let member = &self.members[&id];
        let witnesses = self.witnesses(id);
        if !member.is_suspect() || !witnesses.iter().any(|(witness, probe)| *witness != self.own && probe.has_answered)
        {
            return None;
        }
        // A login that fails looks like a refusal too. So a process must be known to have ended.
        let has_ended = !member.is_connected || !member.condition.has_dataplane;
        if has_ended && witnesses.iter().all(|(_, probe)| probe.is_refused) {
            return Some(Illness::Dead);
        }
        let is_overdue = !member.is_connected || member.absence > self.patience;
        (is_overdue && witnesses.iter().all(|(_, probe)| has_failed(*probe, self.patience))).then_some(Illness::Silent)
    }

    /// Without a pulse, an illness lasts until a witness gets an answer.
    fn lasting_absence(&self, id: NodeId) -> Option<Illness> {
        let member = &self.members[&id];
        member.probation.acute().filter(|_| member.is_suspect() && !self.is_reached(id))
    }

    /// The illness of a broker that runs.
    fn ailment(&self, id: NodeId) -> Option<Illness> {
        let member = &self.members[&id];
        if !member.is_heard() {
            return self.is_mute(id).then_some(Illness::Isolated);
        }
        let unreachable = || self.is_unreachable(id).then_some(Illness::Unreachable);
        let symptom = member.condition.symptom.filter(|it| *it != Illness::SlowDrive || self.is_slower_than_others(id));
        symptom.or_else(unreachable).or_else(|| self.is_isolated(id).then_some(Illness::Isolated))
    }

    fn is_unreachable(&self, id: NodeId) -> bool {
        let witnesses = self.witnesses(id);
        let reaches_others =
            |witness: &NodeId| self.members[witness].condition.probes.values().any(|probe| self.works(*probe));
        witnesses.len() >= BROKEN_WAYS_MIN
            && witnesses.iter().all(|(witness, probe)| self.is_broken(*witness, id, *probe) && reaches_others(witness))
    }

    /// The broker answers, but both its pulses and its fetches have stopped. A pause of its control plane stops no fetch.
    fn is_mute(&self, id: NodeId) -> bool {
        let member = &self.members[&id];
        member.was_following
            && member.silence >= self.patience * BROKEN_WAY_FACTOR
            && self.is_reached(id)
            && !self.others(id).any(|other| other.condition.followers.contains(&id))
    }

    fn is_isolated(&self, id: NodeId) -> bool {
        let probes = &self.members[&id].condition.probes;
        probes.len() >= BROKEN_WAYS_MIN
            && probes.iter().all(|(to, probe)| self.is_broken(id, *to, *probe) && self.is_reached(*to))
    }

    /// Two signs: the probe fails, and no Fetch arrives. A probe alone may wait for memory, or at a limit on connections.
    fn is_broken(&self, from: NodeId, to: NodeId, probe: Reach) -> bool {
        let login_time = if probe.has_answered { Duration::ZERO } else { FIRST_LOGIN_TIME };
        self.members.get(&to).is_some_and(|target| {
            probe.wait.min(target.presence) >= self.patience * BROKEN_WAY_FACTOR + login_time
                && !target.condition.followers.contains(&from)
        })
    }

    fn works(&self, probe: Reach) -> bool {
        probe.has_answered && !has_failed(probe, self.patience)
    }

    fn is_reached(&self, id: NodeId) -> bool {
        self.witnesses(id).iter().any(|(_, probe)| self.works(*probe))
    }

    fn others(&self, id: NodeId) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |(other, member)| **other != id && !member.is_fenced).map(|(_, member)| member)
    }

    /// If most brokers have trouble, they share its cause, and a handover would only add work.
    fn are_most_well(&self, id: NodeId) -> bool {
        2 * self.others(id).filter(|member| !member.is_troubled()).count() > self.others(id).count()
    }

    fn is_slower_than_others(&self, id: NodeId) -> bool {
        let mut times: Vec<Duration> = self.others(id).filter_map(|member| member.condition.commit_time).collect();
        times.cold_sort();
        times
            .get(times.len() / 2)
            .is_some_and(|median| self.members[&id].condition.commit_time >= Some(median.saturating_mul(SLOW_FACTOR)))
    }
}
