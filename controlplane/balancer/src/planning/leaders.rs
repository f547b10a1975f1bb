//! Evens out the preferred leaders. That changes only the order of replicas, and copies nothing.
//!
//! If two brokers share no partition, leadership passes along a chain of brokers that do.

use super::draft::Draft;
use super::levelling::TOLERANCE_PERCENT;
use base::SortedMap;
use std::collections::VecDeque;
use std::ops::Range;

/// 2^32 divided by the golden ratio. Sorting by multiples of it takes evenly from all topics.
const SCATTER: u32 = 0x9E37_79B9;

struct Handovers {
    counts: Vec<i64>,
    /// For each broker, the partitions that it could hand to each other broker. It may no longer lead some of them.
    offers: Vec<SortedMap<usize, Vec<usize>>>,
}

pub(super) fn even_out(draft: &mut Draft<'_>) {
    spread_within_topics(draft);
    let brokers = draft.brokers.len();
    let mut handovers = Handovers { counts: vec![0; brokers], offers: vec![SortedMap::new(); brokers] };
    let mut order: Vec<usize> = (0..draft.partitions.len()).collect();
    order.sort_by_cached_key(|partition| (*partition as u32).wrapping_mul(SCATTER));
    order.into_iter().for_each(|partition| handovers.enter(draft, partition));
    let mut givers: Vec<usize> = draft.open_brokers().collect();
    let fewest = givers.iter().map(|broker| handovers.counts[*broker]).min().unwrap_or(0);
    if givers.iter().all(|broker| handovers.counts[*broker] - fewest <= fewest * TOLERANCE_PERCENT / 100) {
        return;
    }
    while let Some(from) = givers.iter().copied().max_by_key(|broker| handovers.counts[*broker]) {
        if !handovers.relieve(draft, from) {
            givers.retain(|broker| *broker != from);
        }
    }
}

/// One topic may have all the traffic. So a partition that gains a replica prefers the broker that leads the fewest
/// partitions of its topic.
fn spread_within_topics(draft: &mut Draft<'_>) {
    let count = |draft: &Draft<'_>, partitions: Range<usize>| {
        let mut counts = vec![0; draft.brokers.len()];
        partitions.filter_map(|partition| draft.replicas(partition).first()).for_each(|leader| counts[*leader] += 1);
        counts
    };
    let mut in_all = count(draft, 0..draft.partitions.len());
    let mut topic = 0..0;
    for partitions in draft.partitions.chunk_by(|one, next| one.name.topic == next.name.topic) {
        topic = topic.end..topic.end + partitions.len();
        let mut in_topic = count(draft, topic.clone());
        for partition in topic.clone() {
            let replicas = draft.replicas(partition);
            if !draft.is_free(partition)
                || !replicas.iter().any(|broker| draft.is_new(partition, *broker))
                || !draft.is_open(replicas[0])
            {
                continue;
            }
            in_topic[replicas[0]] -= 1;
            in_all[replicas[0]] -= 1;
            let candidates = replicas.iter().copied().filter(|broker| draft.may_lead(partition, *broker));
            let leader =
                candidates.min_by_key(|broker| (in_topic[*broker], in_all[*broker])).expect("a new replica may lead");
            in_topic[leader] += 1;
            in_all[leader] += 1;
            draft.prefer(partition, leader);
        }
    }
}

impl Handovers {
    fn enter(&mut self, draft: &Draft<'_>, partition: usize) {
        let Some((&leader, followers)) = draft.replicas(partition).split_first() else { return };
        self.counts[leader] += 1;
        for &follower in followers.iter().filter(|it| draft.is_free(partition) && draft.may_lead(partition, **it)) {
            self.offers[leader].entry(follower).or_default().push(partition);
        }
    }

    /// Passes one leadership to the nearest broker that has at least two fewer.
    fn relieve(&mut self, draft: &mut Draft<'_>, start: usize) -> bool {
        let mut reached_by: Vec<Option<usize>> = vec![None; self.counts.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            for (&to, partitions) in &mut self.offers[from] {
                while partitions.pop_if(|partition| draft.replicas(*partition)[0] != from).is_some() {}
                if to != start && reached_by[to].is_none() && !partitions.is_empty() {
                    reached_by[to] = partitions.last().copied();
                    queue.push_back(to);
                }
            }
            let emptiest = queue.iter().copied().min_by_key(|broker| self.counts[*broker]);
            let Some(mut to) = emptiest.filter(|to| self.counts[*to] + 2 <= self.counts[start]) else { continue };
            while let Some(partition) = reached_by[to] {
                let leader = draft.replicas(partition)[0];
                self.counts[leader] -= 1;
                draft.prefer(partition, to);
                self.enter(draft, partition);
                to = leader;
            }
            return true;
        }
        false
    }
}
