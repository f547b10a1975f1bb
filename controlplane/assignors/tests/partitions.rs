//! The assignors of consumer groups.

use base::{PartitionId, PartitionIndex, Random, SortedMap, SortedSet, TopicId, Uuid};
use pollux_assignors::PartitionAssignor::{self, Range, Uniform};
use pollux_assignors::Subscriber;
use std::sync::Arc;

fn topic(number: u64) -> TopicId {
    TopicId(Uuid(number.into()))
}

fn partition(topic: TopicId, index: i32) -> PartitionId {
    PartitionId { topic, index: PartitionIndex(index) }
}

struct Group {
    counts: SortedMap<TopicId, u32>,
    members: Vec<Subscriber>,
}

impl Group {
    /// All members subscribe to all topics.
    fn equal(counts: &[u32], members: usize) -> Group {
        let mut group = Group { counts: (0..).map(topic).zip(counts.iter().copied()).collect(), members: Vec::new() };
        let topics: Arc<[TopicId]> = group.counts.keys().copied().collect();
        (0..members).for_each(|_| group.join(topics.clone()));
        group
    }

    /// The previous targets also name partitions that do not exist, and topics without a subscription.
    fn random(random: &mut Random, size: u64) -> Group {
        let counts: Vec<u32> = (0..size).map(|_| random.below(size) as u32).collect();
        let mut group = Group::equal(&counts, 0);
        let rarity = 1 + random.below(size - 1);
        let members = 1 + random.below(size + 1);
        for _ in 0..members {
            group.join((0..size).filter(|_| random.chance(1, rarity)).map(topic).collect());
        }
        for topic in (0..=size).map(topic) {
            for index in -1..size as i32 {
                if let Some(member) = group.members.get_mut(random.below(members + 1) as usize) {
                    member.previous.push(partition(topic, index));
                }
            }
        }
        group
    }

    fn join(&mut self, topics: Arc<[TopicId]>) {
        let id = format!("member-{}", self.members.len()).into();
        self.members.push(Subscriber { id, instance: None, topics, previous: Vec::new() });
    }

    fn subscribers(&self, topic: TopicId) -> impl Iterator<Item = usize> {
        (0..self.members.len()).filter(move |&member| self.members[member].topics.binary_search(&topic).is_ok())
    }

    fn subscribed_partitions(&self) -> Vec<PartitionId> {
        let topics = self.counts.iter().filter(|(topic, _)| self.subscribers(**topic).next().is_some());
        topics.flat_map(|(&topic, &count)| (0..count as i32).map(move |index| partition(topic, index))).collect()
    }

    /// Assigns, and checks that each partition has exactly one owner, which subscribes to it.
    fn assign(&self, assignor: PartitionAssignor) -> Vec<Vec<PartitionId>> {
        let assignment = assignor.assign(&self.counts, &self.members);
        assert_eq!(assignment.len(), self.members.len());
        for (member, partitions) in self.members.iter().zip(&assignment) {
            assert!(partitions.is_sorted());
            assert!(partitions.iter().all(|partition| member.topics.binary_search(&partition.topic).is_ok()));
        }
        let mut all = assignment.concat();
        all.sort();
        assert_eq!(all, self.subscribed_partitions());
        assignment
    }

    /// Makes the next assignment the previous one. Returns how many members have changed.
    fn rebalance(&mut self, assignor: PartitionAssignor) -> usize {
        let mut changed = 0;
        for (partitions, member) in self.assign(assignor).into_iter().zip(&mut self.members) {
            changed += usize::from(member.previous != partitions);
            member.previous = partitions;
        }
        changed
    }

    fn cost(&self, assignment: &[Vec<PartitionId>]) -> Cost {
        let mut cost = Cost { squared_loads: 0, moves: 0 };
        for (member, partitions) in self.members.iter().zip(assignment) {
            cost.squared_loads += partitions.len().pow(2);
            cost.moves += partitions.iter().filter(|partition| !member.previous.contains(partition)).count();
        }
        cost
    }

    /// The cost of the best of all assignments, from the fewest moves for each possible list of loads.
    fn least_cost(&self) -> Cost {
        let mut moves_by_loads = SortedMap::from([(vec![0; self.members.len()], 0)]);
        for partition in self.subscribed_partitions() {
            for (loads, moves) in std::mem::take(&mut moves_by_loads) {
                for member in self.subscribers(partition.topic) {
                    let mut loads = loads.clone();
                    loads[member] += 1;
                    let moves = moves + usize::from(!self.members[member].previous.contains(&partition));
                    let least = moves_by_loads.entry(loads).or_insert(moves);
                    *least = moves.min(*least);
                }
            }
        }
        let squares = |loads: Vec<usize>| loads.iter().map(|load| load * load).sum();
        moves_by_loads.into_iter().map(|(loads, moves)| Cost { squared_loads: squares(loads), moves }).min().unwrap()
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    squared_loads: usize,
    moves: usize,
}

#[test]
fn the_assignors_have_kafkas_names() {
    let found = ["uniform", "range", "Range", "sticky"].map(PartitionAssignor::from_name);
    assert_eq!(found, [Some(Uniform), Some(Range), None, None]);
}

#[test]
fn range_serves_static_members_first_and_gives_the_first_members_the_remainder() {
    let mut group = Group::equal(&[6, 2], 4);
    group.members[2].instance = Some("z".into());
    group.members[3].instance = Some("y".into());
    group.members[3].topics = [topic(0)].into();
    group.members.swap(0, 1);
    let first = |index| partition(topic(0), index);
    let second = |index| partition(topic(1), index);
    let expected =
        [vec![first(5)], vec![first(4), second(1)], vec![first(2), first(3), second(0)], vec![first(0), first(1)]];
    assert_eq!(group.assign(Range), expected);
}

#[test]
fn range_divides_each_topic_evenly_into_ranges() {
    for seed in 0..100 {
        let group = Group::random(&mut Random::from_seed(seed), 9);
        let assignment = group.assign(Range);
        for &topic in group.counts.keys() {
            let range = |member: usize| assignment[member].iter().filter(move |partition| partition.topic == topic);
            let lengths: Vec<usize> = group.subscribers(topic).map(|member| range(member).count()).collect();
            assert!(lengths.iter().all(|&length| (length..=length + 1).contains(&lengths[0])), "seed {seed}");
            assert!(group.subscribers(topic).flat_map(range).is_sorted(), "seed {seed}");
        }
    }
}

#[test]
fn no_assignment_is_more_balanced_than_uniform_or_as_balanced_with_fewer_moves() {
    for seed in 0..600 {
        let group = Group::random(&mut Random::from_seed(seed), 4);
        assert_eq!(group.cost(&group.assign(Uniform)), group.least_cost(), "seed {seed}");
    }
}

#[test]
fn uniform_stays_balanced_and_stable_while_members_leave() {
    for seed in 0..30 {
        let mut group = Group::random(&mut Random::from_seed(seed), 16);
        while group.members.pop().is_some() {
            group.rebalance(Uniform);
            for Subscriber { previous, .. } in &group.members {
                let topics: SortedSet<TopicId> = previous.iter().map(|partition| partition.topic).collect();
                let mut rivals = topics.into_iter().flat_map(|topic| group.subscribers(topic));
                assert!(rivals.all(|rival| previous.len() <= group.members[rival].previous.len() + 1), "seed {seed}");
            }
            group.members.reverse();
            assert_eq!(group.rebalance(Uniform), 0, "seed {seed}");
        }
    }
}

#[test]
fn a_partition_that_two_members_name_gets_one_owner() {
    let mut group = Group::equal(&[2], 2);
    group.members.iter_mut().for_each(|member| member.previous = vec![partition(topic(0), 1)]);
    assert_eq!(group.rebalance(Uniform), 1);
}

#[test]
fn a_join_changes_as_few_members_as_possible() {
    for partitions in 1..50 {
        let mut group = Group::equal(&[partitions as u32], 1);
        group.rebalance(Uniform);
        for members in 2..14 {
            group.join([topic(0)].into());
            let with_load = |load| group.members.iter().filter(|member| member.previous.len() == load).count();
            let quota = partitions / members;
            let remainder = partitions % members;
            let unchanged = with_load(quota + 1).min(remainder) + with_load(quota).min(members - remainder);
            assert_eq!(group.rebalance(Uniform), members - unchanged, "{members} members, {partitions} partitions");
        }
    }
}

#[test]
fn a_join_to_ten_thousand_members_changes_ten() {
    let mut group = Group::equal(&[100; 1000], 10_000);
    assert_eq!(group.rebalance(Uniform), 10_000);
    group.join(group.members[0].topics[..500].into());
    assert_eq!(group.rebalance(Uniform), 10);
}
