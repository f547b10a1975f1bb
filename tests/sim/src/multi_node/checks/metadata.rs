//! The newest state of each partition that any control plane has told its data plane. No node knows more.
//!
//! It checks that all nodes are told the same, that each leader epoch has one leader, and that only one run of that
//! leader's data plane leads in it.

use crate::multi_node::scenario::REPLICAS;
use base::{
    GROUP_TOPIC, LeaderEpoch, NodeId, PartitionEpoch, PartitionId, PartitionIndex, SortedMap, TRANSACTION_TOPIC,
    TopicId, Uuid,
};
use link::{PartitionAssignment, ViewPartition};
use workloads::compaction::FLEETING;
use workloads::records::RecordTopic;
use workloads::tier::DOOMED;
use workloads::{COMPACTED_TOPIC, Checked, Situations, Violation};

/// A topic whose name begins so has one replica, which may lose its records. It may be deleted at any time.
pub const BALLAST: &str = "ballast";

#[derive(Debug, Default)]
struct PartitionHistory {
    states: SortedMap<PartitionEpoch, ViewPartition>,
    /// The newest ISR, with the eligible leader replicas if they are known. An answer to AlterPartition and an
    /// assignment may bring it before any view does.
    electable: Option<(PartitionEpoch, Vec<NodeId>)>,
    leaders: SortedMap<LeaderEpoch, Option<NodeId>>,
    runs: SortedMap<LeaderEpoch, Uuid>,
    /// The nodes whose last assignment makes them the leader.
    believers: SortedMap<NodeId, LeaderEpoch>,
}

#[derive(Debug, Default)]
pub struct CommittedMetadata {
    topics: SortedMap<TopicId, String>,
    further_compacted: Vec<&'static str>,
    partitions: SortedMap<PartitionId, PartitionHistory>,
}

impl CommittedMetadata {
    pub fn on_topic(&mut self, id: TopicId, name: &str) {
        self.topics.entry(id).or_insert_with(|| name.to_owned());
    }

    pub fn on_state(&mut self, id: PartitionId, state: &ViewPartition, situations: &mut Situations) -> Checked<()> {
        // Whether a replica is offline depends on its broker, and changes without a partition epoch.
        let state = ViewPartition { offline: Vec::new(), ..state.clone() };
        if let Some(known) = self.state_at(id, state.partition_epoch) {
            if *known != state {
                return Err(Violation(format!("{} has two states: {known:?} and {state:?}", self.name(id))));
            }
            return Ok(());
        }
        tracing::info!("STATE {}: {}", self.name(id), describe_state(&state));
        self.on_leader(id, state.leader_epoch, state.leader)?;
        if let Some(before) = self.state_at(id, PartitionEpoch(state.partition_epoch.0 - 1)) {
            let promised = if self.name(id).starts_with(BALLAST) { 1 } else { REPLICAS };
            if state.replicas.len() < before.replicas.len().min(promised) {
                return Err(Violation(format!("{} loses a replica: {}", self.name(id), describe_state(&state))));
            }
            count_changes(before, &state, situations);
        }
        let history = self.partitions.entry(id).or_default();
        if history.electable.as_ref().is_none_or(|(epoch, _)| *epoch <= state.partition_epoch) {
            history.electable =
                Some((state.partition_epoch, [&state.isr[..], &state.eligible_leader_replicas].concat()));
        }
        history.states.insert(state.partition_epoch, state);
        Ok(())
    }

    pub fn on_isr(&mut self, id: PartitionId, epoch: PartitionEpoch, isr: &[NodeId]) {
        let electable = &mut self.partitions.entry(id).or_default().electable;
        if electable.as_ref().is_none_or(|(known, _)| *known < epoch) {
            *electable = Some((epoch, isr.to_vec()));
        }
    }

    /// Returns whether the node takes over as the leader.
    pub fn on_assignment(&mut self, node: NodeId, run: Uuid, assignment: &PartitionAssignment) -> Checked<bool> {
        let PartitionAssignment { partition: id, leader_epoch, .. } = *assignment;
        self.on_topic(id.topic, &assignment.topic_name);
        self.on_isr(id, assignment.partition_epoch, &assignment.isr);
        if assignment.leader != Some(node) {
            self.on_resigned(node, id);
            return Ok(false);
        }
        self.on_leader(id, leader_epoch, assignment.leader)?;
        let history = self.partitions.entry(id).or_default();
        if *history.runs.entry(leader_epoch).or_insert(run) != run {
            let name = self.name(id);
            return Err(Violation(format!("two runs of the data plane lead {name} in epoch {}", leader_epoch.0)));
        }
        Ok(history.believers.insert(node, leader_epoch) != Some(leader_epoch))
    }

    pub fn on_resigned(&mut self, node: NodeId, id: PartitionId) {
        self.partitions.entry(id).or_default().believers.remove(&node);
    }

    fn on_leader(&mut self, id: PartitionId, epoch: LeaderEpoch, leader: Option<NodeId>) -> Checked<()> {
        let known = *self.partitions.entry(id).or_default().leaders.entry(epoch).or_insert(leader);
        if known != leader {
            let name = self.name(id);
            return Err(Violation(format!("epoch {} of {name} has the leaders {known:?} and {leader:?}", epoch.0)));
        }
        Ok(())
    }

    pub fn topic_name(&self, id: PartitionId) -> &str {
        self.topics.get(&id.topic).map_or("", String::as_str)
    }

    pub fn name(&self, id: PartitionId) -> String {
        format!("{}-{}", self.topic_name(id), id.index.0)
    }

    pub fn find(&self, topic: &str, index: PartitionIndex) -> Option<PartitionId> {
        self.topics.iter().find(|(_, name)| *name == topic).map(|(topic, _)| PartitionId { topic: *topic, index })
    }

    pub fn expect_compaction(&mut self, topic: &'static str) {
        self.further_compacted.push(topic);
    }

    pub fn is_compacted(&self, id: PartitionId) -> bool {
        let name = self.topic_name(id);
        [GROUP_TOPIC, TRANSACTION_TOPIC, COMPACTED_TOPIC, FLEETING, RecordTopic::Keyed.name()].contains(&name)
            || self.further_compacted.contains(&name)
    }

    pub fn allows_unclean_elections(&self, id: PartitionId) -> bool {
        self.topic_name(id) == RecordTopic::Unclean.name() || self.topic_name(id).starts_with(BALLAST)
    }

    fn is_lasting(&self, id: PartitionId) -> bool {
        self.topic_name(id) != DOOMED && !self.topic_name(id).starts_with(BALLAST)
    }

    pub fn state_at(&self, id: PartitionId, epoch: PartitionEpoch) -> Option<&ViewPartition> {
        self.partitions.get(&id)?.states.get(&epoch)
    }

    pub fn newest_state(&self, id: PartitionId) -> Option<&ViewPartition> {
        self.partitions.get(&id)?.states.values().next_back()
    }

    /// The number of leader epochs of all partitions.
    pub fn leader_epochs(&self) -> u64 {
        self.partitions.values().map(|history| history.leaders.len() as u64).sum()
    }

    pub fn newest_states(&self) -> impl Iterator<Item = (PartitionId, &ViewPartition)> {
        let lasting = self.partitions.iter().filter(|(id, _)| self.is_lasting(**id));
        lasting.filter_map(|(id, history)| Some((*id, history.states.last_key_value()?.1)))
    }

    /// The replicas that a clean election may choose.
    pub fn electable(&self, id: PartitionId) -> &[NodeId] {
        let history = self.partitions.get(&id).filter(|_| self.is_lasting(id));
        history.and_then(|history| history.electable.as_ref()).map_or(&[], |(_, nodes)| nodes)
    }

    /// The nodes that have not yet learned that their leader epoch is over.
    pub fn deposed_leaders(&self, id: PartitionId) -> Vec<NodeId> {
        let Some(history) = self.partitions.get(&id) else { return Vec::new() };
        let newest = history.leaders.keys().next_back();
        history.believers.iter().filter(|(_, epoch)| Some(*epoch) < newest).map(|(node, _)| *node).collect()
    }

    /// Returns whether a partition has a leader, all its replicas in sync, and no reassignment.
    pub fn is_fully_replicated(&self, id: PartitionId) -> bool {
        let Some(state) = self.newest_state(id) else { return false };
        // As in Kafka, an added partition gets as many replicas as partition 0 has, also during a reassignment.
        let at_creation = self.state_at(id, PartitionEpoch(0)).map_or(0, |first| first.replicas.len());
        let is_moving = state.replicas.len() > REPLICAS.max(at_creation);
        state.leader.is_some() && state.isr.len() == state.replicas.len() && !is_moving
    }
}

pub fn describe_state(state: &ViewPartition) -> String {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    format!(
        "leader {} in epoch {}, partition epoch {}, replicas {:?}, ISR {:?}, ELR {:?}",
        state.leader.map_or(-1, |leader| leader.0),
        state.leader_epoch.0,
        state.partition_epoch.0,
        ids(&state.replicas),
        ids(&state.isr),
        ids(&state.eligible_leader_replicas)
    )
}

fn count_changes(before: &ViewPartition, after: &ViewPartition, situations: &mut Situations) {
    if let Some(leader) = after.leader.filter(|_| after.leader != before.leader) {
        situations.count(if before.isr.contains(&leader) {
            "elections from the ISR"
        } else if before.eligible_leader_replicas.contains(&leader) {
            "elections from the eligible leader replicas"
        } else if after.isr.len() == 1 {
            "unclean elections"
        } else {
            "elections of a replica that has just been added"
        });
    }
    situations.count_if(after.replicas.len() < before.replicas.len(), "replicas moved to another broker");
}
