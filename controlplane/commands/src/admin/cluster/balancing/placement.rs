//! Where the partitions of one topic are to be.

use crate::admin::context::{Context, counted};
use admin_client::PlacementSurvey;
use balancer::{BalanceGoal, BalancePlan, BrokerRole, Inventory, PartitionName, plan_assignments, plan_moves};
use base::{SortedMap, SortedSet};
use client::TopicPartition;
use terminal::{CommandError, CommandResult, joined};

#[derive(clap::Args, Debug, Default)]
pub(crate) struct Placement {
    /// The name of the topic.
    pub topic: String,
    /// Only these partitions, separated by commas.
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',')]
    pub partition: Vec<i32>,
    /// The replicas of each partition [default: as many as now].
    #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub replicas: Option<u16>,
    /// The exact replicas of one partition, with its preferred leader first. This ends their cordon. May be repeated.
    #[arg(long, value_name = "PARTITION=NODES", value_parser = parse_assignment)]
    #[arg(conflicts_with_all = ["to", "partition", "replicas"])]
    pub assign: Vec<Assignment>,
    /// Let partitions end with fewer replicas than they have.
    #[arg(long)]
    pub reduce: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    partition: i32,
    replicas: Vec<i32>,
}

fn parse_assignment(text: &str) -> Result<Assignment, String> {
    let read = |(partition, nodes): (&str, &str)| {
        let replicas = nodes.split(',').map(|node| node.trim().parse().ok()).collect::<Option<_>>()?;
        Some(Assignment { partition: partition.trim().parse().ok()?, replicas })
    };
    let assignment = text.split_once('=').and_then(read).ok_or("write a partition and its brokers, such as 0=4,5,6")?;
    match SortedSet::from_iter(&assignment.replicas).len() == assignment.replicas.len() {
        true => Ok(assignment),
        false => Err("each replica needs a broker of its own".to_owned()),
    }
}

impl Placement {
    pub(super) fn ensure_unambiguous(&self) -> CommandResult {
        let mut seen = SortedSet::new();
        match self.assign.iter().find(|it| !seen.insert(it.partition)) {
            Some(twice) => Err(CommandError::Usage(format!("partition {} is assigned twice", twice.partition))),
            None => Ok(()),
        }
    }

    /// The brokers that may have a replica in the end.
    pub(super) fn targets(&self, to: &[i32]) -> Vec<i32> {
        to.iter().chain(self.assign.iter().flat_map(|it| &it.replicas)).copied().collect()
    }

    /// Leaves only the chosen partitions in the survey, and lets them leave all brokers but the targets.
    pub(super) fn narrow(&self, context: &mut Context, survey: &mut PlacementSurvey, targets: &[i32]) -> CommandResult {
        let chosen: SortedSet<i32> =
            self.partition.iter().copied().chain(self.assign.iter().map(|it| it.partition)).collect();
        let topic = match survey.metadata.topics.get(&self.topic) {
            Some(Ok(topic)) => topic,
            _ => {
                context.work("Finding the topic", |cluster| cluster.topic(&self.topic))?;
                return Err(CommandError::Failed(format!("the topic {} is too new; try again", self.topic)));
            }
        };
        topic.chosen_partitions(&Vec::from_iter(chosen.iter().copied()))?;
        survey.hiding.clear();
        let Inventory { brokers, partitions, .. } = &mut survey.inventory;
        partitions.retain(|it| *it.name.topic == *self.topic && (chosen.is_empty() || chosen.contains(&it.name.index)));
        for partition in partitions {
            let assigned = self.assign.iter().find(|it| it.partition == partition.name.index);
            partition.wanted_replicas = assigned.map(|it| it.replicas.len()).or(self.replicas.map(usize::from));
            let present = partition.state.target().len();
            if partition.wanted_replicas.is_some_and(|wanted| wanted < present) && !self.reduce {
                return Err(CommandError::Failed(format!(
                    "{} has {}, and would have fewer; add --reduce if you want that",
                    TopicPartition::new(&self.topic, partition.name.index).subject(),
                    counted(present, "replica")
                )));
            }
        }
        for broker in brokers.iter_mut().filter(|broker| !targets.contains(&broker.id)) {
            broker.is_barred = broker.role == BrokerRole::Cordoned;
            broker.role = BrokerRole::Emptied;
        }
        Ok(())
    }

    /// The inventory has only this topic. So the plan spreads it evenly, whatever else the targets have.
    pub(super) fn plan(&self, inventory: &Inventory, takes_risks: bool) -> CommandResult<BalancePlan> {
        if !self.assign.is_empty() {
            let name = |index| PartitionName { topic: self.topic.as_str().into(), index };
            let assignments: SortedMap<_, _> =
                self.assign.iter().map(|it| (name(it.partition), it.replicas.clone())).collect();
            return Ok(plan_assignments(inventory, &assignments, takes_risks));
        }
        let open: Vec<i32> =
            inventory.brokers.iter().filter(|it| it.role == BrokerRole::Open).map(|it| it.id).collect();
        let wanted = inventory.partitions.iter().map(|it| it.wanted_replicas.unwrap_or(it.state.target().len())).max();
        match wanted {
            Some(wanted) if wanted > open.len() => Err(CommandError::Failed(format!(
                "each of the {wanted} replicas needs a broker of its own, but --to names only [{}]; name more, or keep \
                 fewer replicas with --replicas {} --reduce",
                joined(&open),
                open.len()
            ))),
            _ => Ok(plan_moves(inventory, BalanceGoal { evens_out: true, uses_reserve: true, takes_risks })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_has_a_partition_and_distinct_brokers() {
        assert_eq!(parse_assignment("3=5, 4"), Ok(Assignment { partition: 3, replicas: vec![5, 4] }));
        for text in ["", "0", "0=", "=1", "0=1,", "0=1,1", "a=1", "0=1=2"] {
            assert!(parse_assignment(text).is_err(), "{text}");
        }
    }
}
