//! The index entries of an extent: those from its index blocks, and those in memory.

use nvme_format::index::IndexEntry;

/// Index entries in two parts, as if they were one list.
#[derive(Clone, Copy)]
pub struct EntryList<'a> {
    head: &'a [IndexEntry],
    tail: &'a [IndexEntry],
}

impl<'a> EntryList<'a> {
    pub fn new(head: &'a [IndexEntry], tail: &'a [IndexEntry]) -> EntryList<'a> {
        EntryList { head, tail }
    }

    pub fn len(&self) -> usize {
        self.head.len() + self.tail.len()
    }

    pub fn get(&self, index: usize) -> Option<&'a IndexEntry> {
        match self.head.get(index) {
            Some(entry) => Some(entry),
            None => self.tail.get(index - self.head.len()),
        }
    }

    /// Returns the last of the leading entries for which `holds` is true.
    pub fn last_with(&self, holds: impl FnMut(&IndexEntry) -> bool) -> Option<&'a IndexEntry> {
        self.get(self.partition_point(holds).checked_sub(1)?)
    }

    /// Returns the index of the next entry with a higher offset, or the length. The entries of one batch share their offset.
    pub fn end_of_group(&self, index: usize) -> usize {
        let offset_at = |index| self.get(index).map(|entry| entry.offset);
        (index + 1..self.len()).find(|next| offset_at(*next) > offset_at(index)).unwrap_or(self.len())
    }

    pub fn iter(&self) -> impl Iterator<Item = &'a IndexEntry> {
        self.head.iter().chain(self.tail)
    }

    /// Returns the number of leading entries for which `holds` is true.
    pub fn partition_point(&self, mut holds: impl FnMut(&IndexEntry) -> bool) -> usize {
        let in_head = self.head.partition_point(&mut holds);
        if in_head < self.head.len() { in_head } else { in_head + self.tail.partition_point(holds) }
    }
}
