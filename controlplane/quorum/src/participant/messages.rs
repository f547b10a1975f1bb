//! What a replica does with the requests and the replies of the others.

use super::Participant;
use crate::context::Context;
use crate::ids::{EPOCH_MAX, EPOCH_STEP_MAX, ReplicaKey, VoterEndpoint};
use crate::message::{
    BeginEpochRequest, EndEpochRequest, IncomingRequestId, QuorumError, QuorumRequest, Reply, ReplyBody, RequestId,
    VoteRequest,
};
use crate::peers::RequestPurpose;
use crate::roles::fetch_server::{Answer, FetchServer, refuse_fetch, refuse_snapshot};
use crate::roles::follower::Follower;
use crate::roles::leader::Leader;
use crate::roles::role::Role;
use crate::storage::state_files::ElectionState;
use base::{LeaderEpoch, NodeId, Now, Offset};

impl Participant {
    /// Takes a request of another replica.
    pub(crate) fn on_request(&mut self, id: IncomingRequestId, request: QuorumRequest, cx: &mut Context) {
        let answer = |refusal, body| Some(Answer { id, refusal, body });
        let answer = match request {
            QuorumRequest::Vote(request) => {
                let granted = self.on_vote(&request, cx);
                answer(granted.err(), ReplyBody::Vote { granted: granted.unwrap_or(false) })
            }
            QuorumRequest::BeginEpoch(request) => {
                answer(self.on_begin_epoch(&request, cx).err(), ReplyBody::BeginEpoch)
            }
            QuorumRequest::EndEpoch(request) => answer(self.on_end_epoch(&request, cx).err(), ReplyBody::EndEpoch),
            QuorumRequest::Fetch(request) => match self.fetch_server(request.epoch) {
                Ok((server, leader)) => server.fetch(id, request, leader, cx),
                Err(refusal) => Some(refuse_fetch(id, refusal)),
            },
            QuorumRequest::FetchSnapshot(request) => match self.fetch_server(request.epoch) {
                Ok((server, leader)) => server.fetch_snapshot(id, &request, leader, cx),
                Err(refusal) => Some(refuse_snapshot(id, request.id, refusal)),
            },
        };
        self.answer(answer, cx);
    }

    /// Takes the answer of another replica.
    pub(crate) fn on_reply(&mut self, id: RequestId, reply: Reply, cx: &mut Context) {
        let Some(purpose) = self.peers.finish(id) else { return };
        let is_accepted = reply.refusal.is_none() && (self.election.epoch..=EPOCH_MAX).contains(&reply.epoch);
        if self.learn_epoch(reply.epoch, reply.leader, &reply.leader_endpoints, cx) {
            return;
        }
        match (purpose, reply.body, &mut self.role) {
            (RequestPurpose::AskVoter(voter), body, role) => {
                let answer = role.answer_in(&body, reply.refusal, is_accepted);
                self.on_voter_answer(voter, answer, cx);
            }
            (RequestPurpose::Fetch, ReplyBody::Fetch(reply), Role::Follower(follower)) if is_accepted => {
                follower.on_fetched(reply, cx);
            }
            (RequestPurpose::FetchSnapshot, ReplyBody::FetchSnapshot(piece), Role::Follower(follower))
                if is_accepted =>
            {
                follower.on_piece(piece, cx.out, cx.now);
            }
            (RequestPurpose::FetchSnapshot, _, Role::Follower(follower)) if reply.refusal.is_some() => {
                follower.abandon_download(cx.out);
                follower.on_fetch_failed(cx.now);
            }
            _ => self.on_fetch_failed(cx.now),
        }
    }

    /// A request of this replica will not be answered.
    pub(crate) fn on_no_reply(&mut self, id: RequestId, cx: &mut Context) {
        match self.peers.finish(id) {
            Some(RequestPurpose::AskVoter(voter)) => self.on_voter_answer(voter, None, cx),
            Some(_) => self.on_fetch_failed(cx.now),
            None => (),
        }
    }

    /// Follows a later epoch, or a leader that was not known. Returns whether this replica's role has changed. A leader
    /// without an address counts as unknown.
    fn learn_epoch(
        &mut self,
        epoch: LeaderEpoch,
        leader: Option<NodeId>,
        endpoints: &[VoterEndpoint],
        cx: &mut Context,
    ) -> bool {
        if epoch < self.election.epoch || epoch > EPOCH_MAX {
            return false;
        }
        let leader = leader.filter(|id| *id != self.config.local.id).and_then(|id| {
            let endpoints = Some(endpoints.to_vec()).filter(|endpoints| !endpoints.is_empty());
            Some((id, endpoints.or_else(|| cx.log.voters().endpoints(id))?))
        });
        let is_new_epoch = epoch > self.election.epoch;
        // After a start, an observer may know the id of the leader, but not its address.
        let is_sought = |id| self.election.leader.is_none_or(|it| it == id && matches!(self.role, Role::Unattached(_)));
        match leader {
            Some((leader, endpoints)) if is_new_epoch || is_sought(leader) => {
                self.peers.remember_leader(leader, endpoints.clone());
                self.timer.on_leader_elected();
                let voted = self.election.voted.filter(|_| !is_new_epoch);
                let follower = Follower::new(leader, endpoints, &self.config.timing, cx.now);
                self.change_to(Role::Follower(follower), ElectionState { epoch, leader: Some(leader), voted }, cx);
                true
            }
            _ if is_new_epoch => {
                self.become_unattached(ElectionState { epoch, leader: None, voted: None }, cx);
                true
            }
            // The address from this replica's own log may be outdated.
            Some((leader, known)) if self.election.leader == Some(leader) && !endpoints.is_empty() => {
                self.correct_leader_endpoints(leader, known, cx.now);
                false
            }
            _ => false,
        }
    }

    fn correct_leader_endpoints(&mut self, leader: NodeId, endpoints: Vec<VoterEndpoint>, now: Now) {
        if self.has_live_leader(now) {
            return;
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.set_leader_endpoints(endpoints.clone());
        }
        self.peers.remember_leader(leader, endpoints);
    }

    fn check_epoch(&self, epoch: LeaderEpoch) -> Result<(), QuorumError> {
        if self.is_stopping {
            Err(QuorumError::BrokerNotAvailable)
        } else if epoch < self.election.epoch {
            Err(QuorumError::FencedLeaderEpoch)
        } else if epoch > EPOCH_MAX || epoch.0 - self.election.epoch.0 > EPOCH_STEP_MAX {
            Err(QuorumError::InvalidRequest)
        } else {
            Ok(())
        }
    }

    fn check_voter(&self, voter: Option<ReplicaKey>) -> Result<(), QuorumError> {
        match voter {
            Some(voter) if !voter.matches(&self.config.local) => Err(QuorumError::InvalidVoterKey),
            _ => Ok(()),
        }
    }

    /// Decides a vote or pre-vote. Returns whether it is granted.
    fn on_vote(&mut self, request: &VoteRequest, cx: &mut Context) -> Result<bool, QuorumError> {
        self.check_epoch(request.epoch)?;
        let last = request.last;
        // A candidate has begun a new epoch, which is not in its log yet. A pre-vote comes before that.
        let is_epoch_valid = last.epoch < request.epoch || (request.pre_vote && last.epoch == request.epoch);
        if last.offset < Offset::ZERO || last.epoch.0 < 0 || !is_epoch_valid {
            return Err(QuorumError::InvalidRequest);
        }
        if request.epoch > self.election.epoch {
            self.become_unattached(ElectionState { epoch: request.epoch, leader: None, voted: None }, cx);
        }
        self.check_voter(request.voter)?;
        let is_granted = self.role.votes_for(request, &self.election, cx.log.end());
        if is_granted && !request.pre_vote && self.election.voted.is_none() {
            let election = ElectionState { voted: Some(request.candidate), ..self.election };
            match &self.role {
                // This replica's own pre-votes go on, because they do not need its vote.
                Role::Prospective(_) => self.store_election(election, cx),
                _ => self.become_unattached(election, cx),
            }
        }
        Ok(is_granted)
    }

    /// Another replica says that it leads.
    fn on_begin_epoch(&mut self, request: &BeginEpochRequest, cx: &mut Context) -> Result<(), QuorumError> {
        self.check_epoch(request.epoch)?;
        let known = self.election.leader.filter(|_| request.epoch == self.election.epoch);
        if request.leader == self.config.local.id || known.is_some_and(|leader| leader != request.leader) {
            return Err(QuorumError::InvalidRequest);
        }
        self.learn_epoch(request.epoch, Some(request.leader), &request.endpoints, cx);
        self.check_voter(request.voter)
    }

    /// The leader has resigned.
    fn on_end_epoch(&mut self, request: &EndEpochRequest, cx: &mut Context) -> Result<(), QuorumError> {
        self.check_epoch(request.epoch)?;
        if request.leader == self.config.local.id {
            return Err(QuorumError::InvalidRequest);
        }
        self.learn_epoch(request.epoch, Some(request.leader), &request.endpoints, cx);
        let backoff = self.timer.successor_backoff(&self.config.local, &request.successors);
        if let Role::Follower(follower) = &mut self.role
            && follower.leader().0 == request.leader
        {
            follower.on_leader_resigned(backoff, cx.now);
        }
        Ok(())
    }

    /// The components that answer fetches. Fails unless this replica leads exactly this epoch.
    fn fetch_server(&mut self, epoch: LeaderEpoch) -> Result<(&mut FetchServer, &mut Leader), QuorumError> {
        match &mut self.role {
            _ if self.is_stopping => Err(QuorumError::BrokerNotAvailable),
            _ if epoch < self.election.epoch => Err(QuorumError::FencedLeaderEpoch),
            _ if epoch > self.election.epoch => Err(QuorumError::UnknownLeaderEpoch),
            Role::Leader(leader) => Ok((&mut self.fetches, leader)),
            _ => Err(QuorumError::NotLeaderOrFollower),
        }
    }

    pub(super) fn answer(&mut self, answers: impl IntoIterator<Item = Answer>, cx: &mut Context) {
        let ElectionState { epoch, leader, .. } = self.election;
        for Answer { id, refusal, body } in answers {
            let endpoints = leader.and_then(|leader| self.peers.leader_endpoints(leader, cx.log.voters()));
            let leader_endpoints = endpoints.unwrap_or_default();
            cx.out.reply(id, Reply { refusal, epoch, leader, leader_endpoints, body });
        }
    }

    fn on_voter_answer(&mut self, voter: ReplicaKey, answer: Option<bool>, cx: &mut Context) {
        // No new leader will call a removed one. So that one repeats its request until a reply names the next epoch.
        let is_removed = matches!(self.role, Role::Resigned { .. }) && !self.is_voter(cx.log) && !self.is_stopping;
        let answer = answer.filter(|_| !is_removed);
        self.role.on_answer(voter, answer, cx.now.monotonic + self.config.timing.retry_backoff);
        self.count_votes(cx);
    }

    fn on_fetch_failed(&mut self, now: Now) {
        match &mut self.role {
            Role::Follower(follower) => follower.on_fetch_failed(now),
            Role::Unattached(unattached) => unattached.on_answer(now.monotonic + self.config.timing.retry_backoff),
            _ => (),
        }
    }
}
