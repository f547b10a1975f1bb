//! Judges whether nodes may stop now: all partitions must go on taking writes with acks=all, and the quorum must keep
//! its majority.

use crate::hidden_topics::{ensure_none_hidden, hidden_on};
use crate::nodes::{NodeState, Survey, outline, unknown_node};
use crate::settings::min_isrs;
use crate::voters::following_voters;
use base::SortedSet;
use client::{ClientResult as Result, Cluster, PartitionMetadata, TopicPartition};
use serde::Serialize;

type Nodes = SortedSet<i32>;

#[derive(Clone, Debug, Serialize)]
pub struct StopCheck {
    pub obstacles: Vec<StopObstacle>,
    /// The partitions that the nodes lead.
    pub leader_count: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StopObstacle {
    /// `offline`, `below_min_isr` or `no_majority`.
    pub kind: &'static str,
    /// There are too few replicas or voters to outlast the stop of a single one.
    pub unavoidable: bool,
    /// Empty for the quorum.
    pub partitions: Vec<TopicPartition>,
    /// The nodes whose return would help. If there is none, only fewer nodes may stop at once.
    pub missing_nodes: Nodes,
}

/// Fails if the user cannot see all that depends on the nodes.
pub fn check_stop(cluster: &mut Cluster, stopping: &Nodes) -> Result<StopCheck> {
    let is_voter = |survey: &Survey| survey.quorum.iter().flat_map(|it| &it.voters).any(|it| stopping.contains(&it.id));
    let mut seen = outline(cluster)?;
    let mut following = Nodes::new();
    if is_voter(&seen) {
        following = following_voters(cluster)?;
        // That has taken a moment, and the newest state has to decide.
        seen = outline(cluster)?;
    }
    let voters: Nodes = seen.quorum.clone()?.voters.iter().map(|voter| voter.id).collect();
    let nodes = seen.nodes();
    if let Some(id) = stopping.iter().find(|id| nodes.iter().all(|node| node.id != **id)) {
        return Err(unknown_node(*id));
    }
    ensure_none_hidden(hidden_on(cluster, &seen.metadata, &seen.storage, |id| stopping.contains(&id))?.len())?;
    let is_ill = |id: i32| seen.quorum.iter().flat_map(|it| &it.ill_nodes).any(|case| case.node.0 == id);
    let serving = nodes.iter().filter(|node| node.state == NodeState::Up && !is_ill(node.id)).map(|node| node.id);
    let mut judge = Judge { stopping, serving: serving.collect(), obstacles: Vec::new() };
    let is_held = |partition: &PartitionMetadata| partition.in_sync_replicas.iter().any(|id| stopping.contains(id));
    let topics = seen.metadata.topics.values().flatten().filter(|topic| topic.partitions.iter().any(is_held));
    let topics: Vec<_> = topics.collect();
    let min_isrs = min_isrs(cluster, &Vec::from_iter(topics.iter().map(|topic| topic.name.as_str())))?;
    for topic in topics {
        let Some(min_isr) = min_isrs.get(topic.name.as_str()) else { continue };
        topic.partitions.iter().filter(|it| is_held(it)).for_each(|it| judge.partition(&topic.name, it, *min_isr));
    }
    judge.quorum(&voters, &following);
    let leader_count = nodes.iter().filter(|node| stopping.contains(&node.id)).map(|node| node.leader_count).sum();
    Ok(StopCheck { obstacles: judge.obstacles, leader_count })
}

struct Judge<'a> {
    stopping: &'a Nodes,
    /// The nodes that answer and are not ill. An ISR still names a node for a moment after its end.
    serving: Nodes,
    obstacles: Vec<StopObstacle>,
}

impl Judge<'_> {
    fn partition(&mut self, topic: &str, partition: &PartitionMetadata, min_isr: usize) {
        // A leader demands no more replicas than its partition has.
        let needed = min_isr.min(partition.replicas.len()).max(1);
        let others = partition.replicas.iter().copied().filter(|id| !self.stopping.contains(id));
        let (ready, missing): (Nodes, Nodes) =
            others.partition(|id| partition.in_sync_replicas.contains(id) && self.serving.contains(id));
        if let Some(unavoidable) = shortfall(needed, partition.replicas.len(), &ready, &missing) {
            let kind = if ready.is_empty() { "offline" } else { "below_min_isr" };
            let obstacle = self.obstacle(kind, unavoidable);
            obstacle.partitions.push(TopicPartition::new(topic, partition.partition));
            obstacle.missing_nodes.extend(missing);
        }
    }

    fn quorum(&mut self, voters: &Nodes, following: &Nodes) {
        let (ready, missing): (Nodes, Nodes) = voters.difference(self.stopping).partition(|id| following.contains(id));
        let shortfall = shortfall(voters.len() / 2 + 1, voters.len(), &ready, &missing);
        if let Some(unavoidable) = shortfall.filter(|_| !voters.is_disjoint(self.stopping)) {
            self.obstacle("no_majority", unavoidable).missing_nodes = missing;
        }
    }

    fn obstacle(&mut self, kind: &'static str, unavoidable: bool) -> &mut StopObstacle {
        let known = self.obstacles.iter().position(|it| it.kind == kind && it.unavoidable == unavoidable);
        let at = known.unwrap_or_else(|| {
            self.obstacles.push(StopObstacle {
                kind,
                unavoidable,
                partitions: Vec::new(),
                missing_nodes: Nodes::new(),
            });
            self.obstacles.len() - 1
        });
        &mut self.obstacles[at]
    }
}

/// `None` if enough members are ready. Otherwise whether the lack is unavoidable: all members but one are ready.
fn shortfall(needed: usize, members: usize, ready: &Nodes, missing: &Nodes) -> Option<bool> {
    (ready.len() < needed).then_some(missing.is_empty() && ready.len() + 1 == members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(judge: &Judge<'_>) -> Vec<(&'static str, bool, Vec<i32>)> {
        judge.obstacles.iter().map(|it| (it.kind, it.unavoidable, Vec::from_iter(it.missing_nodes.clone()))).collect()
    }

    #[test]
    fn a_partition_needs_enough_other_replicas_that_serve() {
        for (replicas, in_sync, min_isr, expected) in [
            (&[1, 2, 3][..], &[1, 2, 3][..], 2, None),
            (&[1, 2, 3], &[1, 2], 1, None),
            (&[1, 2, 3], &[1, 2], 2, Some(("below_min_isr", false, vec![3]))),
            (&[1, 2, 4], &[1, 2, 4], 2, Some(("below_min_isr", false, vec![4]))),
            (&[1, 2, 3], &[1], 1, Some(("offline", false, vec![2, 3]))),
            (&[1, 2], &[1, 2], 3, Some(("below_min_isr", true, vec![]))),
            (&[1, 2], &[1], 2, Some(("offline", false, vec![2]))),
            (&[1], &[1], 2, Some(("offline", true, vec![]))),
        ] {
            let partition = PartitionMetadata {
                partition: 0,
                leader: Some(1),
                leader_epoch: 0,
                replicas: replicas.to_vec(),
                in_sync_replicas: in_sync.to_vec(),
                offline_replicas: Vec::new(),
            };
            let mut judge = Judge { stopping: &[1].into(), serving: [1, 2, 3].into(), obstacles: Vec::new() };
            judge.partition("t", &partition, min_isr);
            assert_eq!(verdicts(&judge), Vec::from_iter(expected), "{partition:?}");
        }
    }

    #[test]
    fn the_quorum_needs_a_majority_that_follows() {
        for (voters, stopping, following, expected) in [
            (&[1, 2, 3][..], &[1][..], &[1, 2, 3][..], None),
            (&[1, 2, 3], &[3], &[1, 2], None),
            (&[1, 2, 3], &[4], &[], None),
            (&[1, 2, 3], &[1], &[1, 2], Some(("no_majority", false, vec![3]))),
            (&[1, 2, 3], &[1, 2], &[1, 2, 3], Some(("no_majority", false, vec![]))),
            (&[1], &[1], &[1], Some(("no_majority", true, vec![]))),
        ] {
            let [voters, stopping, following] = [voters, stopping, following].map(|ids| Nodes::from_iter(ids.to_vec()));
            let mut judge = Judge { stopping: &stopping, serving: Nodes::new(), obstacles: Vec::new() };
            judge.quorum(&voters, &following);
            assert_eq!(verdicts(&judge), Vec::from_iter(expected), "{stopping:?} of {voters:?}");
        }
    }
}
