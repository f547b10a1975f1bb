//! Sets Kafka's replication throttles for the running moves, and removes them afterwards.
//!
//! Kafka's APIs have no place for a tool's own state. So each number that is written here begins with zeros, which
//! brokers ignore. They tell a later process which throttles and reassignments are its own, and which the operator's.

use crate::model::{Move, PartitionName};
use base::{SortedMap, SortedSet};
use wire::KafkaString;

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// Who has written a throttle. The value is the number of leading zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initiator {
    Command = 1,
    Controller = 2,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ThrottleHolder {
    Node(i32),
    Topic(KafkaString),
}

/// The leader and follower throttles of each topic or node. A node without its own rate inherits the cluster's default.
/// The throttler edits only the holders in this map.
pub type StoredThrottles = SortedMap<ThrottleHolder, [Option<String>; 2]>;

/// The operations of IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThrottleEdit {
    pub holder: ThrottleHolder,
    pub(super) side: usize,
    pub(super) operation: Operation,
    pub(super) value: Option<String>,
}

impl ThrottleHolder {
    /// The settings for leaders and for followers.
    pub fn settings(&self) -> [&'static str; 2] {
        match self {
            ThrottleHolder::Node(_) => ["leader.replication.throttled.rate", "follower.replication.throttled.rate"],
            ThrottleHolder::Topic(_) => {
                ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"]
            }
        }
    }

    /// Kafka's type and name of the resource.
    pub fn resource(&self) -> (i8, KafkaString) {
        match self {
            ThrottleHolder::Node(id) => (4, id.to_string().into()),
            ThrottleHolder::Topic(name) => (2, name.clone()),
        }
    }
}

impl Initiator {
    /// Who has written this rate, or this entry of a list. `None` stands for the operator.
    pub fn of_value(text: &str) -> Option<Initiator> {
        let number = text.split(':').next()?;
        let zeros = number.len().saturating_sub(number.trim_start_matches('0').len().max(1));
        [Initiator::Command, Initiator::Controller].into_iter().find(|initiator| *initiator as usize == zeros)
    }

    /// The partitions for which this initiator has throttled new replicas, with the brokers of those replicas.
    pub fn marked_replicas(self, stored: &StoredThrottles) -> SortedMap<PartitionName, Vec<i32>> {
        let mut marked: SortedMap<PartitionName, Vec<i32>> = SortedMap::new();
        for (holder, values) in stored {
            let ThrottleHolder::Topic(topic) = holder else { continue };
            for (index, node) in entries(&values[FOLLOWER]).filter_map(|entry| self.own_replica(entry)) {
                marked.entry(PartitionName { topic: topic.clone(), index }).or_default().push(node);
            }
        }
        marked
    }

    /// The partition and the broker of an entry.
    fn own_replica(self, entry: &str) -> Option<(i32, i32)> {
        let (index, node) = entry.split_once(':').filter(|_| Initiator::of_value(entry) == Some(self))?;
        Some((index.parse().ok()?, node.parse().ok()?))
    }

    /// A rate in bytes per second, as this initiator writes it.
    pub fn marked_rate(self, rate: u64) -> String {
        format!("{}{}", self.zeros(), rate.min(i64::MAX as u64))
    }

    fn zeros(self) -> &'static str {
        &"00"[..self as usize]
    }
}

fn entries(list: &Option<String>) -> impl Iterator<Item = &str> {
    list.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|entry| !entry.is_empty())
}

pub struct Throttler {
    initiator: Initiator,
    rate: String,
    /// The entries that each topic needs, and the nodes that need a rate. A topic stays until its entries are gone.
    wanted: SortedMap<ThrottleHolder, [SortedSet<String>; 2]>,
    /// The nodes that have shown this rate. If they show another later, a newer command has set it.
    rated: SortedSet<ThrottleHolder>,
}

impl Throttler {
    pub fn new(initiator: Initiator, rate: u64) -> Throttler {
        let mut throttler =
            Throttler { initiator, rate: String::new(), wanted: SortedMap::new(), rated: SortedSet::new() };
        throttler.set_rate(rate);
        throttler
    }

    pub fn set_rate(&mut self, rate: u64) {
        self.rate = self.initiator.marked_rate(rate);
        self.rated.clear();
    }

    /// Notes what the moves need. Returns the holders to read for `additions` and `removals`.
    pub fn cover(&mut self, running: &mut dyn Iterator<Item = &Move>) -> Vec<ThrottleHolder> {
        self.wanted.retain(|holder, _| matches!(holder, ThrottleHolder::Topic(_)));
        self.wanted.values_mut().flatten().for_each(SortedSet::clear);
        for planned in running.filter(|planned| planned.added().next().is_some()) {
            let entry = |node: i32| format!("{}{}:{node}", self.initiator.zeros(), planned.name.index);
            let lists = self.wanted.entry(ThrottleHolder::Topic(planned.name.topic.clone())).or_default();
            // Each old replica may become the leader.
            lists[LEADER].extend(planned.from.iter().copied().map(entry));
            lists[FOLLOWER].extend(planned.added().map(entry));
            for node in planned.from.iter().chain(&planned.to) {
                self.wanted.entry(ThrottleHolder::Node(*node)).or_default();
            }
        }
        self.wanted.keys().cloned().collect()
    }

    pub fn additions(&mut self, stored: &StoredThrottles) -> Vec<ThrottleEdit> {
        let mut edits = Vec::new();
        for (holder, wanted) in &self.wanted {
            let Some(values) = stored.get(holder) else { continue };
            for (side, value) in values.iter().enumerate() {
                let (operation, value) = match holder {
                    ThrottleHolder::Node(_) => (Operation::Set, self.missing_rate(holder, value.as_deref())),
                    ThrottleHolder::Topic(_) => (Operation::Append, missing_entries(&wanted[side], value)),
                };
                edits.extend(value.is_some().then(|| ThrottleEdit { holder: holder.clone(), side, operation, value }));
            }
            if values.iter().flatten().any(|value| *value == self.rate) {
                self.rated.insert(holder.clone());
            }
        }
        edits
    }

    /// The operator's rate wins over a command's, and that wins over the controller's.
    fn missing_rate(&self, node: &ThrottleHolder, stored: Option<&str>) -> Option<String> {
        let gives_way = |stored: &str| match Initiator::of_value(stored) {
            Some(Initiator::Controller) => true,
            Some(Initiator::Command) => self.initiator == Initiator::Command && !self.rated.contains(node),
            None => false,
        };
        stored.is_none_or(|stored| stored != self.rate && gives_way(stored)).then(|| self.rate.clone())
    }

    /// Removes this initiator's entries of partitions that neither move nor are about to. If none remains, it removes
    /// the rates too. Send these edits before the additions, in another request.
    pub fn removals(
        &mut self,
        stored: &StoredThrottles,
        is_moving: &dyn Fn(&PartitionName) -> bool,
    ) -> Vec<ThrottleEdit> {
        let mut edits = Vec::new();
        let mut needs_rates = self.wanted.values().any(|lists| !lists[FOLLOWER].is_empty());
        // Topics come first in this order.
        for (holder, values) in stored.iter().rev() {
            for (side, value) in values.iter().enumerate() {
                let mut obsolete: Vec<&str> =
                    entries(value).filter(|it| Initiator::of_value(it) == Some(self.initiator)).collect();
                let own = obsolete.len();
                obsolete.retain(|entry| match (holder, self.initiator.own_replica(entry)) {
                    (ThrottleHolder::Topic(topic), Some((index, _))) => {
                        !self.wanted.get(holder).is_some_and(|lists| lists[side].contains(*entry))
                            && !is_moving(&PartitionName { topic: topic.clone(), index })
                    }
                    _ => !needs_rates,
                });
                needs_rates |= obsolete.len() < own;
                let (operation, value) = match obsolete.len() {
                    0 => continue,
                    count if count == entries(value).count() => (Operation::Delete, None),
                    _ => (Operation::Subtract, Some(obsolete.join(","))),
                };
                edits.push(ThrottleEdit { holder: holder.clone(), side, operation, value });
            }
        }
        self.wanted.retain(|holder, lists| {
            matches!(holder, ThrottleHolder::Node(_))
                || !lists[FOLLOWER].is_empty()
                || edits.iter().any(|edit| edit.holder == *holder)
        });
        edits
    }
}

fn missing_entries(wanted: &SortedSet<String>, stored: &Option<String>) -> Option<String> {
    let stored: SortedSet<&str> = entries(stored).collect();
    let missing: Vec<&str> = wanted.iter().map(String::as_str).filter(|entry| !stored.contains(entry)).collect();
    (!missing.is_empty() && !stored.contains("*")).then(|| missing.join(","))
}
