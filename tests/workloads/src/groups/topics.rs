//! The topics that members read, and the subscriptions to them.

use super::terms::Partition;
use crate::{Checked, Violation, pick};
use base::{Random, SortedMap, SortedSet, Uuid};

pub const ORDERS: &str = "orders";
const EVENTS_A: &str = "events-a";
const EVENTS_B: &str = "events-b";
pub const RETURNS: &str = "returns";
/// These exist before the first member starts.
pub const FIRST_TOPICS: [&str; 2] = [ORDERS, EVENTS_A];
/// These appear during a run.
pub const LATE_TOPICS: [&str; 2] = [RETURNS, EVENTS_B];
/// The coordinator creates this topic for the streams group.
pub const REPARTITION: &str = "streams-counts-repartition";

const NAME_LISTS: [&[&str]; 5] = [&[ORDERS], &[ORDERS], &[ORDERS, EVENTS_A], &[ORDERS, RETURNS], &[EVENTS_B]];
/// Each pattern with the topics that it matches. A pattern must match a whole name.
const PATTERNS: [(&str, &[&str]); 3] =
    [("events-.*", &[EVENTS_A, EVENTS_B]), ("(ord|events-a|ret\\w+)", &[EVENTS_A, RETURNS]), (".*-b", &[EVENTS_B])];

/// Finds the topic that a response names.
pub fn topic_named(name: &str) -> Checked<&'static str> {
    let mut all = FIRST_TOPICS.into_iter().chain(LATE_TOPICS).chain([REPARTITION]);
    all.find(|topic| *topic == name).ok_or_else(|| Violation(format!("no member subscribes to the topic {name}")))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub names: Vec<&'static str>,
    /// Empty if there is none.
    pub pattern: &'static str,
}

impl Subscription {
    pub fn to_names(names: &[&'static str]) -> Subscription {
        Subscription { names: names.to_vec(), pattern: "" }
    }

    pub fn some(allows_pattern: bool, random: &mut Random) -> Subscription {
        let mut subscription = Subscription::to_names(pick(random, &NAME_LISTS));
        if allows_pattern && random.chance(1, 3) {
            subscription.pattern = pick(random, &PATTERNS).0;
            subscription.names.retain(|_| random.chance(1, 3));
        }
        subscription
    }

    /// The topics that the subscription covers, whether they exist or not.
    pub fn topics(&self) -> SortedSet<&'static str> {
        let matches = PATTERNS.iter().filter(|(pattern, _)| *pattern == self.pattern).flat_map(|(_, topics)| *topics);
        self.names.iter().chain(matches).copied().collect()
    }
}

/// The newest metadata that any node has shown. All members share it.
#[derive(Debug, Default)]
pub struct Catalog {
    ids: SortedMap<String, Uuid>,
    partition_counts: SortedMap<Uuid, i32>,
}

impl Catalog {
    pub fn on_topic(&mut self, name: &str, id: Uuid) {
        self.ids.insert(name.to_owned(), id);
    }

    pub fn on_partition(&mut self, topic: Uuid, index: i32) {
        let count = self.partition_counts.entry(topic).or_default();
        *count = (*count).max(index + 1);
    }

    pub fn has_id(&self, id: Uuid) -> bool {
        self.ids.values().any(|known| *known == id)
    }

    /// Zero if the topic is not known yet.
    pub fn id(&self, topic: &str) -> Uuid {
        self.ids.get(topic).copied().unwrap_or(Uuid::ZERO)
    }

    pub fn name(&self, id: Uuid) -> Checked<&'static str> {
        let entry = self.ids.iter().find(|(_, known)| **known == id);
        topic_named(entry.ok_or_else(|| Violation(format!("no topic has the id {id}")))?.0)
    }

    /// Zero if the topic does not exist.
    pub fn partition_count(&self, topic: &str) -> i32 {
        self.ids.get(topic).and_then(|id| self.partition_counts.get(id)).copied().unwrap_or_default()
    }

    pub fn partitions(&self, topic: &'static str) -> impl Iterator<Item = Partition> {
        (0..self.partition_count(topic)).map(move |index| Partition { topic, index })
    }

    /// Rises whenever a topic appears or grows.
    pub fn version(&self) -> i32 {
        self.partition_counts.values().sum()
    }
}
