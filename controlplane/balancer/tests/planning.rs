//! Properties of plans. `BALANCE_SEEDS` sets the number of random clusters.

use balancer::{
    BalanceGoal, BalancePlan, BrokerFacts, BrokerRole, BrokerShare, DiskSpace, Inventory, Move, Obstacle,
    PartitionFacts, PartitionName, ReplicaSizes, ReplicaState, plan_moves,
};
use base::{Random, SortedSet};
use wire::EvictableBytes;
use wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};

pub const BALANCE: BalanceGoal = BalanceGoal { evens_out: true, uses_reserve: false, takes_risks: false };
pub const REQUIRED: BalanceGoal = BalanceGoal { evens_out: false, uses_reserve: true, takes_risks: false };
const MIB: u64 = 1 << 20;
const TOPIC_PARTITIONS: usize = 40;

pub fn seeds() -> impl Iterator<Item = (u64, Random)> {
    let count = std::env::var("BALANCE_SEEDS").map_or(100, |count| count.parse().unwrap());
    (0..count).map(|seed| (seed, Random::from_seed(seed)))
}

/// Partitions of these sizes go round the `old` brokers. The `new` ones are empty.
pub fn grown(old: usize, new: usize, replicas: usize, sizes: &[u64]) -> Inventory {
    let broker = |id| BrokerFacts {
        id: id as i32,
        role: BrokerRole::Open,
        defaults: Some(Default::default()),
        ..Default::default()
    };
    let partition = |(number, bytes): (usize, &u64)| PartitionFacts {
        name: PartitionName {
            topic: format!("t{:05}", number / TOPIC_PARTITIONS).into(),
            index: (number % TOPIC_PARTITIONS) as i32,
        },
        state: settled((number..number + replicas).map(|broker| (broker % old) as i32).collect()),
        bytes: *bytes,
        evictable_bytes: 0,
        wanted_replicas: None,
    };
    Inventory {
        brokers: (0..old + new).map(broker).collect(),
        partitions: sizes.iter().enumerate().map(partition).collect(),
        ..Default::default()
    }
}

pub fn settled(replicas: Vec<i32>) -> ReplicaState {
    ReplicaState { leader: Some(replicas[0]), in_sync: replicas.clone(), replicas, ..Default::default() }
}

/// A fifth is empty. The others differ by a factor of up to 64.
fn uneven(random: &mut Random, count: usize) -> Vec<u64> {
    (0..count).map(|_| if random.chance(1, 5) { 0 } else { (MIB + random.below(MIB)) << random.below(6) }).collect()
}

fn set_racks(inventory: &mut Inventory, racks: i32) {
    inventory.brokers.iter_mut().for_each(|broker| broker.rack = Some(format!("r{}", broker.id % racks)));
}

fn racks_of(inventory: &Inventory, replicas: &[i32]) -> usize {
    replicas.iter().map(|id| &inventory.brokers[*id as usize].rack).collect::<SortedSet<_>>().len()
}

fn position(inventory: &Inventory, name: &PartitionName) -> usize {
    inventory.partitions.binary_search_by_key(&name, |partition| &partition.name).unwrap()
}

fn carried_out(inventory: &Inventory, plan: &BalancePlan) -> Inventory {
    let mut after = inventory.clone();
    plan.moves.iter().for_each(|it| after.partitions[position(inventory, &it.name)].state = settled(it.to.clone()));
    after
}

fn largest_to_smallest(plan: &BalancePlan, of: fn(&BrokerShare) -> u64) -> f64 {
    plan.after.values().map(of).max().unwrap() as f64 / plan.after.values().map(of).min().unwrap() as f64
}

#[track_caller]
fn assert_even_and_frugal(inventory: &Inventory, seed: u64) {
    let plan = plan_moves(inventory, BALANCE);
    let mean = plan.before.values().map(|share| share.bytes).sum::<u64>() / plan.before.len() as u64;
    let necessary: u64 = plan.before.values().map(|share| mean.saturating_sub(share.bytes)).sum();
    let copied = plan.moves.iter().map(Move::copied_bytes).sum::<u64>() as f64 / necessary as f64;
    assert!(copied <= 1.2, "seed {seed}: {copied}");
    assert!(largest_to_smallest(&plan, |share| share.bytes) <= 1.1, "seed {seed}: {:?}", plan.after);
    assert!(largest_to_smallest(&plan, |share| share.leaders as u64) <= 1.1, "seed {seed}: {:?}", plan.after);
    let next = plan_moves(&carried_out(inventory, &plan), BALANCE);
    assert_eq!((next.moves, next.before), (Vec::new(), plan.after), "seed {seed}");
}

#[test]
fn new_brokers_get_their_share_with_few_copies() {
    for (seed, mut random) in seeds() {
        let old = 3 + random.below(6) as usize;
        let new = 1 + random.below(3) as usize;
        let count = (old + new) * (12 + random.below(30) as usize);
        assert_even_and_frugal(&grown(old, new, 3, &uneven(&mut random, count)), seed);
    }
}

#[test]
fn a_hundred_thousand_partitions_are_planned() {
    let mut inventory = grown(27, 3, 3, &uneven(&mut Random::from_seed(1), 100_000));
    set_racks(&mut inventory, 3);
    assert_even_and_frugal(&inventory, 1);
}

#[test]
fn a_new_broker_gets_a_part_of_every_topic() {
    let sizes: Vec<u64> = [100 * MIB, 10 * MIB, MIB, 0, 0].iter().flat_map(|size| [*size; TOPIC_PARTITIONS]).collect();
    let inventory = grown(4, 1, 2, &sizes);
    let after = carried_out(&inventory, &plan_moves(&inventory, BALANCE));
    for topic in after.partitions.chunks(TOPIC_PARTITIONS) {
        let count = topic.iter().filter(|partition| partition.state.replicas.contains(&4)).count();
        assert!((12..=20).contains(&count), "{count} of {}", topic[0].name.topic);
    }
}

#[test]
fn new_replicas_spread_the_leaders_of_each_topic() {
    let mut inventory = grown(1, 2, 1, &[0; 60]);
    for (number, partition) in inventory.partitions.iter_mut().enumerate() {
        partition.name = PartitionName { topic: format!("t{:02}", number / 3).into(), index: number as i32 % 3 };
        partition.wanted_replicas = Some(3);
    }
    for topic in carried_out(&inventory, &plan_moves(&inventory, REQUIRED)).partitions.chunks(3) {
        assert_eq!(topic.iter().map(|partition| partition.state.leader).collect::<SortedSet<_>>().len(), 3);
    }
}

#[test]
fn racks_come_before_bytes() {
    for (seed, mut random) in seeds() {
        let mut inventory = grown(3 + random.below(6) as usize, 1, 3, &uneven(&mut random, 60));
        let racks = 2 + random.below(3) as i32;
        set_racks(&mut inventory, racks);
        let after = carried_out(&inventory, &plan_moves(&inventory, BALANCE));
        assert!(
            after.partitions.iter().all(|it| racks_of(&after, &it.state.replicas) == racks.min(3) as usize),
            "seed {seed}"
        );
        assert_eq!(plan_moves(&after, BALANCE).moves, [], "seed {seed}");
    }
}

pub fn troubled(random: &mut Random) -> Inventory {
    let mut inventory = grown(3 + random.below(5) as usize, 2, 1 + random.below(3) as usize, &uneven(random, 50));
    set_racks(&mut inventory, 1 + random.below(4) as i32);
    for broker in &mut inventory.brokers {
        let roles = [BrokerRole::Kept, BrokerRole::Cordoned, BrokerRole::Emptied];
        broker.role = roles.get(random.below(10) as usize).copied().unwrap_or(BrokerRole::Open);
        broker.space = Some(DiskSpace { free: random.below(600 * MIB), total: 1000 * MIB });
    }
    for partition in &mut inventory.partitions {
        match random.below(20) {
            0 => partition.state.leader = None,
            1 => partition.state.in_sync.truncate(1),
            2 => partition.state.adding = partition.state.replicas[1..].to_vec(),
            3 => partition.wanted_replicas = Some(1 + random.below(4) as usize),
            _ => {}
        }
    }
    inventory
}

#[test]
fn no_plan_breaks_a_rule() {
    for (seed, mut random) in seeds() {
        let inventory = troubled(&mut random);
        let plan = plan_moves(&inventory, BALANCE);
        assert_eq!(plan, plan_moves(&inventory, BALANCE));
        let has = |ids: &[i32], role| ids.iter().any(|id| inventory.brokers[*id as usize].role == role);
        for (old, new) in inventory.partitions.iter().zip(carried_out(&inventory, &plan).partitions) {
            let [from, to] = [&old.state.replicas, &new.state.replicas];
            let context = format!("seed {seed}: {old:?} to {to:?}");
            let wanted = old.wanted_replicas.unwrap_or(from.len());
            let is_blocked = plan.blocked.iter().any(|(name, _)| *name == old.name);
            assert_eq!(is_blocked, to.len() != wanted || has(to, BrokerRole::Emptied), "{context}");
            assert!(to.len() >= wanted.min(from.len()) && SortedSet::from_iter(to).len() == to.len(), "{context}");
            if from == to {
                continue;
            }
            assert!(
                old.state.leader.is_some() && !old.state.is_moving() && !has(to, BrokerRole::Cordoned),
                "{context}"
            );
            if wanted == from.len() && !has(from, BrokerRole::Emptied) {
                assert!(
                    racks_of(&inventory, to) >= racks_of(&inventory, from) && old.state.in_sync == *from,
                    "{context}"
                );
                assert!(from.iter().all(|id| to.contains(id) || has(&[*id], BrokerRole::Open)), "{context}");
            }
        }
        for broker in &inventory.brokers {
            let gains = plan.moves.iter().filter(|it| it.added().any(|id| id == broker.id));
            if let Some(bytes) = gains.map(|it| it.bytes).reduce(|sum, bytes| sum + bytes) {
                assert!(
                    broker.role == BrokerRole::Open && bytes + 150 * MIB <= broker.space.unwrap().free,
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_drain_copies_only_what_the_broker_has() {
    let mut inventory = grown(6, 0, 3, &uneven(&mut Random::from_seed(1), 120));
    set_racks(&mut inventory, 3);
    inventory.brokers[0].role = BrokerRole::Emptied;
    let plan = plan_moves(&inventory, REQUIRED);
    assert!(plan.moves.iter().all(|it| it.from.contains(&0) && it.added().eq([3])), "broker 3 is in the same rack");
    assert_eq!((plan.after[&0], plan.losing_racks), (BrokerShare::default(), 0));
    inventory.brokers[3].role = BrokerRole::Kept;
    assert_eq!(plan_moves(&inventory, REQUIRED).losing_racks, 60);
    inventory.brokers.iter_mut().for_each(|broker| broker.space = Some(DiskSpace { free: MIB, total: MIB }));
    assert_eq!(plan_moves(&inventory, REQUIRED).blocked[0].1, Obstacle::NoSpace);
}

#[test]
fn a_partial_drain_names_no_broker_that_the_controller_refuses() {
    for (is_barred, moves) in [(false, 1), (true, 0)] {
        let mut inventory = grown(2, 2, 2, &[10 * MIB]);
        inventory.brokers[3].space = Some(DiskSpace { free: MIB, total: MIB });
        for broker in &mut inventory.brokers[..2] {
            broker.role = BrokerRole::Emptied;
            broker.is_barred = is_barred;
        }
        let plan = plan_moves(&inventory, REQUIRED);
        assert_eq!((plan.moves.len(), plan.blocked[0].1), (moves, Obstacle::NoSpace));
    }
}

#[test]
fn cordoned_directories_count_as_space_only_if_the_broker_has_no_others() {
    let directory =
        |is_cordoned| DescribeLogDirsResult { is_cordoned, usable_bytes: 5, total_bytes: 9, ..Default::default() };
    let mut sizes = ReplicaSizes::default();
    sizes.add(1, &[true, false].map(directory));
    sizes.add(2, &[true, true].map(directory));
    assert_eq!([1, 2].map(|node| sizes.space(node).map(|space| space.free)), [Some(5), Some(10)]);
}

#[test]
fn uploaded_segments_take_no_room_on_a_broker_that_evicts_them() {
    let is_drained = |of_source: u64, of_target: Option<u64>| {
        let mut inventory = grown(1, 1, 1, &[0]);
        let PartitionFacts { name, state, .. } = inventory.partitions.remove(0);
        let unknown_tags = EvictableBytes(of_source).to_tags();
        let partitions = vec![DescribeLogDirsPartition { partition_size: 9000, unknown_tags, ..Default::default() }];
        let topics = vec![DescribeLogDirsTopic { name: name.topic.clone(), partitions, ..Default::default() }];
        let mut sizes = ReplicaSizes::default();
        sizes.add(0, &[DescribeLogDirsResult { topics, ..Default::default() }]);
        let unknown_tags = of_target.map(|bytes| EvictableBytes(bytes).to_tags()).unwrap_or_default();
        sizes.add(
            1,
            &[DescribeLogDirsResult { usable_bytes: 1000, total_bytes: 5000, unknown_tags, ..Default::default() }],
        );
        inventory.partitions.push(sizes.facts(name, state));
        inventory.brokers[0].role = BrokerRole::Emptied;
        inventory.brokers[1].space = sizes.space(1);
        inventory.brokers[1].evicts = sizes.evicts(1);
        plan_moves(&inventory, REQUIRED).blocked.is_empty()
    };
    assert!(is_drained(7000, Some(3000)));
    assert!(!is_drained(7000, Some(0)) && !is_drained(0, Some(3000)));
    assert!(is_drained(9000, Some(0)) && !is_drained(9000, None));
}
