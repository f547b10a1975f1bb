//! A list in chunks. It never moves its items, so a list with millions of them grows without a long turn.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut, Range};

const CHUNK_ITEMS: usize = 4096;

#[derive(Clone, Debug)]
pub struct ChunkedList<T> {
    /// All but the first are full, and none is empty.
    older: VecDeque<VecDeque<T>>,
    older_len: usize,
    /// It is empty only if the list is.
    newest: VecDeque<T>,
}

impl<T> Default for ChunkedList<T> {
    fn default() -> ChunkedList<T> {
        ChunkedList { older: VecDeque::new(), older_len: 0, newest: VecDeque::new() }
    }
}

impl<T> ChunkedList<T> {
    pub fn len(&self) -> usize {
        self.older_len + self.newest.len()
    }

    pub fn back(&self) -> Option<&T> {
        self.newest.back()
    }

    pub fn back_mut(&mut self) -> Option<&mut T> {
        self.newest.back_mut()
    }

    pub fn get(&self, index: usize) -> Option<&T> {
        (index < self.len()).then(|| &self[index])
    }

    pub fn range(&self, indexes: Range<usize>) -> impl ExactSizeIterator<Item = &T> + Clone {
        indexes.map(|index| &self[index])
    }

    /// Returns the number of leading items for which `holds` is true.
    pub fn partition_point(&self, holds: impl Fn(&T) -> bool) -> usize {
        let chunk = self.older.partition_point(|chunk| chunk.back().is_some_and(&holds));
        let before = self.older_len.saturating_sub((self.older.len() - chunk) * CHUNK_ITEMS);
        before + self.older.get(chunk).unwrap_or(&self.newest).partition_point(holds)
    }

    pub fn push_back(&mut self, item: T) {
        if self.newest.len() == CHUNK_ITEMS {
            self.older.push_back(std::mem::replace(&mut self.newest, VecDeque::with_capacity(CHUNK_ITEMS)));
            self.older_len += CHUNK_ITEMS;
        }
        self.newest.push_back(item);
    }

    pub fn drop_front(&mut self, mut count: usize) {
        self.older_len = self.older_len.saturating_sub(count);
        while let Some(chunk) = self.older.pop_front_if(|chunk| chunk.len() <= count) {
            count -= chunk.len();
        }
        self.older.front_mut().unwrap_or(&mut self.newest).drain(..count);
    }

    pub fn truncate(&mut self, len: usize) {
        while len <= self.older_len
            && let Some(chunk) = self.older.pop_back()
        {
            self.older_len -= chunk.len();
            self.newest = chunk;
        }
        self.newest.truncate(len - self.older_len);
    }

    /// The chunk of an item in `older`, and the item's index in that chunk.
    fn find_older(&self, index: usize) -> (usize, usize) {
        let later = self.older_len - 1 - index;
        let chunk = self.older.len() - 1 - later / CHUNK_ITEMS;
        (chunk, self.older[chunk].len() - 1 - later % CHUNK_ITEMS)
    }
}

impl<T> Index<usize> for ChunkedList<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        if index >= self.older_len {
            return &self.newest[index - self.older_len];
        }
        let (chunk, at) = self.find_older(index);
        &self.older[chunk][at]
    }
}

impl<T> IndexMut<usize> for ChunkedList<T> {
    fn index_mut(&mut self, index: usize) -> &mut T {
        if index >= self.older_len {
            return &mut self.newest[index - self.older_len];
        }
        let (chunk, at) = self.find_older(index);
        &mut self.older[chunk][at]
    }
}

impl<T> FromIterator<T> for ChunkedList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> ChunkedList<T> {
        let mut items = items.into_iter();
        let mut list = ChunkedList { newest: items.by_ref().take(CHUNK_ITEMS).collect(), ..ChunkedList::default() };
        items.for_each(|item| list.push_back(item));
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    #[test]
    fn it_has_the_items_of_a_plain_list() {
        let mut random = Random::from_seed(1);
        let mut list = ChunkedList::default();
        let mut plain = 0..0;
        for _ in 0..300 {
            let count = [1, CHUNK_ITEMS, random.below(3 * CHUNK_ITEMS as u64) as usize][random.below(3) as usize];
            match random.below(4) {
                0 => {
                    list.drop_front(count.min(plain.len()));
                    plain.start += count.min(plain.len());
                }
                1 => {
                    plain.end -= count.min(plain.len());
                    list.truncate(plain.len());
                }
                _ => {
                    (plain.end..plain.end + count).for_each(|item| list.push_back(item));
                    plain.end += count;
                }
            }
            assert!(list.range(0..list.len()).copied().eq(plain.clone()));
            assert_eq!(list.back().copied(), plain.clone().next_back());
            let below = random.below(plain.len() as u64 + 1) as usize;
            assert_eq!(list.partition_point(|item| *item < plain.start + below), below);
        }
    }
}
