//! The changes that come before any balance: emptied brokers, numbers of replicas, and racks.

use super::draft::Draft;
use crate::model::{BrokerRole, PartitionName};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    TooFewBrokers,
    NoSpace,
    NoLeader,
    Moving,
    NotInSync,
    StricterSettings,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Obstacle::TooFewBrokers => "each broker that may take a replica has one already; add a broker",
            Obstacle::NoSpace => "no broker has enough free space; add space or a broker, or delete records",
            Obstacle::NoLeader => "there is no leader to copy from; start a broker that has a replica",
            Obstacle::Moving => "a reassignment is running; see `pollux cluster moves`",
            Obstacle::NotInSync => "none of the replicas that would stay is in sync; wait for one, or name another",
            Obstacle::StricterSettings => {
                "each broker that could take it might delete or refuse more of its records; give the brokers equal \
                 defaults, or the topic its own settings"
            }
        })
    }
}

/// Returns the partitions that cannot get what they need.
pub(super) fn place(draft: &mut Draft<'_>) -> Vec<(PartitionName, Obstacle)> {
    let has_to_change = |partition: usize| {
        let facts = &draft.partitions[partition];
        let is_emptied = |id: &i32| draft.brokers.iter().any(|it| it.id == *id && it.role == BrokerRole::Emptied);
        draft.has_replica_in_role(partition, BrokerRole::Emptied)
            || facts.state.removing.iter().any(is_emptied)
            || facts.wanted_replicas.is_some_and(|wanted| wanted != draft.replicas(partition).len())
    };
    let mut blocked = Vec::new();
    for partition in draft.heaviest_first(&has_to_change) {
        let Err(obstacle) = change(draft, partition) else {
            draft.release(partition);
            continue;
        };
        blocked.push((draft.partitions[partition].name.clone(), obstacle));
        // A part of the change is better than none, if the controller accepts it.
        let is_barred = draft.replicas(partition).iter().any(|broker| draft.brokers[*broker].is_barred);
        if is_barred || draft.has_replica_in_role(partition, BrokerRole::Cordoned) {
            draft.restore(partition);
        }
    }
    blocked
}

fn change(draft: &mut Draft<'_>, partition: usize) -> Result<(), Obstacle> {
    let facts = &draft.partitions[partition];
    if facts.state.is_moving() {
        return Err(Obstacle::Moving);
    }
    let leader = facts.state.leader.ok_or(Obstacle::NoLeader)?;
    let wanted = facts.wanted_replicas.unwrap_or(facts.state.replicas.len());
    let brokers = draft.brokers;
    let leaves = |broker: &usize| matches!(brokers[*broker].role, BrokerRole::Emptied | BrokerRole::Cordoned);
    while draft.replicas(partition).len() > wanted {
        let dispensability = |broker: &usize| {
            let lags = !draft.is_in_sync(partition, *broker);
            let load = draft.load(*broker, draft.measure(partition));
            let is_risky = draft.risks.is_risky(partition, *broker);
            (leaves(broker), lags, is_risky, draft.in_rack(partition, *broker), load, brokers[*broker].id != leader)
        };
        let surplus = draft.replicas(partition).iter().copied().max_by_key(dispensability);
        draft.remove(partition, surplus.expect("there are too many replicas"));
    }
    let mut leaving: Vec<usize> = draft.replicas(partition).iter().copied().filter(leaves).collect();
    while let Some(&from) = leaving.last() {
        draft.replace(partition, from, best_target(draft, partition, &leaving)?);
        leaving.pop();
    }
    while draft.replicas(partition).len() < wanted {
        draft.add(partition, best_target(draft, partition, &[])?);
    }
    Ok(())
}

/// The emptiest broker of the racks in which the fewest replicas stay. Safe brokers come before emptier ones.
fn best_target(draft: &Draft<'_>, partition: usize, leaving: &[usize]) -> Result<usize, Obstacle> {
    let rank = |broker: &usize| {
        let leaving_rack = leaving.iter().filter(|other| draft.shares_rack(*broker, **other)).count();
        let is_risky = draft.risks.is_risky(partition, *broker);
        (draft.in_rack(partition, *broker) - leaving_rack, is_risky, draft.load(*broker, draft.measure(partition)))
    };
    draft.open_brokers().filter(|broker| draft.accepts(partition, *broker)).min_by_key(rank).ok_or_else(|| {
        if draft.open_brokers().any(|broker| draft.fits(partition, broker)) {
            return Obstacle::StricterSettings;
        }
        let is_everywhere = draft.open_brokers().all(|broker| draft.replicas(partition).contains(&broker));
        if is_everywhere { Obstacle::TooFewBrokers } else { Obstacle::NoSpace }
    })
}

/// A move ends with an election, which a replica with stricter settings must not win. A partition that would have only
/// such candidates stays as it is, and is added to `blocked`.
pub(super) fn keep_leaders_safe(draft: &mut Draft<'_>, blocked: &mut Vec<(PartitionName, Obstacle)>) {
    for partition in 0..draft.partitions.len() {
        let mut candidates = draft.replicas(partition).iter().filter(|it| draft.is_in_sync_or_new(partition, **it));
        if candidates.next().is_none_or(|first| draft.is_allowed(partition, *first)) || !draft.is_changed(partition) {
            continue;
        }
        if let Some(&safe) = candidates.find(|broker| draft.is_allowed(partition, **broker)) {
            draft.prefer(partition, safe);
            continue;
        }
        draft.restore(partition);
        let name = &draft.partitions[partition].name;
        if blocked.iter().all(|(other, _)| other != name) {
            blocked.push((name.clone(), Obstacle::StricterSettings));
        }
    }
}

/// Moves replicas out of each rack that has two more of a partition than another rack.
pub(super) fn spread_over_racks(draft: &mut Draft<'_>) {
    if draft.open_brokers().all(|broker| draft.shares_rack(broker, 0)) {
        return;
    }
    for partition in draft.heaviest_first(&|partition| draft.is_free(partition)) {
        while let Some(from) = most_crowded(draft, partition)
            && let Ok(to) = best_target(draft, partition, &[])
            && draft.in_rack(partition, to) + 2 <= draft.in_rack(partition, from)
        {
            draft.replace(partition, from, to);
        }
    }
}

fn most_crowded(draft: &Draft<'_>, partition: usize) -> Option<usize> {
    let is_crowded = |broker: &usize| draft.is_open(*broker) && draft.in_rack(partition, *broker) > 1;
    let crowded = draft.replicas(partition).iter().copied().filter(is_crowded);
    crowded.max_by_key(|broker| (draft.in_rack(partition, *broker), draft.load(*broker, draft.measure(partition))))
}
