//! Makes a plan: first the required changes, then racks, bytes, small partitions and leaders. No step undoes what an
//! earlier one has reached.

mod assigned;
pub(crate) mod draft;
mod leaders;
pub(crate) mod levelling;
mod required;
pub(crate) mod risks;
pub(crate) mod sizes;

use crate::model::{BalanceGoal, BrokerFacts, Inventory, Move, PartitionName};
use base::{SortedMap, SortedSet};
use draft::{Draft, Measure};
pub use required::Obstacle;
use risks::{Risks, TopicRisk};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerShare {
    pub bytes: u64,
    pub replicas: usize,
    pub leaders: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancePlan {
    pub moves: Vec<Move>,
    /// By the id of the broker.
    pub before: SortedMap<i32, BrokerShare>,
    pub after: SortedMap<i32, BrokerShare>,
    /// The required changes that the plan lacks, wholly or in part.
    pub blocked: Vec<(PartitionName, Obstacle)>,
    /// Partitions that balancing has left alone, because they are moving or have a replica that is not in sync.
    pub unsettled: usize,
    /// Partitions that end in fewer racks although they keep their number of replicas.
    pub losing_racks: usize,
    /// What the plan risks with `BalanceGoal::takes_risks`. Without that, the plan has avoided these risks.
    pub risks: SortedSet<TopicRisk>,
}

/// Changes a draft, and returns the partitions that cannot get what they need.
type Arrangement<'a> = &'a dyn Fn(&mut Draft<'_>) -> Vec<(PartitionName, Obstacle)>;

pub fn plan_moves(inventory: &Inventory, goal: BalanceGoal) -> BalancePlan {
    plan_with(inventory, goal, &|draft| arrange(draft, goal))
}

/// Gives partitions exactly these replicas, and changes no other partition. Each list has distinct open brokers.
pub fn plan_assignments(
    inventory: &Inventory,
    assignments: &SortedMap<PartitionName, Vec<i32>>,
    takes_risks: bool,
) -> BalancePlan {
    let goal = BalanceGoal { evens_out: false, uses_reserve: true, takes_risks };
    plan_with(inventory, goal, &|draft| assigned::place(draft, assignments))
}

fn plan_with(inventory: &Inventory, goal: BalanceGoal, arrange: Arrangement<'_>) -> BalancePlan {
    let brokers = all_brokers(inventory);
    let risks = Risks::assess(&brokers, inventory);
    let plan_for = |goal: BalanceGoal| {
        let mut draft = Draft::new(&brokers, &inventory.partitions, &risks, goal);
        let blocked = arrange(&mut draft);
        BalancePlan { blocked, ..summarize(&draft, goal) }
    };
    let mut plan = plan_for(BalanceGoal { takes_risks: true, ..goal });
    let found = risks.of_moves(&plan.moves);
    if !found.is_empty() && !goal.takes_risks {
        plan = plan_for(goal);
        debug_assert!(risks.of_moves(&plan.moves).is_empty());
    }
    BalancePlan { risks: found, ..plan }
}

fn arrange(draft: &mut Draft<'_>, goal: BalanceGoal) -> Vec<(PartitionName, Obstacle)> {
    let mut blocked = required::place(draft);
    if goal.evens_out {
        draft.release_settled();
        required::spread_over_racks(draft);
        levelling::even_out(draft, Measure::Bytes);
        levelling::even_out(draft, Measure::SmallReplicas);
    }
    leaders::even_out(draft);
    required::keep_leaders_safe(draft, &mut blocked);
    for (partition, facts) in draft.partitions.iter().enumerate() {
        let count = draft.replicas(partition).len();
        debug_assert!(count >= facts.state.target().len() || Some(count) == facts.wanted_replicas);
    }
    blocked
}

fn summarize(draft: &Draft<'_>, goal: BalanceGoal) -> BalancePlan {
    let brokers = draft.brokers;
    let mut plan = BalancePlan::default();
    plan.before = brokers.iter().map(|broker| (broker.id, BrokerShare::default())).collect();
    plan.after = plan.before.clone();
    for (partition, facts) in draft.partitions.iter().enumerate() {
        let from = facts.state.target();
        let to: Vec<i32> = draft.replicas(partition).iter().map(|broker| brokers[*broker].id).collect();
        let elects = draft.is_free(partition) && draft.may_lead(partition, draft.replicas(partition)[0]);
        let leader = if elects { Some(to[0]) } else { facts.state.leader };
        add_shares(&mut plan.before, &from, facts.state.leader, facts.bytes);
        add_shares(&mut plan.after, &to, leader.filter(|id| to.contains(id)).or(to.first().copied()), facts.bytes);
        plan.unsettled += usize::from(goal.evens_out && !draft.is_free(partition) && !facts.state.is_settled());
        if from != to || leader != facts.state.leader {
            plan.losing_racks += usize::from(to.len() >= from.len() && draft.loses_racks(partition));
            let topic_id = facts.state.topic_id;
            plan.moves.push(Move { name: facts.name.clone(), topic_id, bytes: facts.bytes, from, to });
        }
    }
    plan
}

/// Sorted by id.
fn all_brokers(inventory: &Inventory) -> Vec<BrokerFacts> {
    let mut brokers: SortedMap<i32, BrokerFacts> = inventory.brokers.iter().map(|it| (it.id, it.clone())).collect();
    for &id in inventory.partitions.iter().flat_map(|partition| &partition.state.replicas) {
        brokers.entry(id).or_insert_with(|| BrokerFacts { id, ..BrokerFacts::default() });
    }
    brokers.into_values().collect()
}

fn add_shares(shares: &mut SortedMap<i32, BrokerShare>, replicas: &[i32], leader: Option<i32>, bytes: u64) {
    for id in replicas {
        let share = shares.entry(*id).or_default();
        share.bytes += bytes;
        share.replicas += 1;
        share.leaders += usize::from(leader == Some(*id));
    }
}
