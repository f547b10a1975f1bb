//! Reads the link and the store of every node, so a seed fails in the turn that breaks a rule. A client would notice
//! most of these violations only after further faults.

use super::copies::Copies;
use super::early_steps::EarlySteps;
use super::metadata::{CommittedMetadata, describe_state};
use super::refills::{NamedDirectory, Refills};
use super::replicas::{LogMarks, Replicas};
use crate::node::{LogRole, Node, NodeLog};
use crate::processes::LinkWatcher;
use base::{
    GROUP_TOPIC, LeaderEpoch, NodeId, Offset, PartitionEpoch, PartitionId, SHARE_TOPIC, SortedMap, SortedSet,
    TRANSACTION_TOPIC, TopicId, Uuid,
};
use counters::Counter;
use image::MetadataImage;
use link::{
    InternalSliceMessage, IsrAnswer, IsrOutcome, IsrProposal, PartitionAssignment, RepairOrder, RepairStep,
    ReplicaReport, ToControlPlane, ToDataplane, ViewChange, ViewPartition,
};
use node::ControlPlaneStatus;
use workloads::{Checked, Situations, Violation};

/// The events at which the simulation aims its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Elected,
    Appended,
    Truncated,
    IsrProposed,
    CoordinatorCommitted,
    DataPlaneConnected,
    DefectReported,
    RepairOrdered,
    DropOrdered,
}

impl Moment {
    /// These occur without damage.
    pub const USUAL: [Moment; 6] = [
        Moment::Elected,
        Moment::Appended,
        Moment::Truncated,
        Moment::IsrProposed,
        Moment::CoordinatorCommitted,
        Moment::DataPlaneConnected,
    ];
}

type SeenLog = (PartitionId, LogRole, LogMarks);

/// The logs of a node before and after one of its turns.
struct Turn<'a> {
    node: NodeId,
    data_plane: &'a Node,
    image: Option<&'a MetadataImage>,
    before: Vec<SeenLog>,
    after: Vec<SeenLog>,
}

impl Turn<'_> {
    fn served_copies(&self, partition: PartitionId) -> usize {
        self.after.iter().filter(|(id, role, _)| *id == partition && *role == LogRole::Current).count()
    }
}

#[derive(Debug, Default)]
struct WatchedNode {
    run: Uuid,
    /// The logs in the order of the stores. Most turns change none, and this finds that out quickly.
    logs: Vec<SeenLog>,
    /// The logs that are in no store, but on their way to another core, or perhaps on an absent drive.
    unseen: SortedSet<PartitionId>,
    open_proposals: SortedMap<PartitionId, IsrProposal>,
    /// The coordinators' reads without an answer, by their ids.
    reads: SortedMap<u64, (PartitionId, LeaderEpoch)>,
    metadata_log_end: i64,
    early_steps: EarlySteps,
}

#[derive(Debug, Default)]
pub struct Observer {
    metadata: CommittedMetadata,
    partitions: SortedMap<PartitionId, Replicas>,
    copies: Copies,
    nodes: SortedMap<NodeId, WatchedNode>,
    /// Nodes that have lost data, until they have told the controller.
    lossy: SortedSet<NodeId>,
    refills: Refills,
    /// What was committed when each coordinator was elected.
    inherited: SortedMap<(PartitionId, LeaderEpoch), Offset>,
    /// Proposals that got an error, or whose link ended.
    unconfirmed: Vec<IsrProposal>,
    /// By quorum epoch.
    controllers: SortedMap<i32, NodeId>,
    /// The highest high watermark of the metadata log, by quorum epoch.
    metadata_commits: SortedMap<i32, i64>,
    /// They see the links of their nodes, too.
    watchers: SortedMap<NodeId, Vec<Box<dyn LinkWatcher>>>,
    has_coordinator_changed: bool,
    wanted: Option<Moment>,
    sighting: Option<NodeId>,
    situations: Situations,
}

impl Observer {
    pub fn metadata(&self) -> &CommittedMetadata {
        &self.metadata
    }

    /// Adds a topic to those that are compacted in every seed.
    pub fn expect_compaction(&mut self, topic: &'static str) {
        self.metadata.expect_compaction(topic);
    }

    pub fn copies(&self) -> &Copies {
        &self.copies
    }

    pub fn copies_mut(&mut self) -> &mut Copies {
        &mut self.copies
    }

    pub fn situations(&mut self) -> &mut Situations {
        &mut self.situations
    }

    pub fn take_situations(&mut self) -> Situations {
        for proposal in self.unconfirmed.drain(..) {
            let next = self.metadata.state_at(proposal.partition, PartitionEpoch(proposal.partition_epoch.0 + 1));
            let has_succeeded = next.is_some_and(|next| {
                next.leader_epoch == proposal.leader_epoch
                    && next.isr.len() == proposal.members.len()
                    && proposal.members.iter().all(|member| next.isr.contains(&member.node))
            });
            self.situations.count_if(has_succeeded, "AlterPartition requests with an unknown outcome");
        }
        self.situations.add(self.copies.situations());
        std::mem::take(&mut self.situations)
    }

    pub fn watch_for(&mut self, moment: Moment) {
        self.wanted = Some(moment);
        self.sighting = None;
    }

    /// The first node that has had the moment of `watch_for`.
    pub fn sighting(&self) -> Option<NodeId> {
        self.sighting
    }

    fn note(&mut self, moment: Moment, node: NodeId) {
        if self.wanted.take_if(|wanted| *wanted == moment).is_some() {
            self.sighting = Some(node);
        }
    }

    /// The active controller of each epoch.
    pub fn past_controllers(&self) -> impl Iterator<Item = NodeId> {
        self.controllers.values().copied()
    }

    pub fn active_controller(&self) -> Option<NodeId> {
        self.controllers.values().next_back().copied()
    }

    /// Returns whether a transaction coordinator was elected since the last call.
    pub fn take_coordinator_change(&mut self) -> bool {
        std::mem::take(&mut self.has_coordinator_changed)
    }

    pub fn is_fully_replicated(&self) -> bool {
        self.lossy.is_empty() && self.metadata.newest_states().all(|(id, _)| self.metadata.is_fully_replicated(id))
    }

    /// Returns whether every replica has all records of its partition, and knows that they are committed.
    pub fn is_settled(&self) -> bool {
        self.unsettled().next().is_none()
    }

    pub fn describe_unsettled(&self) -> String {
        self.unsettled().map(|id| self.describe(id)).collect()
    }

    pub fn marks_of(&self, id: PartitionId, node: NodeId) -> Option<LogMarks> {
        self.partitions.get(&id)?.marks_of(node)
    }

    pub fn has_open_proposal(&self, id: PartitionId, leader: NodeId) -> bool {
        self.nodes.get(&leader).is_some_and(|node| node.open_proposals.contains_key(&id))
    }

    /// As `is_settled`, for one partition.
    pub fn is_level(&self, id: PartitionId) -> bool {
        let state = self.metadata.newest_state(id).filter(|_| self.metadata.is_fully_replicated(id));
        state.zip(self.partitions.get(&id)).is_some_and(|(state, replicas)| replicas.are_level(&state.replicas))
    }

    fn unsettled(&self) -> impl Iterator<Item = PartitionId> {
        self.metadata.newest_states().map(|(id, _)| id).filter(|id| !self.is_level(*id))
    }

    fn describe(&self, id: PartitionId) -> String {
        let state = self.metadata.newest_state(id).map(describe_state);
        let replicas = self.partitions.get(&id).map(Replicas::to_string).unwrap_or_default();
        format!("  {} ({id}): {}\n{replicas}", self.metadata.name(id), state.unwrap_or_default())
    }

    pub fn violation(&self, id: PartitionId, what: &str) -> Violation {
        Violation(format!("{what}\n{}", self.describe(id)))
    }
}

/// The stores and the quorum.
impl Observer {
    pub fn on_data_lost(&mut self, node: NodeId) {
        self.lossy.insert(node);
    }

    pub fn on_status(&mut self, node: NodeId, status: Option<ControlPlaneStatus>) -> Checked<()> {
        let Some(status) = status else { return Ok(()) };
        if status.ready && self.lossy.remove(&node) {
            self.partitions.keys().try_for_each(|id| self.check_electable(*id))?;
        }
        let end_before = std::mem::replace(&mut self.nodes.entry(node).or_default().metadata_log_end, status.log_end);
        self.situations.count_if(status.log_start > end_before, "metadata snapshots fetched");
        self.check_metadata_log(node, &status)?;
        self.nodes.entry(node).or_default().early_steps.count(&status.health, &mut self.situations);
        let Some(leader) = status.quorum_leader.map(NodeId) else { return Ok(()) };
        match self.controllers.insert(status.quorum_epoch, leader) {
            None => self.situations.count("elections of an active controller"),
            Some(known) if known == leader => {}
            Some(_) => return Err(Violation(format!("epoch {} of the quorum has two leaders", status.quorum_epoch))),
        }
        Ok(())
    }

    /// The active controller has all metadata that was committed in its own epoch or before.
    fn check_metadata_log(&mut self, node: NodeId, status: &ControlPlaneStatus) -> Checked<()> {
        let committed = self.metadata_commits.entry(status.quorum_epoch).or_default();
        *committed = status.high_watermark.max(*committed);
        let mut commits = self.metadata_commits.range(..=status.quorum_epoch);
        if status.active_controller && commits.any(|(_, committed)| *committed > status.log_end) {
            return Err(Violation(format!("node {node} is the active controller, but lacks committed metadata")));
        }
        Ok(())
    }

    /// A leader epoch gives a follower one reason to truncate. A crash may undo the truncation.
    pub fn check_truncations(&self, node: NodeId, data_plane: &Node) -> Checked<()> {
        let truncations =
            data_plane.total(Counter::FollowerTruncations) + data_plane.total(Counter::FollowerEmptyEpochs);
        if truncations > 2 * self.metadata.leader_epochs() {
            return Err(Violation(format!("node {} truncates again and again\n{}", node.0, self.describe_unsettled())));
        }
        Ok(())
    }

    /// Looks at the logs of a node after its turn. `image` is that of its own control plane.
    pub fn inspect(&mut self, node: NodeId, data_plane: &Node, image: Option<&MetadataImage>) -> Checked<()> {
        if !data_plane.is_running() {
            return Ok(());
        }
        let watched = self.nodes.entry(node).or_default();
        let present = || data_plane.logs().map(|it| (it.log.id(), it.role, LogMarks::of(it.log)));
        if (watched.unseen.is_empty() || data_plane.lacks_a_drive()) && present().eq(watched.logs.iter().copied()) {
            return Ok(());
        }
        let (before, unseen) = (std::mem::take(&mut watched.logs), std::mem::take(&mut watched.unseen));
        let turn = Turn { node, data_plane, image, before, after: Vec::from_iter(present()) };
        for (index, (log, entry)) in data_plane.logs().zip(&turn.after).enumerate() {
            if turn.before.get(index) != Some(entry) {
                self.on_changed_log(&turn, &log, entry)?;
            }
        }
        let unseen = self.on_missing_logs(&turn, unseen)?;
        let watched = self.nodes.entry(node).or_default();
        (watched.logs, watched.unseen) = (turn.after, unseen);
        Ok(())
    }

    /// A node with several drives may have several logs of a partition. Only one of them counts as the replica.
    fn on_changed_log(&mut self, turn: &Turn<'_>, log: &NodeLog<'_>, entry: &SeenLog) -> Checked<()> {
        let Turn { node, data_plane, .. } = *turn;
        if data_plane.drives.len() == 1 {
            return self.on_log(node, log.log);
        }
        let id = log.log.id();
        let named = turn.image.and_then(|image| NamedDirectory::of(image, id, node));
        if let Some(named) = named.filter(|_| log.role != LogRole::Spare) {
            self.refills.on_replica(node, data_plane, log, named);
        }
        let is_replica = match log.role {
            LogRole::Current if turn.served_copies(id) > 1 => {
                return Err(self.violation(id, "the node serves two copies"));
            }
            LogRole::Current => true,
            LogRole::Offline => turn.served_copies(id) == 0 && !turn.before.contains(entry),
            LogRole::Spare => self.refills.on_spare(node, id, data_plane.drives[log.drive].id, named),
        };
        if is_replica { self.on_log(node, log.log) } else { Ok(()) }
    }

    /// Forgets the deleted logs. Returns the partitions whose log may be between two cores, or on an absent drive.
    fn on_missing_logs(
        &mut self,
        turn: &Turn<'_>,
        mut unseen: SortedSet<PartitionId>,
    ) -> Checked<SortedSet<PartitionId>> {
        let Turn { node, data_plane, ref before, ref after, .. } = *turn;
        unseen.extend(before.iter().enumerate().filter(|(at, it)| after.get(*at) != Some(it)).map(|(_, it)| it.0));
        unseen.retain(|id| after.iter().all(|it| it.0 != *id));
        let in_transit = data_plane.partition_in_transit();
        if let Some(id) = in_transit.filter(|id| turn.served_copies(*id) == 0) {
            self.partitions.entry(id).or_default().on_left_core(node);
        }
        let may_exist = |id: &PartitionId| in_transit == Some(*id) || data_plane.lacks_a_drive();
        for id in Vec::from_iter(unseen.extract_if(.., |id| !may_exist(id))) {
            self.partitions.entry(id).or_default().remove(node);
            self.check_electable(id)?;
        }
        Ok(unseen)
    }

    fn on_log(&mut self, node: NodeId, log: &nvme_log::Partition) -> Checked<()> {
        let id = log.id();
        tracing::debug!("LOG {}: {}", self.metadata.name(id), LogMarks::of(log));
        match self.marks_of(id, node) {
            Some(before) if log.end() > before.end => self.note(Moment::Appended, node),
            Some(before) if log.end() < before.high_watermark && self.lossy.contains(&node) => {
                self.situations.count("replicas that lost committed records in a power cut");
            }
            Some(before) if log.end() < before.end => self.note(Moment::Truncated, node),
            _ => {}
        }
        let replicas = self.partitions.entry(id).or_default();
        replicas.update(node, log, self.metadata.is_compacted(id));
        // A suspect log that has lost its beginning starts at its end, whether that was committed or not.
        if log.suspect_from().is_none() && !self.metadata.allows_unclean_elections(id) && !replicas.commit(node) {
            return Err(self.violation(id, "the logs differ below the high watermark"));
        }
        if let Some(offset) = self.copies.on_log(node, log) {
            return Err(self.violation(id, &format!("the log lacks offset {offset}, which no finished copy has")));
        }
        self.check_electable(id)
    }

    /// Every replica that can become the leader has every committed record. A suspect or refilling one may stay in the
    /// metadata, but `on_assignment` does not let it lead.
    fn check_electable(&self, id: PartitionId) -> Checked<()> {
        let Some(replicas) = self.partitions.get(&id) else { return Ok(()) };
        let is_lacking = |node: &&NodeId| !replicas.is_complete(**node) && !self.may_lack_records(id, **node);
        match self.metadata.electable(id).iter().find(is_lacking) {
            Some(node) => {
                Err(self.violation(id, &format!("node {} can be elected, but lacks committed records", node.0)))
            }
            None => Ok(()),
        }
    }

    pub fn may_lack_records(&self, id: PartitionId, node: NodeId) -> bool {
        self.lossy.contains(&node)
            || self.refills.contains(id, node)
            || self.marks_of(id, node).is_some_and(|it| it.is_suspect)
    }
}

/// The links.
impl Observer {
    pub fn add_watcher(&mut self, node: NodeId, watcher: Box<dyn LinkWatcher>) {
        self.watchers.entry(node).or_default().push(watcher);
    }

    fn watchers_of(&mut self, node: NodeId) -> impl Iterator<Item = &mut Box<dyn LinkWatcher>> {
        self.watchers.get_mut(&node).into_iter().flatten()
    }

    pub fn link_of(&mut self, node: NodeId) -> WatchedLink<'_> {
        WatchedLink { observer: self, node }
    }

    fn on_view_change(&mut self, node: NodeId, change: &ViewChange) -> Checked<()> {
        match change {
            ViewChange::Topic(topic) => {
                self.metadata.on_topic(topic.id, &topic.name);
                self.on_states(node, topic.id, &topic.partitions)
            }
            ViewChange::Partitions { topic, partitions } => self.on_states(node, *topic, partitions),
            _ => Ok(()),
        }
    }

    fn on_states(&mut self, node: NodeId, topic: TopicId, states: &[ViewPartition]) -> Checked<()> {
        states.iter().try_for_each(|state| {
            let id = PartitionId { topic, index: state.index };
            // A node that was down while its replica was moved gets neither an assignment nor a removal.
            if !state.replicas.contains(&node) {
                self.metadata.on_resigned(node, id);
            }
            self.metadata.on_state(id, state, &mut self.situations)?;
            self.check_electable(id)
        })
    }

    fn on_assignment(&mut self, node: NodeId, assignment: &PartitionAssignment) -> Checked<()> {
        let id = assignment.partition;
        let takes_over = self.metadata.on_assignment(node, self.nodes.entry(node).or_default().run, assignment)?;
        if !takes_over {
            return Ok(());
        }
        self.note(Moment::Elected, node);
        self.has_coordinator_changed |= assignment.topic_name == TRANSACTION_TOPIC;
        let Some(replicas) = self.partitions.get(&id) else { return Ok(()) };
        if self.metadata.deposed_leaders(id).contains(&node) {
            return Ok(());
        }
        if !replicas.is_complete(node) {
            return Err(self.violation(id, "the new leader lacks committed records"));
        }
        if [GROUP_TOPIC, TRANSACTION_TOPIC, SHARE_TOPIC].contains(&assignment.topic_name.as_str()) {
            self.inherited.insert((id, assignment.leader_epoch), replicas.committed_end());
            let lags = replicas.marks_of(node).is_some_and(|marks| marks.high_watermark < replicas.committed_end());
            self.situations.count_if(lags, "coordinators that moved while the high watermark lagged");
        }
        Ok(())
    }

    fn on_isr_answer(&mut self, node: NodeId, answer: &IsrAnswer) -> Checked<()> {
        tracing::debug!("ISR answer for {}: {:?}", self.metadata.name(answer.partition), answer.outcome);
        let proposal = self.nodes.entry(node).or_default().open_proposals.remove(&answer.partition);
        match &answer.outcome {
            IsrOutcome::Committed { partition_epoch, isr } => {
                self.metadata.on_isr(answer.partition, *partition_epoch, isr)
            }
            IsrOutcome::Refused { .. } => self.unconfirmed.extend(proposal),
        }
        self.check_electable(answer.partition)
    }

    fn on_isr_proposal(&mut self, node: NodeId, proposal: &IsrProposal) {
        tracing::debug!("ISR proposal for {}: {proposal:?}", self.metadata.name(proposal.partition));
        self.note(Moment::IsrProposed, node);
        self.nodes.entry(node).or_default().open_proposals.insert(proposal.partition, proposal.clone());
    }

    fn on_report(&mut self, node: NodeId, report: &ReplicaReport) {
        tracing::debug!("REPAIR {}: {report:?}", self.metadata.name(report.partition));
        if report.defect.is_some() {
            self.note(Moment::DefectReported, node);
        }
    }

    fn on_order(&mut self, node: NodeId, order: &RepairOrder) {
        tracing::debug!("REPAIR {}: {:?}", self.metadata.name(order.partition), order.step);
        match order.step {
            RepairStep::Serve => {}
            RepairStep::Repair | RepairStep::FillToEnd => self.note(Moment::RepairOrdered, node),
            RepairStep::Drop { .. } => self.note(Moment::DropOrdered, node),
        }
    }

    /// A coordinator loads everything that its predecessors have committed.
    fn on_slice(&mut self, node: NodeId, read: u64, slice: &InternalSliceMessage) -> Checked<()> {
        let Some((id, epoch)) = self.nodes.entry(node).or_default().reads.remove(&read) else { return Ok(()) };
        let is_last = slice.next >= slice.high_watermark;
        if is_last && self.inherited.get(&(id, epoch)).is_some_and(|committed| slice.next < *committed) {
            return Err(self.violation(id, &format!("a coordinator ends its load early, at offset {}", slice.next.0)));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub struct WatchedLink<'a> {
    observer: &'a mut Observer,
    node: NodeId,
}

impl LinkWatcher for WatchedLink<'_> {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        self.observer.watchers_of(self.node).try_for_each(|watcher| watcher.on_received(message))?;
        match message {
            ToControlPlane::Hello(hello) => {
                // A control plane that was killed has not reported the end of its link.
                self.on_link_ended();
                self.observer.nodes.entry(self.node).or_default().run = hello.run_id;
                self.observer.note(Moment::DataPlaneConnected, self.node);
            }
            ToControlPlane::ProposeIsr(proposals) => {
                proposals.iter().for_each(|proposal| self.observer.on_isr_proposal(self.node, proposal));
            }
            ToControlPlane::ReplicaReports { reports, .. } => {
                reports.iter().for_each(|report| self.observer.on_report(self.node, report));
            }
            ToControlPlane::InternalAppended { result: Ok(_), .. } => {
                self.observer.note(Moment::CoordinatorCommitted, self.node);
            }
            ToControlPlane::MoveEnded(report) => {
                let ending =
                    report.failure.as_ref().map(|reason| format!("moves between drives that failed: {reason}"));
                self.observer.situations.count(ending.as_deref().unwrap_or("replicas moved to another drive"));
            }
            ToControlPlane::InternalRead { id, result: Ok(slice) } => self.observer.on_slice(self.node, *id, slice)?,
            _ => {}
        }
        Ok(())
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        let WatchedLink { observer, node } = self;
        observer.watchers_of(*node).try_for_each(|watcher| watcher.on_sent(message))?;
        match message {
            ToDataplane::View(part) => {
                part.changes.iter().try_for_each(|change| observer.on_view_change(*node, change))
            }
            ToDataplane::Assignments(part) => {
                part.removals.iter().for_each(|removal| observer.metadata.on_resigned(*node, removal.partition));
                part.assignments.iter().try_for_each(|assignment| observer.on_assignment(*node, assignment))
            }
            ToDataplane::IsrAnswers(answers) => {
                answers.iter().try_for_each(|answer| observer.on_isr_answer(*node, answer))
            }
            ToDataplane::RepairOrders(orders) => {
                orders.iter().for_each(|order| observer.on_order(*node, order));
                Ok(())
            }
            ToDataplane::InternalRead(read) => {
                observer.nodes.entry(*node).or_default().reads.insert(read.id, (read.partition, read.expected_epoch));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn on_link_ended(&mut self) {
        for watcher in self.observer.watchers_of(self.node) {
            watcher.on_link_ended();
        }
        let watched = self.observer.nodes.entry(self.node).or_default();
        watched.reads.clear();
        self.observer.unconfirmed.extend(std::mem::take(&mut watched.open_proposals).into_values());
    }
}
