//! The offsets of all groups of a shard: the committed ones, and those that open transactions will commit.

use super::records::{Commit, CommitKey};
use crate::transaction_terms::ProducerIdentity;
use base::{PartitionIndex, ProducerEpoch, ProducerId, SortedMap, SortedSet};
use wire::KafkaString;

pub(crate) type TopicOffsets<V = Commit> = SortedMap<PartitionIndex, V>;
pub(crate) type GroupOffsets<V = Commit> = SortedMap<KafkaString, TopicOffsets<V>>;

/// Offsets, or other values, by group, topic and partition. No inner map is empty.
#[derive(Clone, Debug, PartialEq)]
struct OffsetTable<V = Commit> {
    groups: SortedMap<KafkaString, GroupOffsets<V>>,
    /// Each topic with each group that has values for it, so that deleting a topic does not visit all groups.
    groups_by_topic: SortedSet<(KafkaString, KafkaString)>,
}

impl<V> Default for OffsetTable<V> {
    fn default() -> Self {
        OffsetTable { groups: SortedMap::new(), groups_by_topic: SortedSet::new() }
    }
}

impl<V> OffsetTable<V> {
    pub fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&V> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    pub fn group(&self, group: &str) -> Option<&GroupOffsets<V>> {
        self.groups.get(group)
    }

    pub fn put(&mut self, key: &CommitKey, value: V) -> Option<V> {
        self.partitions_for(key).insert(key.partition, value)
    }

    /// The caller has to add a value, because no map may stay empty.
    fn partitions_for(&mut self, key: &CommitKey) -> &mut TopicOffsets<V> {
        let topics = self.groups.entry(key.group.clone()).or_default();
        topics.entry(key.topic.clone()).or_insert_with(|| {
            self.groups_by_topic.insert((key.topic.clone(), key.group.clone()));
            TopicOffsets::new()
        })
    }

    pub fn remove(&mut self, key: &CommitKey) -> Option<V> {
        let topics = self.groups.get_mut(&key.group)?;
        let partitions = topics.get_mut(&key.topic)?;
        let removed = partitions.remove(&key.partition);
        if partitions.is_empty() {
            topics.remove(&key.topic);
            let was_listed = self.groups_by_topic.remove(&(key.topic.clone(), key.group.clone()));
            debug_assert!(was_listed, "`partitions_for` lists each topic of a group");
        }
        if topics.is_empty() {
            self.groups.remove(&key.group);
        }
        removed
    }

    pub fn iter(&self) -> impl Iterator<Item = (CommitKey, &V)> {
        self.groups.iter().flat_map(|(group, topics)| entries_of(group, topics))
    }

    fn of_topic<'a>(&'a self, topic: &'a KafkaString) -> impl Iterator<Item = (CommitKey, &'a V)> {
        let from_topic = self.groups_by_topic.range((topic.clone(), KafkaString::default())..);
        from_topic.take_while(move |(listed, _)| listed == topic).flat_map(move |(_, group)| {
            let key = move |partition| CommitKey { group: group.clone(), topic: topic.clone(), partition };
            self.groups[group][topic].iter().map(move |(partition, value)| (key(*partition), value))
        })
    }

    pub fn keys_of(&self, group: &str) -> impl Iterator<Item = CommitKey> {
        let found = self.groups.get_key_value(group).into_iter();
        found.flat_map(|(group, topics)| entries_of(group, topics)).map(|(key, _)| key)
    }
}

fn entries_of<'a, V>(group: &'a KafkaString, topics: &'a GroupOffsets<V>) -> impl Iterator<Item = (CommitKey, &'a V)> {
    topics.iter().flat_map(move |(topic, partitions)| {
        partitions.iter().map(move |(partition, value)| {
            (CommitKey { group: group.clone(), topic: topic.clone(), partition: *partition }, value)
        })
    })
}

/// The producers whose open transactions will commit an offset for a partition. No set is empty.
impl OffsetTable<SortedSet<ProducerId>> {
    fn add_producer(&mut self, key: &CommitKey, producer: ProducerId) {
        self.partitions_for(key).entry(key.partition).or_default().insert(producer);
    }

    fn remove_producer(&mut self, key: &CommitKey, producer: ProducerId) {
        let mut producers = self.remove(key).unwrap_or_default();
        producers.remove(&producer);
        if !producers.is_empty() {
            self.put(key, producers);
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CommittedOffsets {
    committed: OffsetTable,
    /// The offsets that open transactions will commit, by the producer of the transaction.
    pending: SortedMap<ProducerId, OffsetTable>,
    /// The same by partition, so that no request has to look into every open transaction.
    producers: OffsetTable<SortedSet<ProducerId>>,
    /// The epoch of each open transaction.
    epochs: SortedMap<ProducerId, ProducerEpoch>,
}

/// What a commit inside a transaction has replaced. `undo_pending` restores it.
#[derive(Debug)]
pub(crate) struct ReplacedPending {
    producer: ProducerId,
    /// `None` if the commit has opened the transaction.
    epoch: Option<ProducerEpoch>,
    key: CommitKey,
    commit: Option<Commit>,
}

impl ReplacedPending {
    pub fn key(&self) -> &CommitKey {
        &self.key
    }
}

/// A transaction that a marker has ended, with the offsets that it has replaced. `reopen` restores both.
#[derive(Debug)]
pub(crate) struct EndedTransaction {
    producer: ProducerIdentity,
    pending: OffsetTable,
    replaced: Vec<ReplacedOffsets>,
}

/// The offsets that a record replaced. `undo` restores them.
#[derive(Debug)]
pub(crate) struct ReplacedOffsets {
    key: CommitKey,
    committed: Option<Commit>,
    /// A tombstone also removes the offsets that open transactions will commit for the partition.
    pending: Vec<(ProducerId, Commit)>,
}

impl ReplacedOffsets {
    pub fn key(&self) -> &CommitKey {
        &self.key
    }
}

impl CommittedOffsets {
    pub fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&Commit> {
        self.committed.get(group, topic, partition)
    }

    /// All committed offsets of a group.
    pub fn of_group(&self, group: &str) -> Option<&GroupOffsets> {
        self.committed.group(group)
    }

    /// The groups that have offsets, committed or in open transactions. A group may appear several times.
    pub fn groups(&self) -> impl Iterator<Item = &KafkaString> {
        std::iter::once(&self.committed).chain(self.pending.values()).flat_map(|table| table.groups.keys())
    }

    /// Applies a commit, or a tombstone if `commit` is `None`.
    pub fn apply(&mut self, key: CommitKey, commit: Option<Commit>) -> ReplacedOffsets {
        match commit {
            Some(commit) => {
                let committed = self.committed.put(&key, commit);
                ReplacedOffsets { key, committed, pending: Vec::new() }
            }
            None => {
                let committed = self.committed.remove(&key);
                let mut pending = Vec::new();
                for producer in self.producers.remove(&key).unwrap_or_default() {
                    let commit = self.pending.get_mut(&producer).and_then(|table| table.remove(&key));
                    pending.push((producer, commit.expect("`producers` names only offsets that are pending")));
                }
                ReplacedOffsets { key, committed, pending }
            }
        }
    }

    pub fn undo(&mut self, before: ReplacedOffsets) {
        let ReplacedOffsets { key, committed, pending } = before;
        for (producer, commit) in pending {
            self.pending.entry(producer).or_default().put(&key, commit);
            self.producers.add_producer(&key, producer);
        }
        match committed {
            Some(commit) => self.committed.put(&key, commit),
            None => self.committed.remove(&key),
        };
    }

    pub fn put_pending(&mut self, producer: ProducerIdentity, key: CommitKey, commit: Commit) -> ReplacedPending {
        let epoch = self.epochs.insert(producer.id, producer.epoch);
        let commit = self.pending.entry(producer.id).or_default().put(&key, commit);
        self.producers.add_producer(&key, producer.id);
        ReplacedPending { producer: producer.id, epoch, key, commit }
    }

    pub fn undo_pending(&mut self, ReplacedPending { producer, epoch, key, commit }: ReplacedPending) {
        if commit.is_none() {
            self.producers.remove_producer(&key, producer);
        }
        let Some(epoch) = epoch else {
            self.epochs.remove(&producer);
            self.pending.remove(&producer);
            return;
        };
        self.epochs.insert(producer, epoch);
        let table = self.pending.get_mut(&producer).expect("later records were undone first");
        match commit {
            Some(commit) => table.put(&key, commit),
            None => table.remove(&key),
        };
    }

    /// The epoch under which a producer has committed offsets in its open transaction.
    pub fn open_epoch(&self, producer: ProducerId) -> Option<ProducerEpoch> {
        self.epochs.get(&producer).copied()
    }

    /// Ends a transaction, if it has offsets here. An offset that was committed after the transaction's own record
    /// stays.
    pub fn end_transaction(&mut self, id: ProducerId, committed: bool) -> Option<EndedTransaction> {
        let (epoch, pending) = self.epochs.remove(&id).zip(self.pending.remove(&id))?;
        let mut replaced = Vec::new();
        for (key, commit) in pending.iter() {
            self.producers.remove_producer(&key, id);
            let newer = self.committed.get(&key.group, &key.topic, key.partition);
            if committed && newer.is_none_or(|newer| newer.record < commit.record) {
                replaced.push(self.apply(key, Some(commit.clone())));
            }
        }
        Some(EndedTransaction { producer: ProducerIdentity { id, epoch }, pending, replaced })
    }

    pub fn reopen(&mut self, EndedTransaction { producer, pending, replaced }: EndedTransaction) {
        replaced.into_iter().for_each(|replaced| self.undo(replaced));
        self.epochs.insert(producer.id, producer.epoch);
        pending.iter().for_each(|(key, _)| self.producers.add_producer(&key, producer.id));
        self.pending.insert(producer.id, pending);
    }

    /// Whether an open transaction will commit an offset for this partition.
    pub fn is_pending(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.producers.get(group, topic, partition).is_some()
    }

    pub fn has_open_transaction(&self, group: &str) -> bool {
        self.producers.group(group).is_some()
    }

    /// The partitions for which a group has offsets, those with committed offsets first.
    pub fn keys_of(&self, group: &str) -> Vec<CommitKey> {
        let is_new = |key: &CommitKey| self.get(group, &key.topic, key.partition).is_none();
        self.committed.keys_of(group).chain(self.producers.keys_of(group).filter(is_new)).collect()
    }

    /// The partitions of a topic for which any group has an offset that `filter` selects.
    pub fn keys_of_topic(&self, topic: &KafkaString, filter: impl Fn(&Commit) -> bool) -> Vec<CommitKey> {
        let tables = std::iter::once(&self.committed).chain(self.pending.values());
        let found = tables.flat_map(|table| table.of_topic(topic)).filter(|(_, commit)| filter(commit));
        let keys: SortedSet<CommitKey> = found.map(|(key, _)| key).collect();
        keys.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, WallMillis};

    fn key(partition: i32) -> CommitKey {
        CommitKey { group: "g".into(), topic: "t".into(), partition: PartitionIndex(partition) }
    }

    /// An offset whose record has the same offset in the log.
    fn commit(offset: i64) -> Commit {
        Commit {
            offset,
            leader_epoch: None,
            metadata: KafkaString::default(),
            committed_at: WallMillis(0),
            expires_at: None,
            topic: None,
            record: Offset(offset),
        }
    }

    fn committed(offsets: &CommittedOffsets) -> Option<i64> {
        offsets.get("g", "t", PartitionIndex(0)).map(|commit| commit.offset)
    }

    #[test]
    fn undoing_a_tombstone_restores_committed_and_pending_offsets() {
        let mut offsets = CommittedOffsets::default();
        offsets.apply(key(0), Some(commit(1)));
        offsets.put_pending(ProducerIdentity::new(7, 0), key(0), commit(2));
        let before = offsets.clone();
        let replaced = offsets.apply(key(0), None);
        assert_eq!((committed(&offsets), offsets.is_pending("g", "t", PartitionIndex(0))), (None, false));
        offsets.undo(replaced);
        assert_eq!(offsets, before);
    }

    #[test]
    fn an_offset_is_pending_while_any_transaction_has_it() {
        let mut offsets = CommittedOffsets::default();
        let is_pending = |offsets: &CommittedOffsets| [0, 1].map(|at| offsets.is_pending("g", "t", PartitionIndex(at)));
        let mut undos = Vec::new();
        for (producer, partition) in [(7, 0), (7, 0), (7, 1), (8, 0)] {
            let before = offsets.clone();
            undos.push((before, offsets.put_pending(ProducerIdentity::new(producer, 0), key(partition), commit(1))));
        }
        assert_eq!(offsets.keys_of("g"), [key(0), key(1)]);
        let first = offsets.end_transaction(ProducerId(7), true).expect("it is open");
        assert_eq!((is_pending(&offsets), offsets.keys_of("g")), ([true, false], vec![key(0), key(1)]));
        let second = offsets.end_transaction(ProducerId(8), false).expect("it is open");
        assert!(!offsets.has_open_transaction("g"));
        [second, first].into_iter().for_each(|ended| offsets.reopen(ended));
        assert_eq!(is_pending(&offsets), [true, true]);
        for (before, replaced) in undos.into_iter().rev() {
            offsets.undo_pending(replaced);
            assert_eq!(offsets, before);
        }
    }

    #[test]
    fn a_transaction_does_not_replace_a_later_commit() {
        for (later, expected) in [(1, 2), (3, 3)] {
            let mut offsets = CommittedOffsets::default();
            offsets.put_pending(ProducerIdentity::new(7, 0), key(0), commit(2));
            offsets.apply(key(0), Some(commit(later)));
            offsets.end_transaction(ProducerId(7), true);
            assert_eq!((committed(&offsets), offsets.has_open_transaction("g")), (Some(expected), false));
        }
    }

    #[test]
    fn the_offsets_of_a_topic_are_found_in_all_groups_and_transactions() {
        let of = |group: &str, topic: &str| CommitKey { group: group.into(), topic: topic.into(), ..key(0) };
        let mut offsets = CommittedOffsets::default();
        for key in [of("", "t"), of("a", "s"), of("a", "t"), of("b", "t"), of("b", "tt")] {
            offsets.apply(key, Some(commit(1)));
        }
        offsets.put_pending(ProducerIdentity::new(7, 0), of("c", "t"), commit(2));
        offsets.apply(of("a", "t"), None);
        assert_eq!(offsets.keys_of_topic(&"t".into(), |_| true), [of("", "t"), of("b", "t"), of("c", "t")]);
    }
}
