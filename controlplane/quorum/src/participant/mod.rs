//! This replica as one of several: its role, its votes, and the messages between it and the others.
//!
//! A single voter elects itself without a message. The rest is for clusters: see controlplane/README.md rule 9.

mod messages;

use crate::config::{Config, FAREWELL_WAIT_MAX};
use crate::context::Context;
use crate::event::{DiskFailed, Leadership};
use crate::ids::{ReplicaKey, SnapshotId, Voter, VoterEndpoint, next_epoch};
use crate::message::{FetchRequest, QuorumDescription, QuorumRequest};
use crate::outbox::JobPurpose;
use crate::peers::{Peers, RequestPurpose};
use crate::replicated_log::ReplicatedLog;
use crate::roles::election::{ElectionTimer, VoterPoll};
use crate::roles::fetch_server::FetchServer;
use crate::roles::follower::{Follower, fetch_request};
use crate::roles::leader::Leader;
use crate::roles::role::{Role, StateName, Unattached, may_follow};
use crate::storage::disk::{DiskLane, FileName, StateFile, Step, Ticket, replace};
use crate::storage::state_files::ElectionState;
use crate::voters::changes::{VoterChange, VoterChangeError};
use base::{LeaderEpoch, Monotonic, NodeId, Now, Offset, Random};
use bytes::Bytes;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Participant {
    config: Config,
    /// Epoch, leader and vote. Every change is written to `quorum-state`.
    election: ElectionState,
    role: Role,
    timer: ElectionTimer,
    peers: Peers,
    fetches: FetchServer,
    suspicion: Option<Suspicion>,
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
            suspicion: None,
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
            leader.track_replicas(cx.log.voters(), cx.now);
            let answers = self.fetches.poll(leader, cx);
            self.answer(answers, cx);
        }
    }

    pub(crate) fn next_deadline(&self, log: &ReplicatedLog) -> Option<Monotonic> {
        let may_lead = self.may_lead(log);
        let role = match &self.role {
            Role::Unattached(unattached) => {
                let has_servers = !self.peers.servers(log.voters()).is_empty();
                unattached.next_deadline(has_servers, may_lead)
            }
            // It only waits for the end of its write.
            Role::Leader(_) if self.is_stopping && log.is_writing() => None,
            Role::Leader(leader) => leader.next_deadline(),
            Role::Follower(follower) => follower.next_deadline(log, may_lead),
            // A node that is stopping stays in this role.
            Role::Resigned { poll, .. } if self.is_stopping => poll.next_due(),
            Role::Prospective(poll) | Role::Candidate(poll) | Role::Resigned { poll, .. } => Some(poll.next_deadline()),
        };
        [role, self.peers.next_timeout(), self.fetches.next_deadline()].into_iter().flatten().min()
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

    pub(crate) fn check_voter_change(
        &self,
        change: &VoterChange,
        log: &ReplicatedLog,
        now: Now,
    ) -> Result<(), VoterChangeError> {
        match &self.role {
            Role::Leader(leader) if !self.is_stopping => leader.check_change(change, log, now),
            _ => Err(VoterChangeError::NotLeader),
        }
    }

    pub(crate) fn change_voters(
        &mut self,
        change: &VoterChange,
        log: &mut ReplicatedLog,
        now: Now,
    ) -> Result<Offset, VoterChangeError> {
        match &mut self.role {
            Role::Leader(leader) if !self.is_stopping => leader.change_voters(change, log, now),
            _ => Err(VoterChangeError::NotLeader),
        }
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

    pub(crate) fn local_voter(&self) -> Voter {
        self.config.local_voter()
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

    /// A removed voter still begins elections until it knows that its removal is committed. It may have the longest
    /// log, while the others lack the removal and need its vote. Its own vote does not count (Raft thesis, 4.2.2).
    fn may_lead(&self, log: &ReplicatedLog) -> bool {
        let is_controller = self.config.can_vote && !self.config.endpoints.is_empty();
        let earlier = || log.voter_history().before_uncommitted_change(log.high_watermark());
        self.is_voter(log) || (is_controller && earlier().is_some_and(|voters| voters.contains(&self.config.local)))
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
        let suspect = self.suspect(cx.now);
        let voters = cx.log.voters().iter().map(|voter| voter.key).filter(|key| Some(key.id) != suspect);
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
        if matches!(self.role, Role::Prospective(_)) {
            self.ask_other_servers(cx);
        }
    }

    /// All voters that this replica knows may have been replaced while it was away.
    fn ask_other_servers(&mut self, cx: &mut Context) {
        // The end of the log may not be durable yet, so the request names no replica.
        let request =
            FetchRequest { replica: None, wait_ms: 0, ..fetch_request(self.config.local, self.election.epoch, cx.log) };
        for to in self.peers.servers(cx.log.voters()).into_iter().filter(|to| to.node.is_none()) {
            self.peers.send(to, QuorumRequest::Fetch(request.clone()), RequestPurpose::FindLeader, cx);
        }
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
        let leader = Leader::new(self.config.local_voter(), &self.config.timing, cx.log, cx.now);
        let records = leader.first_records(granting, &self.config.endpoints, cx.log);
        let election = ElectionState { leader: Some(self.config.local.id), voted: None, ..self.election };
        self.timer.on_leader_elected();
        self.change_to(Role::Leader(Box::new(leader)), election, cx);
        cx.log.start_epoch(election.epoch, cx.out);
        cx.log.append_controls(records, cx.now);
    }

    /// Ends the leadership within the epoch. The voters are told in the following polls.
    pub(crate) fn resign(&mut self, cx: &mut Context) {
        let Role::Leader(leader) = &self.role else { return };
        let role = self.resigned(leader.successors(cx.log.voters()), cx.now);
        self.change_to(role, self.election, cx);
    }
}

/// Actions that are due at a certain time.
impl Participant {
    fn poll_role(&mut self, cx: &mut Context) {
        let now = cx.now;
        let may_lead = self.may_lead(cx.log);
        match &mut self.role {
            Role::Unattached(unattached) if may_lead && unattached.is_election_due(now) => self.ask_for_pre_votes(cx),
            Role::Unattached(unattached) if unattached.may_ask(now) => self.find_leader(cx),
            Role::Follower(follower) if may_lead && follower.is_leader_late(now) => self.ask_for_pre_votes(cx),
            Role::Follower(follower) if follower.may_fetch(cx.log, now) => self.fetch(cx),
            Role::Prospective(poll) if poll.has_expired(now) => self.give_up_pre_votes(cx),
            Role::Candidate(poll) if poll.has_expired(now) => self.ask_for_pre_votes(cx),
            Role::Leader(leader) => match self.is_stopping {
                // The records that were accepted are synced first, so that the successors can get them.
                true if cx.log.is_writing() => (),
                false if !leader.is_removed(cx.log) && !leader.is_cut_off(cx.log.voters(), now) => self.ask_voters(cx),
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
        let suspect = self.suspect(cx.now);
        let request = QuorumRequest::Fetch(FetchRequest {
            wait_ms: 0,
            ..fetch_request(self.config.local, self.election.epoch, cx.log)
        });
        let Role::Unattached(unattached) = &mut self.role else { return };
        if let Some(to) = self.peers.server(unattached.servers_asked(), cx.log.voters(), suspect) {
            self.peers.send(to, request, RequestPurpose::FindLeader, cx);
            unattached.on_asked();
        }
    }

    /// Fetches the next part of the log, or of a snapshot.
    fn fetch(&mut self, cx: &mut Context) {
        let suspect = self.suspect(cx.now);
        let Role::Follower(follower) = &mut self.role else { return };
        let (leader, endpoints) = follower.leader();
        let Some(mut to) = self.peers.destination(leader, endpoints) else { return };
        let (request, purpose) = follower.next_request(self.config.local, self.election.epoch, cx.log);
        if purpose == RequestPurpose::Fetch && follower.is_leader_late(cx.now) {
            // Only an observer gets here: a voter starts an election. Another server may know a new leader.
            to = self.peers.server(self.timer.random_turn(), cx.log.voters(), suspect).unwrap_or(to);
        }
        self.peers.send(to, request, purpose, cx);
        follower.on_fetch_sent();
    }
}

/// A suspicion ends after this time, unless the node repeats it.
const SUSPICION_TIME: Duration = Duration::from_millis(300);
/// The other voters begin their elections this far apart, in the order of their ids.
const ELECTION_TURN: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    leader: NodeId,
    until: Monotonic,
}

/// Replaces a leader before the fetch timeout, when the node has other signs that it is gone (controlplane/FAILOVER.md).
/// This only changes when a replica asks. The rules for votes stay the same, so a wrong suspicion is safe.
impl Participant {
    pub(crate) fn on_leader_suspected(&mut self, leader: NodeId, cx: &mut Context) {
        self.suspicion = Some(Suspicion { leader, until: cx.now.monotonic + SUSPICION_TIME });
        let may_lead = self.may_lead(cx.log);
        let Role::Follower(follower) = &mut self.role else { return };
        if follower.leader().0 != leader || follower.is_leader_late(cx.now) {
            return;
        }
        if may_lead {
            let earlier =
                cx.log.voters().iter().filter(|voter| voter.key.id != leader && voter.key.id < self.config.local.id);
            follower.on_leader_suspected(ELECTION_TURN * earlier.count() as u32, cx.now);
        } else {
            follower.on_leader_suspected(Duration::ZERO, cx.now);
            self.peers.forget_requests();
            follower.on_fetch_failed(cx.now);
        }
    }

    /// Nobody waits for an answer of this node. So a split vote ends at once, and not at the election timeout.
    fn suspect(&self, now: Now) -> Option<NodeId> {
        self.suspicion.filter(|suspicion| now.monotonic < suspicion.until).map(|suspicion| suspicion.leader)
    }
}
