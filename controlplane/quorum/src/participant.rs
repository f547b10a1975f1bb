//! This replica as one of several: its role, its votes, and the messages between it and the others.
//!
//! A single voter elects itself without a message. The rest is for clusters: see controlplane/README.md rule 9.

use crate::config::{Config, FAREWELL_WAIT_MAX};
use crate::context::Context;
use crate::disk::{DiskLane, FileName, StateFile, Step, Ticket, replace};
use crate::election::{ElectionTimer, VoterPoll};
use crate::event::{DiskFailed, Leadership};
use crate::fetch_server::{Answer, FetchServer, refuse_fetch, refuse_snapshot};
use crate::follower::{Follower, fetch_request};
use crate::ids::{EPOCH_MAX, EPOCH_STEP_MAX, ReplicaKey, SnapshotId, VoterEndpoint, next_epoch};
use crate::leader::Leader;
use crate::message::{
    BeginEpochRequest, EndEpochRequest, FetchRequest, IncomingRequestId, QuorumDescription, QuorumError, QuorumRequest,
    Reply, ReplyBody, RequestId, VoteRequest,
};
use crate::outbox::JobPurpose;
use crate::peers::{Peers, RequestPurpose};
use crate::replicated_log::ReplicatedLog;
use crate::role::{Role, StateName, Unattached, may_follow};
use crate::state_files::ElectionState;
use base::{LeaderEpoch, Monotonic, NodeId, Now, Offset, Random};
use bytes::Bytes;

#[derive(Debug)]
pub(crate) struct Participant {
    config: Config,
    /// Epoch, leader and vote. Every change is written to `quorum-state`.
    election: ElectionState,
    role: Role,
    timer: ElectionTimer,
    peers: Peers,
    fetches: FetchServer,
    is_stopping: bool,
}

impl Participant {
    /// Chooses the first role by the stored election state and by the log.
    pub(crate) fn new(config: Config, stored: ElectionState, random: Random, cx: &mut Context) -> Participant {
        let mut timer = ElectionTimer::new(config.timing, random);
        let wait = config.timing.first_election_wait.unwrap_or_else(|| timer.election_timeout());
        let mut participant = Participant {
            election: stored,
            role: Role::Unattached(Unattached::new(cx.now.monotonic + wait, cx.now)),
            timer,
            peers: Peers::new(&config),
            fetches: FetchServer::default(),
            is_stopping: false,
            config,
        };
        let epoch = cx.log.end().epoch;
        if epoch > stored.epoch {
            participant.store_election(ElectionState { epoch, leader: None, voted: None }, cx);
        }
        participant.choose_first_role(cx);
        participant
    }

    /// Does what is due, and writes the records that were accepted.
    pub(crate) fn poll(&mut self, cx: &mut Context) {
        for id in self.peers.timed_out(cx.now) {
            self.on_no_reply(id, cx);
        }
        self.poll_role(cx);
        cx.log.flush(self.election.epoch, cx.out);
        if let Role::Leader(leader) = &mut self.role {
            let answers = self.fetches.poll(leader, cx);
            leader.forget_silent_observers(cx.log.voters(), cx.now);
            self.answer(answers, cx);
        }
    }

    pub(crate) fn next_deadline(&self, log: &ReplicatedLog) -> Option<Monotonic> {
        let is_voter = self.is_voter(log);
        let role = match &self.role {
            Role::Unattached(unattached) => {
                let has_servers = self.peers.server(0, log.voters()).is_some();
                unattached.next_deadline(has_servers, is_voter)
            }
            Role::Leader(leader) => leader.next_deadline(),
            Role::Follower(follower) => follower.next_deadline(log, is_voter),
            // A node that is stopping stays in this role.
            Role::Resigned { poll, .. } if self.is_stopping => poll.next_due(),
            Role::Prospective(poll) | Role::Candidate(poll) | Role::Resigned { poll, .. } => Some(poll.next_deadline()),
        };
        [role, self.peers.next_timeout(), self.fetches.next_deadline()].into_iter().flatten().min()
    }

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

    pub(crate) fn on_read(&mut self, ticket: Ticket, result: Result<Bytes, DiskFailed>, cx: &mut Context) {
        let answer = self.fetches.on_read(ticket, result, cx);
        self.answer(answer, cx);
    }

    /// The write of the log has ended.
    pub(crate) fn on_log_written(&mut self, cx: &mut Context) {
        cx.log.on_written();
        match &self.role {
            Role::Leader(leader) => leader.advance_high_watermark(cx.log),
            Role::Follower(follower) => follower.advance_high_watermark(cx.log),
            _ => (),
        }
    }

    /// A snapshot from a leader is durable. It replaces the log, if this replica still follows that leader.
    pub(crate) fn on_snapshot_fetched(&mut self, id: SnapshotId, cx: &mut Context) {
        let download = if let Role::Follower(follower) = &mut self.role { follower.finish_download(id) } else { None };
        match download {
            Some((size, header)) => cx.log.restart_at(id, size, &header, cx.out),
            None => cx.out.run(DiskLane::Snapshots, vec![Step::Remove(FileName::Snapshot(id))], JobPurpose::Other),
        }
    }

    /// The node is shutting down. Records that were accepted are still written.
    pub(crate) fn on_stop(&mut self, cx: &mut Context) {
        self.is_stopping = true;
        if let Role::Resigned { successors, .. } = &mut self.role {
            let successors = std::mem::take(successors);
            self.role = self.resigned(successors, cx.now);
        }
        cx.log.flush(self.election.epoch, cx.out);
    }

    /// Whether a node that is shutting down has nothing more to tell the other replicas.
    pub(crate) fn is_stopped(&self, now: Now) -> bool {
        self.is_stopping
            && match &self.role {
                Role::Resigned { poll, .. } => poll.all_agree() || poll.has_expired(now),
                role => !matches!(role, Role::Leader(_)),
            }
    }

    pub(crate) fn may_append(&self, epoch: LeaderEpoch) -> bool {
        matches!(self.role, Role::Leader(_)) && epoch == self.election.epoch && !self.is_stopping
    }

    pub(crate) fn election(&self) -> ElectionState {
        self.election
    }

    pub(crate) fn leader_endpoint(&self) -> Option<VoterEndpoint> {
        let Role::Follower(follower) = &self.role else { return None };
        let (leader, endpoints) = follower.leader();
        self.peers.destination(leader, endpoints).map(|to| to.endpoint)
    }

    pub(crate) fn local(&self) -> ReplicaKey {
        self.config.local
    }

    pub(crate) fn state(&self, log: &ReplicatedLog) -> StateName {
        match self.role.name() {
            StateName::Unattached | StateName::Follower if !self.is_voter(log) => StateName::Observer,
            name => name,
        }
    }

    pub(crate) fn has_live_leader(&self, now: Now) -> bool {
        match &self.role {
            Role::Follower(follower) => follower.has_fetched() && !follower.is_leader_late(now),
            role => matches!(role, Role::Leader(_)),
        }
    }

    pub(crate) fn leadership(&self) -> Leadership {
        let epoch = self.election.epoch;
        match &self.role {
            Role::Leader(leader) => Leadership::Leader { epoch, start: leader.epoch_start() },
            _ => Leadership::Follower { epoch, leader: self.election.leader.filter(|id| *id != self.config.local.id) },
        }
    }

    pub(crate) fn describe(&self, log: &ReplicatedLog, now: Now) -> Option<QuorumDescription> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(leader.describe(self.election.epoch, log, now))
    }

    fn is_voter(&self, log: &ReplicatedLog) -> bool {
        self.config.can_vote && log.voters().contains(&self.config.local)
    }
}

/// Changes of the role.
impl Participant {
    fn choose_first_role(&mut self, cx: &mut Context) {
        let (local, is_voter) = (self.config.local, self.is_voter(cx.log));
        let ElectionState { leader, voted, .. } = self.election;
        if is_voter && cx.log.voters().is_only(&local) {
            self.ask_for_pre_votes(cx);
        } else if leader == Some(local.id) {
            // This replica does not know what it has promised as the leader of the epoch, so it must not lead it again.
            self.role = self.resigned(Vec::new(), cx.now);
        } else if is_voter && voted.is_some_and(|voted| voted.matches(&local)) {
            self.role = Role::Candidate(self.voter_poll(cx));
            self.count_votes(cx);
        } else if let Some(leader) = leader
            && let Some(endpoints) = cx.log.voters().endpoints(leader)
        {
            self.role = Role::Follower(Follower::after_start(leader, endpoints, &self.config.timing, cx.now));
        }
    }

    /// When a replica without a leader starts the next election.
    fn next_election(&mut self, now: Now) -> Monotonic {
        now.monotonic + self.timer.election_timeout()
    }

    /// A new poll of all voters, for a vote or pre-vote. `ask_voters` sends the requests.
    fn voter_poll(&mut self, cx: &Context) -> VoterPoll {
        let voters = cx.log.voters().iter().map(|voter| voter.key);
        VoterPoll::new(self.config.local, voters, self.next_election(cx.now), cx.now)
    }

    /// `successors` are the other voters, best first.
    fn resigned(&mut self, successors: Vec<ReplicaKey>, now: Now) -> Role {
        let others = successors.iter().copied();
        let until = if self.is_stopping { now.monotonic + FAREWELL_WAIT_MAX } else { self.next_election(now) };
        Role::Resigned { poll: VoterPoll::new(self.config.local, others, until, now), successors }
    }

    /// Changes the role, and stores the epoch, leader and vote that belong to the new one. Ends the work of the old
    /// role.
    fn change_to(&mut self, role: Role, election: ElectionState, cx: &mut Context) {
        let (from, to) = ((self.role.name(), &self.election), (role.name(), &election));
        assert!(may_follow(from, to), "{from:?} must not become {to:?}");
        self.peers.forget_requests();
        match std::mem::replace(&mut self.role, role) {
            Role::Leader(_) => {
                cx.log.discard_queue();
                let refusals = self.fetches.refuse_all();
                self.answer(refusals, cx);
            }
            Role::Follower(mut follower) => follower.abandon_download(cx.out),
            _ => (),
        }
        self.store_election(election, cx);
    }

    /// Stores epoch, leader and vote. Until they are on disk, all messages wait.
    fn store_election(&mut self, election: ElectionState, cx: &mut Context) {
        if self.election == election {
            return;
        }
        self.election = election;
        let mut steps = Vec::new();
        let content = election.encode(cx.log.voter_history().latest());
        replace(StateFile::QuorumState, content, &mut steps);
        cx.out.run(DiskLane::Log, steps, JobPurpose::ElectionState);
    }

    /// Finds out whether an election can be won, before it begins a new epoch.
    fn ask_for_pre_votes(&mut self, cx: &mut Context) {
        let role = Role::Prospective(self.voter_poll(cx));
        self.change_to(role, self.election, cx);
        self.count_votes(cx);
    }

    fn become_candidate(&mut self, cx: &mut Context) {
        let role = Role::Candidate(self.voter_poll(cx));
        let epoch = next_epoch(self.election.epoch);
        self.change_to(role, ElectionState { epoch, leader: None, voted: Some(self.config.local) }, cx);
        self.count_votes(cx);
    }

    /// Ends the election if it is decided. Has to be called after each vote, and when this replica's own vote is on
    /// disk.
    pub(crate) fn count_votes(&mut self, cx: &mut Context) {
        let majority = cx.log.voters().majority();
        match &mut self.role {
            Role::Prospective(poll) if poll.is_won(majority) => self.become_candidate(cx),
            Role::Prospective(poll) if poll.is_lost(majority) => self.give_up_pre_votes(cx),
            Role::Candidate(poll) if poll.is_won(majority) && cx.out.election_is_stored() => {
                let granting = poll.granting();
                self.become_leader(granting, cx);
            }
            Role::Candidate(poll) if poll.is_lost(majority) && !poll.is_backing_off() => {
                poll.back_off_until(cx.now.monotonic + self.timer.backoff_after_loss());
            }
            _ => (),
        }
    }

    /// Follows the leader of the epoch again, or waits for one.
    fn give_up_pre_votes(&mut self, cx: &mut Context) {
        let leader = self.election.leader.filter(|leader| *leader != self.config.local.id);
        let endpoints = leader.and_then(|leader| self.peers.leader_endpoints(leader, cx.log.voters()));
        let (Some(leader), Some(endpoints)) = (leader, endpoints) else {
            return self.become_unattached(self.election, cx);
        };
        let follower = Follower::new(leader, endpoints, &self.config.timing, cx.now);
        self.change_to(Role::Follower(follower), self.election, cx);
    }

    fn become_unattached(&mut self, election: ElectionState, cx: &mut Context) {
        let role = Role::Unattached(Unattached::new(self.next_election(cx.now), cx.now));
        self.change_to(role, election, cx);
    }

    /// `granting` are the nodes that have voted for this replica.
    fn become_leader(&mut self, granting: Vec<NodeId>, cx: &mut Context) {
        let leader = Leader::new(self.config.local, &self.config.timing, cx.log, cx.now);
        let records = leader.first_records(granting, &self.config.endpoints, cx.log);
        let election = ElectionState { leader: Some(self.config.local.id), voted: None, ..self.election };
        self.timer.on_leader_elected();
        self.change_to(Role::Leader(Box::new(leader)), election, cx);
        cx.log.start_epoch(election.epoch, cx.out);
        cx.log.append_controls(records, cx.now);
    }

    /// Ends the leadership within the epoch. The voters are told in the following polls.
    fn resign(&mut self, cx: &mut Context) {
        let Role::Leader(leader) = &self.role else { return };
        let role = self.resigned(leader.successors(cx.log.voters()), cx.now);
        self.change_to(role, self.election, cx);
    }
}

/// Actions that are due at a certain time.
impl Participant {
    fn poll_role(&mut self, cx: &mut Context) {
        let (now, is_voter) = (cx.now, self.is_voter(cx.log));
        match &mut self.role {
            Role::Unattached(unattached) if is_voter && unattached.is_election_due(now) => self.ask_for_pre_votes(cx),
            Role::Unattached(unattached) if unattached.may_ask(now) => self.find_leader(cx),
            Role::Follower(follower) if is_voter && follower.is_leader_late(now) => self.ask_for_pre_votes(cx),
            Role::Follower(follower) if follower.may_fetch(cx.log, now) => self.fetch(cx),
            Role::Prospective(poll) if poll.has_expired(now) => self.give_up_pre_votes(cx),
            Role::Candidate(poll) if poll.has_expired(now) => self.ask_for_pre_votes(cx),
            Role::Leader(leader) => match self.is_stopping {
                // The records that were accepted are synced first, so that the successors can get them.
                true if cx.log.is_writing() => (),
                false if !leader.is_cut_off(cx.log.voters(), now) => self.ask_voters(cx),
                _ => self.resign(cx),
            },
            // A former leader of this epoch cannot vote in it. So it goes on to the next epoch.
            Role::Resigned { poll, .. } if poll.has_expired(now) && !self.is_stopping => {
                let epoch = next_epoch(self.election.epoch);
                self.become_unattached(ElectionState { epoch, leader: None, voted: None }, cx);
            }
            _ => self.ask_voters(cx),
        }
    }

    /// Sends the request of the current role to the voters that have not answered it.
    fn ask_voters(&mut self, cx: &mut Context) {
        for voter in self.role.voters_to_ask(cx.log.voters(), cx.now) {
            let request = self.role.request_to(voter, &self.config, self.election.epoch, cx.log.end());
            let known = cx.log.voters().get(voter.id);
            match known.and_then(|known| self.peers.destination(voter.id, &known.endpoints)) {
                Some(to) => self.peers.send(to, request, RequestPurpose::AskVoter(voter), cx),
                None => self.role.on_answer(voter, None, cx.now.monotonic + self.config.timing.retry_backoff),
            }
        }
    }

    /// Asks the next server whether it knows the leader.
    fn find_leader(&mut self, cx: &mut Context) {
        let request = QuorumRequest::Fetch(FetchRequest {
            wait_ms: 0,
            ..fetch_request(self.config.local, self.election.epoch, cx.log)
        });
        let Role::Unattached(unattached) = &mut self.role else { return };
        if let Some(to) = self.peers.server(unattached.servers_asked(), cx.log.voters()) {
            self.peers.send(to, request, RequestPurpose::FindLeader, cx);
            unattached.on_asked();
        }
    }

    /// Fetches the next part of the log, or of a snapshot.
    fn fetch(&mut self, cx: &mut Context) {
        let Role::Follower(follower) = &mut self.role else { return };
        let (leader, endpoints) = follower.leader();
        let Some(mut to) = self.peers.destination(leader, endpoints) else { return };
        let (request, purpose) = follower.next_request(self.config.local, self.election.epoch, cx.log);
        if purpose == RequestPurpose::Fetch && follower.is_leader_late(cx.now) {
            // Only an observer gets here: a voter starts an election. Another server may know a new leader.
            to = self.peers.server(self.timer.random_turn(), cx.log.voters()).unwrap_or(to);
        }
        self.peers.send(to, request, purpose, cx);
        follower.on_fetch_sent();
    }
}

/// Messages of other replicas.
impl Participant {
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
            _ => false,
        }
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

    fn answer(&mut self, answers: impl IntoIterator<Item = Answer>, cx: &mut Context) {
        let ElectionState { epoch, leader, .. } = self.election;
        for Answer { id, refusal, body } in answers {
            let endpoints = leader.and_then(|leader| self.peers.leader_endpoints(leader, cx.log.voters()));
            let leader_endpoints = endpoints.unwrap_or_default();
            cx.out.reply(id, Reply { refusal, epoch, leader, leader_endpoints, body });
        }
    }

    fn on_voter_answer(&mut self, voter: ReplicaKey, answer: Option<bool>, cx: &mut Context) {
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
