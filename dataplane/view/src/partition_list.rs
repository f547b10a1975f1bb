//! The partitions of a topic, in chunks that views share. A failover changes a large topic in many small steps, and
//! each step copies only the chunks that it changes.

use base::{ColdSort, PartitionIndex};
use link::ViewPartition;
use std::sync::Arc;

const CHUNK: usize = 128;

/// Sorted by index. All chunks but the last are full.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionList {
    chunks: Vec<Arc<Vec<ViewPartition>>>,
}

impl PartitionList {
    pub fn len(&self) -> usize {
        self.chunks.split_last().map_or(0, |(last, full)| full.len() * CHUNK + last.len())
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &ViewPartition> {
        (0..self.len()).map(|position| &self[position])
    }

    pub(crate) fn find(&self, index: PartitionIndex) -> Option<&ViewPartition> {
        // Unless the indexes have gaps, each is the position of its partition.
        let position = index.0 as usize;
        let usual = self.chunks.get(position / CHUNK).and_then(|chunk| chunk.get(position % CHUNK));
        usual.filter(|partition| partition.index == index).or_else(|| Some(&self[self.search(index).ok()?]))
    }

    /// The position of the partition, or the one at which it belongs.
    fn search(&self, index: PartitionIndex) -> Result<usize, usize> {
        let number = self.chunks.partition_point(|chunk| chunk[0].index <= index).checked_sub(1).ok_or(0usize)?;
        let found = self.chunks[number].binary_search_by_key(&index, |partition| partition.index);
        found.map(|at| number * CHUNK + at).map_err(|at| number * CHUNK + at)
    }

    /// Adds the partition, or replaces the one with its index.
    pub(crate) fn put(&mut self, mut partition: ViewPartition) {
        let position = match self.search(partition.index) {
            Ok(position) => return *self.at_mut(position) = partition,
            Err(position) => position,
        };
        for later in position..self.len() {
            std::mem::swap(self.at_mut(later), &mut partition);
        }
        match self.chunks.last_mut().filter(|last| last.len() < CHUNK) {
            Some(last) => Arc::make_mut(last).push(partition),
            None => self.chunks.push(Arc::new(vec![partition])),
        }
    }

    fn at_mut(&mut self, position: usize) -> &mut ViewPartition {
        &mut Arc::make_mut(&mut self.chunks[position / CHUNK])[position % CHUNK]
    }
}

impl std::ops::Index<usize> for PartitionList {
    type Output = ViewPartition;

    fn index(&self, position: usize) -> &ViewPartition {
        &self.chunks[position / CHUNK][position % CHUNK]
    }
}

impl From<Vec<ViewPartition>> for PartitionList {
    fn from(mut partitions: Vec<ViewPartition>) -> PartitionList {
        partitions.cold_sort_by_key(|partition| partition.index);
        let count = partitions.len().div_ceil(CHUNK);
        let mut rest = partitions.into_iter();
        PartitionList { chunks: (0..count).map(|_| Arc::new(rest.by_ref().take(CHUNK).collect())).collect() }
    }
}
