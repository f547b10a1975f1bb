//! The role of a replica in its epoch, and which role may follow which.

use crate::config::Config;
use crate::ids::{OffsetAndEpoch, ReplicaKey, VoterSet};
use crate::message::{BeginEpochRequest, EndEpochRequest, QuorumError, QuorumRequest, ReplyBody, VoteRequest};
use crate::roles::election::VoterPoll;
use crate::roles::follower::Follower;
use crate::roles::leader::Leader;
use crate::storage::state_files::ElectionState;
use base::{LeaderEpoch, Monotonic, Now};

#[derive(Debug)]
pub(crate) enum Role {
    Unattached(Unattached),
    /// Asks for pre-votes, which show whether an election can be won (KIP-996).
    Prospective(VoterPoll),
    /// Asks for votes.
    Candidate(VoterPoll),
    Leader(Box<Leader>),
    Follower(Follower),
    /// Was the leader of this epoch, and tells the voters that it no longer is. Cannot vote in this epoch. `successors`
    /// are the other voters, best first.
    Resigned {
        successors: Vec<ReplicaKey>,
        poll: VoterPoll,
    },
}

/// The name of a replica's state in Kafka's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StateName {
    Unattached,
    Prospective,
    Candidate,
    Leader,
    Follower,
    Resigned,
    /// Unattached or following, but not a voter.
    Observer,
}

impl Role {
    pub(crate) fn name(&self) -> StateName {
        match self {
            Role::Unattached(_) => StateName::Unattached,
            Role::Prospective(_) => StateName::Prospective,
            Role::Candidate(_) => StateName::Candidate,
            Role::Leader(_) => StateName::Leader,
            Role::Follower(_) => StateName::Follower,
            Role::Resigned { .. } => StateName::Resigned,
        }
    }

    /// The voters to which the role has to send its request now: Vote, BeginQuorumEpoch or EndQuorumEpoch. The request
    /// counts as sent until `on_answer`.
    pub(crate) fn voters_to_ask(&mut self, voters: &VoterSet, now: Now) -> Vec<ReplicaKey> {
        match self {
            Role::Prospective(poll) | Role::Candidate(poll) | Role::Resigned { poll, .. } => poll.take_due(now),
            Role::Leader(leader) => leader.voters_to_tell(voters, now),
            Role::Unattached(_) | Role::Follower(_) => Vec::new(),
        }
    }

    /// The request of the role to a voter. `log_end` is the end of this replica's log.
    pub(crate) fn request_to(
        &self,
        voter: ReplicaKey,
        config: &Config,
        epoch: LeaderEpoch,
        log_end: OffsetAndEpoch,
    ) -> QuorumRequest {
        let (leader, endpoints) = (config.local.id, config.endpoints.clone());
        match self {
            Role::Leader(_) => {
                QuorumRequest::BeginEpoch(BeginEpochRequest { voter: Some(voter), leader, epoch, endpoints })
            }
            Role::Resigned { successors, .. } => {
                let successors = successors.clone();
                QuorumRequest::EndEpoch(EndEpochRequest { leader, epoch, successors, endpoints })
            }
            role => QuorumRequest::Vote(VoteRequest {
                voter: Some(voter),
                candidate: config.local,
                epoch,
                last: log_end,
                pre_vote: matches!(role, Role::Prospective(_)),
            }),
        }
    }

    /// The answer in a voter's reply to `request_to`; `None` if the voter has to be asked again.
    pub(crate) fn answer_in(&self, reply: &ReplyBody, refusal: Option<QuorumError>, is_accepted: bool) -> Option<bool> {
        match (self, reply) {
            (Role::Prospective(_) | Role::Candidate(_), ReplyBody::Vote { granted }) if is_accepted => Some(*granted),
            (Role::Leader(_), ReplyBody::BeginEpoch) if is_accepted => Some(true),
            // A voter that refuses because it is in a later epoch knows enough. One that is shutting down does not.
            (Role::Resigned { .. }, ReplyBody::EndEpoch) if refusal != Some(QuorumError::BrokerNotAvailable) => {
                Some(true)
            }
            _ => None,
        }
    }

    /// Takes the answer of a voter; `None` if there was no valid one.
    pub(crate) fn on_answer(&mut self, voter: ReplicaKey, answer: Option<bool>, retry_at: Monotonic) {
        match self {
            Role::Prospective(poll) | Role::Candidate(poll) | Role::Resigned { poll, .. } => {
                poll.on_answer(voter, answer, retry_at);
            }
            Role::Leader(leader) => leader.on_answer(voter, answer == Some(true)),
            Role::Unattached(_) | Role::Follower(_) => (),
        }
    }

    /// Whether this replica grants a vote or pre-vote of its epoch. `log_end` is the end of its own log: the
    /// candidate's log must not be behind.
    pub(crate) fn votes_for(&self, request: &VoteRequest, election: &ElectionState, log_end: OffsetAndEpoch) -> bool {
        let is_up_to_date = request.last >= log_end;
        match (self, election.voted) {
            (Role::Leader(_) | Role::Resigned { .. }, _) => false,
            // A replica that gets answers from its leader needs no election.
            (Role::Follower(follower), _) => request.pre_vote && is_up_to_date && !follower.has_fetched(),
            _ if request.pre_vote => is_up_to_date,
            (Role::Candidate(_), _) => false,
            // The same candidate asks again.
            (_, Some(voted)) => {
                voted.id == request.candidate.id && (voted.directory.is_none() || voted == request.candidate)
            }
            (_, None) => is_up_to_date && election.leader.is_none(),
        }
    }
}

/// Knows no leader. Asks other replicas for one, and starts an election if there is none.
#[derive(Debug)]
pub(crate) struct Unattached {
    election_deadline: Monotonic,
    is_asking: bool,
    next_question: Monotonic,
    servers_asked: usize,
}

impl Unattached {
    pub(crate) fn new(election_deadline: Monotonic, now: Now) -> Unattached {
        Unattached { election_deadline, is_asking: false, next_question: now.monotonic, servers_asked: 0 }
    }

    pub(crate) fn is_election_due(&self, now: Now) -> bool {
        now.monotonic >= self.election_deadline
    }

    pub(crate) fn may_ask(&self, now: Now) -> bool {
        !self.is_asking && now.monotonic >= self.next_question
    }

    pub(crate) fn servers_asked(&self) -> usize {
        self.servers_asked
    }

    pub(crate) fn on_asked(&mut self) {
        self.is_asking = true;
        self.servers_asked = self.servers_asked.wrapping_add(1);
    }

    /// The server did not know a leader.
    pub(crate) fn on_answer(&mut self, retry_at: Monotonic) {
        self.is_asking = false;
        self.next_question = retry_at;
    }

    /// `has_servers` says whether there is anybody to ask. Only a voter starts an election.
    pub(crate) fn next_deadline(&self, has_servers: bool, is_voter: bool) -> Option<Monotonic> {
        let question = (has_servers && !self.is_asking).then_some(self.next_question);
        let election = is_voter.then_some(self.election_deadline);
        [question, election].into_iter().flatten().min()
    }
}

/// Whether a replica in state `from` may change to state `to`. Within an epoch, a vote never changes, and a leader is
/// never replaced. Callers assert this rule.
pub(crate) fn may_follow(from: (StateName, &ElectionState), to: (StateName, &ElectionState)) -> bool {
    use StateName::{Candidate, Follower, Leader, Prospective, Resigned, Unattached};
    let ((from, old), (to, new)) = (from, to);
    if new.epoch < old.epoch {
        return false;
    }
    if new.epoch > old.epoch {
        // The replica becomes a candidate for the new epoch, or learns of the epoch from another replica.
        return matches!(to, Unattached | Follower) || (to == Candidate && matches!(from, Prospective));
    }
    // Kafka does not store the vote once the leader is known.
    let vote_kept = old.voted.is_none() || old.voted == new.voted || matches!(to, Leader | Follower);
    let leader_kept = old.leader.is_none() || old.leader == new.leader;
    let in_order = match from {
        Unattached | Prospective if to == from => old.voted.is_none(),
        Unattached => matches!(to, Prospective | Follower),
        Prospective => matches!(to, Unattached | Follower),
        Candidate => matches!(to, Leader | Follower | Prospective),
        Leader => to == Resigned,
        Follower => to == Prospective,
        Resigned | StateName::Observer => false,
    };
    vote_kept && leader_kept && in_order
}

#[cfg(test)]
mod tests {
    use super::*;
    use StateName::{Candidate, Follower, Leader, Prospective, Resigned, Unattached};
    use base::NodeId;

    const ALL: [StateName; 6] = [Unattached, Prospective, Candidate, Leader, Follower, Resigned];

    fn election(epoch: i32, leader: Option<i32>, voted: Option<i32>) -> ElectionState {
        ElectionState {
            epoch: LeaderEpoch(epoch),
            leader: leader.map(NodeId),
            voted: voted.map(|id| ReplicaKey { id: NodeId(id), directory: None }),
        }
    }

    #[test]
    fn which_states_may_follow_within_an_epoch() {
        let open = election(3, None, None);
        let allowed: Vec<_> = ALL
            .into_iter()
            .flat_map(|from| ALL.into_iter().map(move |to| (from, to)))
            .filter(|(from, to)| may_follow((*from, &open), (*to, &open)))
            .collect();
        assert_eq!(
            allowed,
            [
                (Unattached, Unattached),
                (Unattached, Prospective),
                (Unattached, Follower),
                (Prospective, Unattached),
                (Prospective, Prospective),
                (Prospective, Follower),
                (Candidate, Prospective),
                (Candidate, Leader),
                (Candidate, Follower),
                (Leader, Resigned),
                (Follower, Prospective),
            ]
        );
    }

    #[test]
    fn votes_and_leaders_never_change_within_an_epoch_and_epochs_never_fall() {
        let voted = election(3, None, Some(1));
        assert!(!may_follow((Unattached, &voted), (Unattached, &election(3, None, Some(2)))));
        assert!(!may_follow((Prospective, &voted), (Unattached, &election(3, None, None))));
        let led = election(3, Some(1), None);
        assert!(!may_follow((Follower, &led), (Prospective, &election(3, Some(2), None))));
        for from in ALL {
            for to in ALL {
                assert!(!may_follow((from, &voted), (to, &election(2, None, None))), "{from:?} to {to:?}");
                let higher = may_follow((from, &voted), (to, &election(4, None, None)));
                let expected = matches!(to, Unattached | Follower) || (from == Prospective && to == Candidate);
                assert_eq!(higher, expected, "{from:?} to {to:?}");
            }
        }
    }
}
