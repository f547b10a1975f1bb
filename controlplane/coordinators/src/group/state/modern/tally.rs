//! Counts of things that several members may have. A count does not depend on the order of the records. That matters
//! while a compacted log is loaded, because two members may then hold the same partition for a moment.

use crate::messages::TopicLookup;
use assignors::group_hash;
use base::{IdMap, PartitionId, SortedMap};
use std::borrow::Borrow;
use std::collections::hash_map::Entry;
use wire::KafkaString;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Add,
    Remove,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tally<T>(SortedMap<T, u32>);

impl<T> Default for Tally<T> {
    fn default() -> Self {
        Tally(SortedMap::new())
    }
}

impl<T: Clone + Ord> Tally<T> {
    /// Returns true if the key has appeared or disappeared.
    pub fn count(&mut self, key: &T, direction: Direction) -> bool {
        match (direction, self.0.get_mut(key)) {
            (Direction::Add, None) => return self.0.insert(key.clone(), 1).is_none(),
            (Direction::Add, Some(count)) => *count += 1,
            (Direction::Remove, Some(1)) => return self.0.remove(key).is_some(),
            (Direction::Remove, Some(count)) => *count -= 1,
            (Direction::Remove, None) => unreachable!("a key is removed only as often as it was added"),
        }
        false
    }

    pub fn of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        T: Borrow<Q>,
    {
        self.0.get(key).map_or(0, |count| *count as usize)
    }

    pub fn keys(&self) -> impl Iterator<Item = &T> {
        self.0.keys()
    }
}

/// As `Tally`, but faster. The first member of a group gets all its partitions in one event.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionTally(IdMap<PartitionId, u32>);

impl PartitionTally {
    pub fn count<'a>(&mut self, partitions: impl Iterator<Item = &'a PartitionId>, direction: Direction) {
        if direction == Direction::Add {
            self.0.reserve(partitions.size_hint().0);
        }
        for partition in partitions {
            match (direction, self.0.entry(*partition)) {
                (Direction::Add, entry) => *entry.or_default() += 1,
                (Direction::Remove, Entry::Occupied(entry)) if *entry.get() == 1 => _ = entry.remove(),
                (Direction::Remove, Entry::Occupied(entry)) => *entry.into_mut() -= 1,
                (Direction::Remove, Entry::Vacant(_)) => unreachable!("a partition is removed only after it was added"),
            }
        }
        // A change removes the old partitions and then adds the new ones. The memory limit counts only what remains.
        if direction == Direction::Add && self.0.capacity() > 4 * self.0.len() {
            self.0.shrink_to_fit();
        }
    }

    pub fn of(&self, partition: &PartitionId) -> usize {
        self.0.get(partition).map_or(0, |count| *count as usize)
    }
}

/// The topics that a group subscribes to.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicTally {
    names: Tally<KafkaString>,
    /// A revision of the cluster's topics, with the hash that `names` had then.
    hash: Option<(i64, i64)>,
}

impl TopicTally {
    pub fn count(&mut self, names: &[KafkaString], direction: Direction) {
        for name in names {
            if self.names.count(name, direction) {
                self.hash = None;
            }
        }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.names.of(name) > 0
    }

    pub fn names(&self) -> impl Iterator<Item = &KafkaString> {
        self.names.keys()
    }

    /// Changes when a subscribed topic appears, disappears or gets more partitions (KIP-1101).
    pub fn hash(&mut self, topics: &dyn TopicLookup) -> i64 {
        self.hash.take_if(|(revision, _)| *revision != topics.revision());
        let hashes = self.names.keys().filter_map(|name| topics.hash(name));
        self.hash.get_or_insert_with(|| (topics.revision(), group_hash(hashes))).1
    }
}
