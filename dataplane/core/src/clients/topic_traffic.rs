//! The traffic of each topic on one core: what producers have appended to its partitions, and what consumers have
//! fetched over its connections. A total stays as long as its topic exists, also when the partitions move away.

use base::{SortedMap, TopicId};
use link::{TopicUsage, USAGE_PAGE_ITEMS};
use std::ops::Bound::{Excluded, Unbounded};

/// For each new topic, so many old ones are checked. Deleted topics thus go faster than new ones come, without a timer.
const CHECKS_A_NEW_TOPIC: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct TopicTraffic {
    totals: SortedMap<TopicId, TopicUsage>,
    last_checked: TopicId,
}

impl TopicTraffic {
    pub(crate) fn add(&mut self, topic: TopicId, usage: TopicUsage, exists: impl Fn(TopicId) -> bool) {
        if let Some(total) = self.totals.get_mut(&topic) {
            *total += usage;
            return;
        }
        for _ in 0..CHECKS_A_NEW_TOPIC {
            let later = self.totals.range((Excluded(self.last_checked), Unbounded)).next();
            let Some((&next, _)) = later.or_else(|| self.totals.first_key_value()) else { break };
            self.last_checked = next;
            if !exists(next) {
                self.totals.remove(&next);
            }
        }
        self.totals.insert(topic, usage);
    }

    /// The totals of some topics from this one on, and the topic at which to continue. Some may be deleted.
    pub(crate) fn page(&self, from: TopicId) -> (Vec<(TopicId, TopicUsage)>, Option<TopicId>) {
        let mut totals = self.totals.range(from..).map(|(topic, total)| (*topic, *total));
        let page = totals.by_ref().take(USAGE_PAGE_ITEMS).collect();
        (page, totals.next().map(|(topic, _)| topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Random, Uuid};

    #[test]
    fn deleted_topics_do_not_pile_up_and_the_others_keep_their_totals() {
        let mut random = Random::from_seed(1);
        let mut new_topic = || TopicId(Uuid::random(&mut random));
        let lasting: Vec<TopicId> = (0..50).map(|_| new_topic()).collect();
        let one = TopicUsage { fetched_bytes: 1, ..TopicUsage::default() };
        let mut traffic = TopicTraffic::default();
        for topic in lasting.iter().cycle().take(5000) {
            traffic.add(*topic, one, |topic| lasting.contains(&topic));
            traffic.add(new_topic(), one, |topic| lasting.contains(&topic));
            assert!(traffic.totals.len() <= 100);
        }
        assert!(lasting.iter().all(|topic| traffic.totals[topic].fetched_bytes == 100));
    }
}
