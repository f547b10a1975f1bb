//! The state that the records of `__remote_log_metadata` describe.
//!
//! A segment's state only moves forward. Writers repeat records after a timeout, and two leaders may write at once. So
//! a record that does not fit the state is normal, and changes nothing.

use super::records::{SegmentState, TierRecord};
use super::segment_list::{ListedSegment, SegmentKey, SegmentList};
use base::{ColdSort, Offset, PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId};
use tier_link::{RemoteSegment, SegmentId, SegmentOrigin};

/// Kafka's DELETE_PARTITION_FINISHED.
const PARTITION_DELETED: i8 = 2;

#[derive(Debug, Default)]
pub struct TierCatalog {
    partitions: SortedMap<PartitionId, PartitionCatalog>,
}

/// What a record has done to the list of a partition's readable segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListChange {
    /// The record has changed a segment that is not readable.
    Same,
    Added(SegmentKey),
    Removed(SegmentKey),
    Replaced,
}

impl TierCatalog {
    /// Takes the next value of a partition of the topic. It skips a value that is malformed or does not fit the state.
    pub fn apply_value(&mut self, value: &[u8]) {
        if let Ok(record) = TierRecord::decode(value) {
            self.apply(record);
        }
    }

    /// Like `apply_value`, for a caller that has decoded the value.
    pub fn apply_record(&mut self, record: TierRecord) {
        self.apply(record);
    }

    /// `None` if the record changes nothing.
    pub(crate) fn apply(&mut self, record: TierRecord) -> Option<ListChange> {
        let partition = record.partition()?;
        match record {
            TierRecord::Segment(segment) => {
                let new =
                    || PartitionCatalog { partition, topic_name: segment.topic_name.clone(), ..Default::default() };
                self.partitions.entry(partition).or_insert_with(new).add(ListedSegment::new(segment))
            }
            TierRecord::Update(update) => self.partitions.get_mut(&partition)?.update(update.id, update.state),
            TierRecord::PartitionDeletion(record) if record.remote_partition_delete_state == PARTITION_DELETED => {
                self.partitions.get_mut(&partition)?.delete_all();
                Some(ListChange::Replaced)
            }
            TierRecord::PartitionDeletion(_) | TierRecord::Snapshot(_) => None,
        }
    }

    pub fn partition(&self, id: PartitionId) -> Option<&PartitionCatalog> {
        self.partitions.get(&id)
    }

    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionCatalog)> {
        self.partitions.iter().map(|(id, partition)| (*id, partition))
    }

    pub(crate) fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = PartitionId> {
        let first = PartitionId { topic, index: PartitionIndex(0) };
        self.partitions.range(first..).map(|(id, _)| *id).take_while(move |id| id.topic == topic)
    }
}

#[derive(Debug, Default)]
pub struct PartitionCatalog {
    partition: PartitionId,
    topic_name: String,
    started: SegmentList,
    finished: SegmentList,
    deleting: SegmentList,
    /// The end of each segment in the three lists.
    ends: SortedMap<SegmentId, Offset>,
    /// These ids stay, so that a late duplicate brings no segment back.
    deleted: SortedSet<SegmentId>,
    /// The largest end of a finished segment whose deletion has started.
    deleted_end: Offset,
    /// The largest end of a restored segment, and the smallest base of any other.
    restored_end: Offset,
    own_base: Option<Offset>,
}

impl PartitionCatalog {
    pub fn topic_name(&self) -> &str {
        &self.topic_name
    }

    /// All segments whose deletion is not finished, in the order of their offsets.
    pub fn segments(&self) -> impl Iterator<Item = (RemoteSegment, SegmentState)> {
        let lists = self.lists().into_iter();
        let mut all: Vec<_> = lists.flat_map(|(list, state)| list.iter().map(move |it| (it, state))).collect();
        all.cold_sort_by_key(|(segment, _)| (segment.base, segment.key()));
        all.into_iter().map(|(segment, state)| (self.to_remote(segment), state))
    }

    pub fn state(&self, id: SegmentId) -> Option<SegmentState> {
        let Some(&end) = self.ends.get(&id) else {
            return self.deleted.contains(&id).then_some(SegmentState::DeleteFinished);
        };
        self.lists().into_iter().find_map(|(list, state)| list.get(SegmentKey { end, id }).map(|_| state))
    }

    /// Where the segments of two leaders overlap, both count.
    pub fn finished_bytes(&self) -> u64 {
        self.finished.bytes()
    }

    pub(crate) fn started(&self) -> &SegmentList {
        &self.started
    }

    pub(crate) fn finished(&self) -> &SegmentList {
        &self.finished
    }

    pub(crate) fn deleting(&self) -> &SegmentList {
        &self.deleting
    }

    /// The segments whose deletion has not started.
    pub(crate) fn undeleted(&self) -> impl Iterator<Item = &ListedSegment> {
        self.finished.iter().chain(self.started.iter())
    }

    pub(crate) fn has_objects(&self) -> bool {
        !self.ends.is_empty()
    }

    /// How many segments the partition has ever had.
    pub(crate) fn segments_seen(&self) -> usize {
        self.ends.len() + self.deleted.len()
    }

    pub(crate) fn deleted_end(&self) -> Offset {
        self.deleted_end
    }

    /// The end of a restore that is complete, and that no other segment has followed yet.
    pub(crate) fn finished_restore(&self) -> Option<Offset> {
        let last = self.finished.iter().next_back().filter(|_| self.own_base.is_none())?;
        (last.origin == SegmentOrigin::Restored { is_last: true }).then_some(last.end)
    }

    /// A producer has written to the log before the restore was adopted. The log then has other records at the
    /// restored offsets, perhaps under the same epoch.
    pub(crate) fn is_void(&self, segment: &ListedSegment) -> bool {
        segment.is_restored() && self.is_restore_void()
    }

    pub(crate) fn to_remote(&self, segment: &ListedSegment) -> RemoteSegment {
        segment.to_remote(&self.topic_name, self.partition)
    }

    fn is_restore_void(&self) -> bool {
        self.own_base.is_some_and(|base| base < self.restored_end)
    }

    fn lists(&self) -> [(&SegmentList, SegmentState); 3] {
        [
            (&self.started, SegmentState::CopyStarted),
            (&self.finished, SegmentState::CopyFinished),
            (&self.deleting, SegmentState::DeleteStarted),
        ]
    }

    fn add(&mut self, segment: ListedSegment) -> Option<ListChange> {
        if self.state(segment.id).is_some() {
            return None;
        }
        let was_void = self.is_restore_void();
        if segment.is_restored() {
            self.restored_end = self.restored_end.max(segment.end);
        } else {
            self.own_base = Some(self.own_base.map_or(segment.base, |base| base.min(segment.base)));
        }
        self.ends.insert(segment.id, segment.end);
        self.started.insert(segment);
        Some(if was_void == self.is_restore_void() { ListChange::Same } else { ListChange::Replaced })
    }

    fn update(&mut self, id: SegmentId, state: SegmentState) -> Option<ListChange> {
        let key = SegmentKey { end: *self.ends.get(&id)?, id };
        match state {
            SegmentState::CopyStarted => None,
            SegmentState::CopyFinished => {
                let segment = self.started.remove(key)?;
                let change = if self.is_void(&segment) { ListChange::Same } else { ListChange::Added(key) };
                self.finished.insert(segment);
                Some(change)
            }
            SegmentState::DeleteStarted => {
                if let Some(segment) = self.started.remove(key) {
                    self.deleting.insert(segment);
                    return Some(ListChange::Same);
                }
                self.deleting.insert(self.finished.remove(key)?);
                self.deleted_end = self.deleted_end.max(key.end);
                Some(ListChange::Removed(key))
            }
            SegmentState::DeleteFinished => {
                self.deleting.remove(key)?;
                self.ends.remove(&id);
                self.deleted.insert(id);
                Some(ListChange::Same)
            }
        }
    }

    fn delete_all(&mut self) {
        self.deleted.extend(std::mem::take(&mut self.ends).into_keys());
        self.started = SegmentList::default();
        self.finished = SegmentList::default();
        self.deleting = SegmentList::default();
    }
}
