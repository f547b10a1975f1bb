//! A leader of one partition. The tests play its two followers and the controller.

mod acks_one;
mod adoption;
mod isr;
mod pace;
mod redirects;
mod waiting;
mod watermark;

use crate::common::*;
use base::*;
use handoff::*;
use pollux_partition::ReplicaAssignment;
use std::time::Duration;

const P: PartitionId = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
/// The broker epoch of all brokers.
const REGISTERED: BrokerEpoch = BrokerEpoch(7);

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// This node leads three replicas, of which two have to be in sync.
fn state(leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> ReplicaAssignment {
    ReplicaAssignment {
        partition_epoch: PartitionEpoch(partition_epoch),
        replicas: nodes(&[1, 2, 3]),
        isr: nodes(isr),
        ..assignment(P, leader_epoch, &[("min.insync.replicas", "2")])
    }
}

fn standing(node: i32) -> BrokerStanding {
    BrokerStanding { node: NodeId(node), epoch: REGISTERED, is_fenced: false, is_stopping: false }
}

fn leader(isr: &[i32]) -> Node {
    lead_with(Node::new(64, 1), isr)
}

fn lead_with(mut node: Node, isr: &[i32]) -> Node {
    node.tell(ClusterNews::LinkUp(1));
    node.set_third(standing(3));
    node.assign(state(0, 0, isr));
    node
}

fn members(proposal: &ProposedIsr) -> Vec<i32> {
    proposal.members.iter().map(|(node, _)| node.0).collect()
}

impl Node {
    fn tell(&mut self, news: ClusterNews) {
        self.partitions.on_cluster_news(self.now, &mut self.store, news);
        self.turn();
    }

    fn set_third(&mut self, third: BrokerStanding) {
        let brokers = [standing(1), standing(2), third, standing(4)];
        self.tell(ClusterNews::Brokers(brokers.into_iter().zip(self.fetch_times.clone()).collect()));
    }

    fn assign(&mut self, assignment: ReplicaAssignment) {
        self.apply(assignment).expect("it is applied");
    }

    fn append(&mut self, records: usize) {
        self.produce(Acks::Leader, P, batch(records, 10)).expect("it is appended");
    }

    fn begin_deletion(&mut self, before: i64) {
        let entries = vec![DeleteRecordsEntry { index: EntryIndex(0), partition: P, before: Some(Offset(before)) }];
        let deadline = self.now.monotonic + Duration::from_secs(5);
        let request_id = self.request_id();
        self.send(Command::DeleteRecords(DeleteRecords { request_id, deadline, entries }));
        self.turns(20);
    }

    fn seconds(&mut self, count: usize) {
        (0..count).for_each(|_| self.pass(Duration::from_secs(1)));
    }

    fn committed(&mut self) -> i64 {
        self.fetch(P, 0, 1).expect("it leads").high_watermark.0
    }

    /// A request in the follower's session, whose slot is the follower's id.
    fn follower_command(&mut self, follower: i32, entry: FetchEntry) -> Fetch {
        let session = FollowerSessionId { core: CORE, slot: follower as u64 };
        let round = Some(FollowerRound { began: self.now.monotonic, session });
        let facts = FollowerFetch { broker_epoch: Some(REGISTERED), max_wait: Duration::ZERO, round };
        let reader = ReaderKind::Follower(NodeId(follower));
        Fetch { reader, follower: Some(FollowerCommand::boxed(facts)), ..self.fetch_command(vec![entry], false) }
    }

    fn run_fetch(&mut self, command: Fetch) -> Result<FetchedRecords, FetchError> {
        let request_id = command.request_id;
        self.send(Command::Fetch(command));
        self.fetched(request_id).remove(0).result
    }

    fn copy_with(&mut self, follower: i32, entry: FetchEntry) -> Result<FetchedRecords, FetchError> {
        let command = self.follower_command(follower, entry);
        self.run_fetch(command)
    }

    fn copy(&mut self, follower: i32, offset: i64) -> FetchedRecords {
        self.copy_with(follower, entry(P, offset, 1 << 20)).expect("it is served")
    }

    fn alive(&mut self, follower: i32) {
        self.send(Command::FollowerAlive { node: NodeId(follower), max_wait: Duration::ZERO });
    }

    /// Takes the news for a session.
    fn news_for(&mut self, slot: u64) -> Vec<FollowerNews> {
        self.changes_for(slot).into_iter().map(|change| change.news).collect()
    }

    fn changes_for(&mut self, slot: u64) -> Vec<WatchedChange> {
        let mut all = Vec::new();
        for outcome in &mut self.outcomes {
            if let Outcome::FollowerNews { session, entries } = outcome
                && session.slot == slot
            {
                all.append(entries);
            }
        }
        all
    }

    fn has_answered(&self) -> bool {
        self.outcomes.iter().any(|outcome| !matches!(outcome, Outcome::FollowerNews { .. }))
    }

    /// Takes the proposal that was sent since the last call.
    fn proposal(&mut self) -> Option<ProposedIsr> {
        let mut all = Vec::new();
        for notice in &mut self.notices {
            if let PartitionNotice::ProposeIsr { proposals, .. } = notice {
                all.append(proposals);
            }
        }
        assert!(all.len() <= 1, "one proposal at a time: {all:?}");
        all.pop()
    }

    fn decide(&mut self, proposal: &ProposedIsr, verdict: IsrVerdict) {
        let ProposedIsr { partition, leader_epoch, partition_epoch, .. } = *proposal;
        self.tell(ClusterNews::IsrDecisions(vec![IsrDecision { partition, leader_epoch, partition_epoch, verdict }]));
    }

    fn accept(&mut self, proposal: &ProposedIsr) {
        let partition_epoch = PartitionEpoch(proposal.partition_epoch.0 + 1);
        self.decide(proposal, IsrVerdict::Committed { partition_epoch, isr: nodes(&members(proposal)) });
    }
}
