//! Elections as a candidate sees them: the votes it gets, and how long it waits.

use crate::config::Timing;
use crate::ids::ReplicaKey;
use base::{Monotonic, NodeId, Now, Random, SortedMap};
use std::time::Duration;

/// What a voter has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// The voter has to be asked at this time, perhaps again.
    NotAsked(Monotonic),
    Pending,
    Yes,
    No,
}

/// One question to several voters: for a pre-vote (KIP-996) or a vote, or whether they know that the leader has
/// resigned. Each voter is asked until it answers, or until the deadline.
#[derive(Debug)]
pub(crate) struct VoterPoll {
    answers: SortedMap<ReplicaKey, Answer>,
    deadline: Monotonic,
    /// The election is lost. The candidate asks nobody until the deadline, and then tries again.
    is_backing_off: bool,
}

impl VoterPoll {
    /// If this replica is one of the voters, it agrees with itself.
    pub(crate) fn new(
        local: ReplicaKey,
        voters: impl IntoIterator<Item = ReplicaKey>,
        deadline: Monotonic,
        now: Now,
    ) -> VoterPoll {
        let first = |key: &ReplicaKey| if key.matches(&local) { Answer::Yes } else { Answer::NotAsked(now.monotonic) };
        let answers = voters.into_iter().map(|key| (key, first(&key))).collect();
        VoterPoll { answers, deadline, is_backing_off: false }
    }

    /// The voters that have to be asked now. They count as asked until `on_answer`.
    pub(crate) fn take_due(&mut self, now: Now) -> Vec<ReplicaKey> {
        let mut due = Vec::new();
        for (key, answer) in &mut self.answers {
            if matches!(answer, Answer::NotAsked(at) if *at <= now.monotonic) && !self.is_backing_off {
                *answer = Answer::Pending;
                due.push(*key);
            }
        }
        due
    }

    /// When the next voter has to be asked.
    pub(crate) fn next_due(&self) -> Option<Monotonic> {
        let due = |answer: &Answer| if let Answer::NotAsked(at) = answer { Some(*at) } else { None };
        self.answers.values().filter_map(due).min().filter(|_| !self.is_backing_off)
    }

    pub(crate) fn next_deadline(&self) -> Monotonic {
        self.next_due().map_or(self.deadline, |due| due.min(self.deadline))
    }

    pub(crate) fn has_expired(&self, now: Now) -> bool {
        now.monotonic >= self.deadline
    }

    /// Takes the answer of a voter. Without an answer, the voter is asked again at `retry_at`.
    pub(crate) fn on_answer(&mut self, voter: ReplicaKey, answer: Option<bool>, retry_at: Monotonic) {
        let answer = match answer {
            Some(true) => Answer::Yes,
            Some(false) => Answer::No,
            None => Answer::NotAsked(retry_at),
        };
        self.answers.insert(voter, answer);
    }

    fn count(&self, wanted: Answer) -> usize {
        self.answers.values().filter(|answer| **answer == wanted).count()
    }

    pub(crate) fn all_agree(&self) -> bool {
        self.count(Answer::Yes) == self.answers.len()
    }

    pub(crate) fn is_won(&self, majority: usize) -> bool {
        self.count(Answer::Yes) >= majority
    }

    /// Whether the answers that are missing cannot make a majority any more.
    pub(crate) fn is_lost(&self, majority: usize) -> bool {
        self.answers.len() - self.count(Answer::No) < majority
    }

    /// The nodes that have granted their vote.
    pub(crate) fn granting(&self) -> Vec<NodeId> {
        self.answers.iter().filter(|(_, answer)| **answer == Answer::Yes).map(|(key, _)| key.id).collect()
    }

    pub(crate) fn back_off_until(&mut self, deadline: Monotonic) {
        self.is_backing_off = true;
        self.deadline = deadline;
    }

    pub(crate) fn is_backing_off(&self) -> bool {
        self.is_backing_off
    }
}

/// Chooses random times for elections, so that two replicas rarely become candidates at the same time.
#[derive(Debug)]
pub(crate) struct ElectionTimer {
    timing: Timing,
    random: Random,
    /// Elections lost in a row.
    lost: u32,
}

impl ElectionTimer {
    pub(crate) fn new(timing: Timing, random: Random) -> ElectionTimer {
        ElectionTimer { timing, random, lost: 0 }
    }

    /// Between one and two election timeouts.
    pub(crate) fn election_timeout(&mut self) -> Duration {
        let timeout = self.timing.election_timeout;
        let spread = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX).max(1);
        timeout + Duration::from_millis(self.random.below(spread))
    }

    /// How long a candidate waits after it has lost an election. The upper bound doubles with each loss in a row.
    pub(crate) fn backoff_after_loss(&mut self) -> Duration {
        self.lost += 1;
        let bound = 50u64.saturating_mul(2 << (self.lost.min(20) - 1));
        Duration::from_millis(self.random.below(bound)).min(self.timing.election_backoff_max)
    }

    /// Resets the number of lost elections, because there is a leader.
    pub(crate) fn on_leader_elected(&mut self) {
        self.lost = 0;
    }

    /// How long a replica waits before it becomes a candidate after the leader has resigned. `successors` are the
    /// voters that the leader proposes, best first. The first one does not wait, the others wait one after the other.
    pub(crate) fn successor_backoff(&self, local: &ReplicaKey, successors: &[ReplicaKey]) -> Duration {
        let max = self.timing.election_backoff_max;
        match successors.iter().position(|key| key.matches(local)) {
            Some(0) => Duration::ZERO,
            Some(place) => {
                let base = max / (1u32 << (successors.len() - 1).min(31));
                base.saturating_mul(1u32 << (place - 1).min(31)).min(max)
            }
            None => max,
        }
    }

    /// A random number, to choose one of several servers.
    pub(crate) fn random_turn(&mut self) -> usize {
        self.random.below(1 << 16) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey { id: NodeId(id), directory: None }
    }

    fn at(millis: u64) -> Now {
        Now { monotonic: Monotonic::ZERO + Duration::from_millis(millis), ..Now::default() }
    }

    #[test]
    fn a_majority_decides_and_silent_voters_are_asked_again() {
        let mut poll = VoterPoll::new(key(1), (1..=5).map(key), at(100).monotonic, at(0));
        assert_eq!(poll.take_due(at(0)), [key(2), key(3), key(4), key(5)]);
        assert_eq!((poll.take_due(at(0)), poll.next_deadline()), (vec![], at(100).monotonic));
        poll.on_answer(key(2), None, at(20).monotonic);
        assert_eq!((poll.take_due(at(19)), poll.next_deadline()), (vec![], at(20).monotonic));
        assert_eq!(poll.take_due(at(20)), [key(2)]);
        poll.on_answer(key(2), Some(true), at(0).monotonic);
        poll.on_answer(key(3), Some(false), at(0).monotonic);
        assert!(!poll.is_won(3) && !poll.is_lost(3));
        poll.on_answer(key(4), Some(true), at(0).monotonic);
        assert!(poll.is_won(3));
        assert_eq!(poll.granting(), [NodeId(1), NodeId(2), NodeId(4)]);
    }

    #[test]
    fn a_lost_candidate_asks_nobody_until_its_deadline() {
        let mut poll = VoterPoll::new(key(1), (1..=3).map(key), at(100).monotonic, at(0));
        poll.on_answer(key(2), Some(false), at(0).monotonic);
        assert!(!poll.is_lost(2));
        poll.on_answer(key(3), Some(false), at(0).monotonic);
        assert!(poll.is_lost(2));
        poll.back_off_until(at(50).monotonic);
        assert_eq!((poll.take_due(at(49)), poll.next_deadline()), (vec![], at(50).monotonic));
        assert!(!poll.has_expired(at(49)) && poll.has_expired(at(50)));
    }

    #[test]
    fn successors_wait_one_after_the_other() {
        let timer = ElectionTimer::new(Timing::default(), Random::from_seed(1));
        let successors: Vec<ReplicaKey> = (0..4).map(key).collect();
        let waits: Vec<u128> = (0..5).map(|id| timer.successor_backoff(&key(id), &successors).as_millis()).collect();
        assert_eq!(waits, [0, 125, 250, 500, 1000]);
    }
}
