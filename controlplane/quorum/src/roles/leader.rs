//! What a leader knows of the other replicas: how far their logs are, and whether they still follow.

use crate::config::Timing;
use crate::ids::{ReplicaKey, Voter, VoterEndpoint, VoterSet};
use crate::message::{QuorumDescription, ReplicaDescription};
use crate::records::ControlRecord;
use crate::replicated_log::ReplicatedLog;
use crate::voters::changes::{VoterChange, VoterChangeError, VoterChanges};
use base::{ColdSort, LeaderEpoch, Monotonic, NodeId, Now, Offset, SortedMap, SortedSet, WallMillis};
use std::time::Duration;

/// How long after its last fetch a replica outside the voter set is still listed as an observer, as in Kafka.
const OBSERVER_SESSION: Duration = Duration::from_secs(300);
/// An observer can become a voter if it was at the end of the log within this time.
const NEW_VOTER_LAG_MAX_MS: i64 = 5_000;

#[derive(Clone, Debug, Default)]
struct Progress {
    /// Where the replica's log ends on its disk: its last fetch offset.
    end: Option<Offset>,
    last_fetch: Option<(Monotonic, WallMillis)>,
    last_caught_up: Option<WallMillis>,
    /// The end of the leader's log when the replica last fetched.
    leader_end_at_fetch: Option<Offset>,
    /// A BeginQuorumEpoch request is on its way to the replica.
    is_being_told: bool,
    /// The replica has answered BeginQuorumEpoch.
    knows_leader: bool,
}

#[derive(Debug)]
pub(crate) struct Leader {
    local: ReplicaKey,
    fetch_timeout: Duration,
    epoch_start: Offset,
    /// All other voters, and observers that fetch.
    replicas: SortedMap<ReplicaKey, Progress>,
    /// When BeginQuorumEpoch is next sent to voters that do not fetch.
    tell_at: Monotonic,
    /// The voters that have fetched in the current check period. If they are no majority at the deadline, this leader
    /// is cut off and resigns.
    fetched: SortedSet<ReplicaKey>,
    check_deadline: Monotonic,
    changes: VoterChanges,
}

impl Leader {
    /// The epoch starts at the end of the log.
    pub(crate) fn new(local: Voter, timing: &Timing, log: &ReplicatedLog, now: Now) -> Leader {
        let mut leader = Leader {
            local: local.key,
            fetch_timeout: timing.fetch_timeout,
            epoch_start: log.end().offset,
            replicas: SortedMap::new(),
            tell_at: now.monotonic,
            fetched: SortedSet::new(),
            check_deadline: now.monotonic,
            changes: VoterChanges::new(local, log.end().offset),
        };
        leader.track_replicas(log.voters(), now);
        leader.check_deadline = now.monotonic + leader.check_period();
        leader
    }

    /// The records that begin the epoch. `granting` are the nodes that have voted for this leader, `endpoints` is where
    /// it listens. The first leader after formatting also appends the voters, which until then are only in the snapshot
    /// that formatting wrote. Later leaders append the voters only if their own address has changed.
    pub(crate) fn first_records(
        &self,
        granting: Vec<NodeId>,
        endpoints: &[VoterEndpoint],
        log: &ReplicatedLog,
    ) -> Vec<ControlRecord> {
        let (voters, history) = (log.voters(), log.voter_history());
        let ids = voters.iter().map(|voter| voter.key.id).collect();
        let mut records = vec![ControlRecord::LeaderChange { leader: self.local.id, voters: ids, granting }];
        let kraft_version = history.latest().kraft_version;
        if kraft_version == 0 {
            return records;
        }
        let current = VoterSet::new(voters.iter().cloned().map(|mut voter| {
            if voter.key.matches(&self.local) && !endpoints.is_empty() {
                voter.endpoints = endpoints.to_vec();
            }
            voter
        }));
        if history.is_formatted() {
            records.push(ControlRecord::KRaftVersion(kraft_version));
        }
        if history.is_formatted() || current != *voters {
            records.push(ControlRecord::Voters(current));
        }
        records
    }

    pub(crate) fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// A new voter counts for commits at once. So it must have caught up, or it would hold them up.
    pub(crate) fn check_change(
        &self,
        change: &VoterChange,
        log: &ReplicatedLog,
        now: Now,
    ) -> Result<(), VoterChangeError> {
        self.changes.records(change, log)?;
        let VoterChange::Add(voter) = change else { return Ok(()) };
        match self.replicas.get(&voter.key).and_then(|progress| progress.last_caught_up) {
            Some(at) if now.wall.0.saturating_sub(at.0) <= NEW_VOTER_LAG_MAX_MS => Ok(()),
            _ => Err(VoterChangeError::Lagging(voter.key)),
        }
    }

    pub(crate) fn change_voters(
        &mut self,
        change: &VoterChange,
        log: &mut ReplicatedLog,
        now: Now,
    ) -> Result<Offset, VoterChangeError> {
        self.check_change(change, log, now)?;
        self.changes.append(change, log, now)
    }

    /// A leader that is no voter leads until the record that says so is committed.
    pub(crate) fn is_removed(&self, log: &ReplicatedLog) -> bool {
        !log.voters().contains(&self.local) && self.changes.are_committed(log)
    }

    /// Takes note of a fetch. The fetch offset says that the replica has everything before it on disk.
    pub(crate) fn on_fetch(&mut self, replica: ReplicaKey, offset: Offset, log: &mut ReplicatedLog, now: Now) {
        if replica.id == self.local.id {
            return;
        }
        let end = log.end().offset;
        let voter = log.voters().get(replica.id).map(|voter| voter.key).filter(|key| key.matches(&replica));
        let progress = self.replicas.entry(voter.unwrap_or(replica)).or_default();
        // The replica is caught up now. Or it was at its last fetch, if it has reached what was the end then (KIP-595).
        if offset >= end {
            progress.last_caught_up = Some(now.wall);
        } else if let (Some(then), Some((_, at))) = (progress.leader_end_at_fetch, progress.last_fetch)
            && offset >= then
        {
            progress.last_caught_up = progress.last_caught_up.max(Some(at));
        }
        progress.end = progress.end.max(Some(offset));
        progress.last_fetch = Some((now.monotonic, now.wall));
        progress.leader_end_at_fetch = Some(end);
        if let Some(voter) = voter {
            self.fetched.insert(voter);
            self.advance_high_watermark(log);
        }
    }

    /// Takes note of a FetchSnapshot request: the replica is alive.
    pub(crate) fn on_fetch_snapshot(&mut self, replica: ReplicaKey, voters: &VoterSet, now: Now) {
        if let Some(voter) = voters.get(replica.id).filter(|voter| voter.key.matches(&replica)) {
            self.fetched.insert(voter.key);
            if let Some(progress) = self.replicas.get_mut(&voter.key) {
                progress.last_fetch = Some((now.monotonic, now.wall));
            }
        }
    }

    /// Commits what a majority of the voters has on disk, but only together with a record of this epoch. An earlier
    /// record alone could still be overwritten by another leader (Raft, section 5.4.2).
    pub(crate) fn advance_high_watermark(&self, log: &mut ReplicatedLog) {
        let voters = log.voters();
        let end_of = |key: &ReplicaKey| match key.matches(&self.local) {
            true => log.durable(),
            false => self.replicas.get(key).and_then(|progress| progress.end).unwrap_or(Offset(-1)),
        };
        let mut ends: Vec<Offset> = voters.iter().map(|voter| end_of(&voter.key)).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        match ends.get(voters.majority() - 1) {
            Some(end) if *end > self.epoch_start => log.commit_to(*end),
            _ => (),
        }
    }

    /// Longer than the fetch timeout, after which the voters elect another leader, so that this one resigns soon after.
    fn check_period(&self) -> Duration {
        self.fetch_timeout * 3 / 2
    }

    /// Whether no majority has fetched for a whole check period.
    pub(crate) fn is_cut_off(&mut self, voters: &VoterSet, now: Now) -> bool {
        // The leader is part of the majority, unless it was removed from the voters (KIP-853).
        let needed = voters.majority() - usize::from(voters.contains(&self.local));
        self.fetched.retain(|key| has_exactly(voters, key));
        if self.fetched.len() >= needed {
            self.fetched.clear();
            self.check_deadline = now.monotonic + self.check_period();
        }
        now.monotonic >= self.check_deadline
    }

    /// The voters that have to be told of this leader now: those that have not confirmed, or that do not fetch. A
    /// request to them counts as sent until `on_answer`.
    pub(crate) fn voters_to_tell(&mut self, voters: &VoterSet, now: Now) -> Vec<ReplicaKey> {
        if now.monotonic < self.tell_at {
            return Vec::new();
        }
        let period = self.fetch_timeout / 2;
        self.tell_at = now.monotonic + period;
        let mut to_tell = Vec::new();
        for (key, progress) in &mut self.replicas {
            let fetches = progress.last_fetch.is_some_and(|(at, _)| now.monotonic.since(at) < period * 2);
            let follows = progress.knows_leader && fetches;
            if !follows && !progress.is_being_told && voters.contains(key) {
                progress.is_being_told = true;
                to_tell.push(*key);
            }
        }
        to_tell
    }

    pub(crate) fn on_answer(&mut self, voter: ReplicaKey, accepted: bool) {
        if let Some(progress) = self.replicas.get_mut(&voter) {
            progress.is_being_told = false;
            progress.knows_leader |= accepted;
        }
    }

    /// When the leader has to act next. A single voter has nobody to tell, and cannot be cut off.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        (!self.replicas.is_empty()).then(|| self.tell_at.min(self.check_deadline))
    }

    /// Follows a change of the voters, and forgets silent observers.
    pub(crate) fn track_replicas(&mut self, voters: &VoterSet, now: Now) {
        let is_recent = |at: Monotonic| now.monotonic.since(at) < OBSERVER_SESSION;
        self.replicas.retain(|key, progress| match voters.contains(key) {
            true => has_exactly(voters, key),
            false => progress.last_fetch.is_some_and(|(at, _)| is_recent(at)),
        });
        for voter in voters.iter().filter(|voter| !voter.key.matches(&self.local)) {
            self.replicas.entry(voter.key).or_default();
        }
    }

    /// The other voters, those with the longest logs first.
    pub(crate) fn successors(&self, voters: &VoterSet) -> Vec<ReplicaKey> {
        let others = self.replicas.iter().filter(|(key, _)| voters.contains(key));
        let mut successors: Vec<_> = others.map(|(key, p)| (p.end.unwrap_or(Offset(-1)), *key)).collect();
        successors.cold_sort_by(|a, b| b.cmp(a));
        successors.into_iter().map(|(_, key)| key).collect()
    }

    pub(crate) fn describe(&self, epoch: LeaderEpoch, log: &ReplicatedLog, now: Now) -> QuorumDescription {
        let voters = log.voters();
        let describe = |key: ReplicaKey| {
            let progress = self.replicas.get(&key).cloned().unwrap_or_default();
            let is_local = key.matches(&self.local);
            ReplicaDescription {
                key: if is_local { self.local } else { key },
                log_end: if is_local { Some(log.end().offset) } else { progress.end },
                last_fetch: if is_local { Some(now.wall) } else { progress.last_fetch.map(|(_, wall)| wall) },
                last_caught_up: if is_local { Some(now.wall) } else { progress.last_caught_up },
            }
        };
        let observers = self.replicas.keys().chain([&self.local]).filter(|key| !voters.contains(key));
        QuorumDescription {
            leader: self.local.id,
            epoch,
            // Until this epoch has a committed record, the last leader may have committed more than this replica knows.
            high_watermark: log.high_watermark().filter(|offset| *offset > self.epoch_start),
            voters: voters.iter().map(|voter| describe(voter.key)).collect(),
            observers: observers.map(|key| describe(*key)).collect(),
            nodes: voters.iter().map(|voter| (voter.key.id, voter.endpoints.clone())).collect(),
        }
    }
}

/// A voter's key gains its directory when kraft.version is raised. The old key must not count as a second voter.
fn has_exactly(voters: &VoterSet, key: &ReplicaKey) -> bool {
    voters.get(key.id).is_some_and(|voter| voter.key == *key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outbox::Outbox;
    use crate::replicated_log::tests::{append, empty_log, key};

    fn at(millis: u64) -> Now {
        Now { monotonic: Monotonic::ZERO + Duration::from_millis(millis), wall: WallMillis(millis as i64) }
    }

    fn first_voter_leads(log: &ReplicatedLog) -> Leader {
        Leader::new(log.voters().get(NodeId(1)).unwrap().clone(), &Timing::default(), log, at(0))
    }

    #[test]
    fn a_majority_commits_only_together_with_a_record_of_the_epoch() {
        let mut out = Outbox::default();
        let mut log = empty_log(3, &mut out);
        append(&mut log, 1, &mut out);
        log.on_written();
        let mut leader = first_voter_leads(&log);
        leader.on_fetch(key(2), Offset(1), &mut log, at(1));
        assert_eq!(log.high_watermark(), None, "the record is of an earlier epoch");
        append(&mut log, 2, &mut out);
        leader.on_fetch(key(2), Offset(2), &mut log, at(2));
        assert_eq!(log.high_watermark(), None, "the leader has not synced its own copy");
        log.on_written();
        leader.advance_high_watermark(&mut log);
        assert_eq!(log.high_watermark(), Some(Offset(2)));
        assert_eq!(leader.successors(log.voters()), [key(2), key(3)]);
    }

    #[test]
    fn a_leader_is_cut_off_if_no_majority_fetches() {
        let mut log = empty_log(5, &mut Outbox::default());
        let mut leader = first_voter_leads(&log);
        leader.on_fetch(key(2), Offset(0), &mut log, at(10));
        leader.on_fetch(key(9), Offset(0), &mut log, at(10));
        assert!(!leader.is_cut_off(log.voters(), at(2999)));
        assert!(leader.is_cut_off(log.voters(), at(3000)), "one voter and an observer are no majority");
        leader.on_fetch(key(3), Offset(0), &mut log, at(3000));
        assert!(!leader.is_cut_off(log.voters(), at(3000)));
        assert!(!leader.is_cut_off(log.voters(), at(5999)) && leader.is_cut_off(log.voters(), at(6000)));
    }

    #[test]
    fn voters_are_told_until_they_answer_and_fetch() {
        let mut log = empty_log(3, &mut Outbox::default());
        let mut leader = first_voter_leads(&log);
        assert_eq!(leader.voters_to_tell(log.voters(), at(0)), [key(2), key(3)]);
        assert_eq!(leader.voters_to_tell(log.voters(), at(1000)), []);
        leader.on_answer(key(2), true);
        leader.on_answer(key(3), false);
        leader.on_fetch(key(2), Offset(0), &mut log, at(1500));
        assert_eq!(leader.voters_to_tell(log.voters(), at(2000)), [key(3)]);
    }
}
