//! The assignor of share groups, with random groups that members join and leave.

use base::{PartitionId, PartitionIndex, Random, TopicId, Uuid};
use pollux_assignors::{Subscriber, assign_shares};

const TOPICS: [TopicId; 2] = [TopicId(Uuid(1)), TopicId(Uuid(2))];

#[test]
fn every_partition_has_a_reader_and_every_member_a_fair_share() {
    for seed in 0..200 {
        let mut random = Random::from_seed(seed);
        let is_uniform = seed % 2 == 0;
        let of_topic =
            |topic| (0..=random.below(6) as i32).map(move |it| PartitionId { topic, index: PartitionIndex(it) });
        let partitions: Vec<PartitionId> = TOPICS.into_iter().flat_map(of_topic).collect();
        let mut members: Vec<Subscriber> = Vec::new();
        for number in 0..20 {
            members.retain(|_| random.below(15) > 0);
            let topics = TOPICS[if is_uniform { 0 } else { random.below(2) as usize }..].into();
            members.push(Subscriber { id: format!("m{number}").into(), instance: None, topics, previous: Vec::new() });
            let lists = assign_shares(&partitions, &members);
            let readers_max = members.len().div_ceil(partitions.len());
            let quota = (readers_max * partitions.len()).div_ceil(members.len());
            for partition in &partitions {
                let readers = lists.iter().filter(|list| list.contains(partition)).count();
                assert_eq!(readers > 0, members.iter().any(|it| it.topics.contains(&partition.topic)), "seed {seed}");
                assert!(!is_uniform || readers <= readers_max, "seed {seed}");
            }
            for (member, list) in members.iter_mut().zip(&lists) {
                assert!(!list.is_empty() && list.is_sorted_by(|a, b| a < b), "seed {seed}");
                assert!(list.iter().all(|it| member.topics.contains(&it.topic)), "seed {seed}");
                assert!(!is_uniform || list.len() <= quota, "seed {seed}");
                member.previous = list.clone();
            }
            assert_eq!(assign_shares(&partitions, &members), lists, "seed {seed}: an unchanged group moves nothing");
        }
    }
}
