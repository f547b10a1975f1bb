//! An ordered map that takes little time to compile.
//!
//! It has the methods of `BTreeMap` that Pollux needs. The compiler generates a map's code anew for each type of key and
//! value, and with `BTreeMap` that is 30 % of all our generated code.
//!
//! The map is a B+ tree of two levels: a vector of leaves, each a sorted vector of entries. An insertion or a removal
//! moves entries within one leaf, and now and then the leaves within the root. Leaves grow with the map, so both
//! costs grow with the cube root of its length.

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::ops::{Bound, Index, RangeBounds};
use std::{fmt, mem, vec};

/// A leaf of a small map holds about so many bytes.
const LEAF_BYTES: usize = 1024;

#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// No leaf is empty, except the only one: a map that fills and empties again and again allocates only once.
    leaves: Vec<Vec<(K, V)>>,
    len: usize,
}

/// Where an entry is, or would be inserted. `index` may be the length of the leaf.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    leaf: usize,
    index: usize,
}

impl Position {
    const START: Position = Position { leaf: 0, index: 0 };
}

impl<K, V> SortedMap<K, V> {
    /// No leaf splits below this length, and neighbours with half of it together are joined.
    const LEAF_LEN: usize = match size_of::<(K, V)>() {
        0..=16 => 64,
        size @ 17..128 => LEAF_BYTES / size.next_power_of_two(),
        _ => 8,
    };

    pub const fn new() -> Self {
        SortedMap { leaves: Vec::new(), len: 0 }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.leaves.first()?.first()?;
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.leaves.last()?.last()?;
        Some((key, value))
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.is_empty() { None } else { Some(OccupiedEntry { map: self, position: Position::START }) }
    }

    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let Position { leaf, index } = self.end();
        Some(OccupiedEntry { map: self, position: Position { leaf, index: index.checked_sub(1)? } })
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        Some(self.first_entry()?.remove_entry())
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        Some(self.last_entry()?.remove_entry())
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut position = Position::START;
        while let Some((key, value)) = self.next_entry(&mut position) {
            if keep(key, value) {
                position.index += 1;
            } else {
                self.remove_at(&mut position);
            }
        }
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { entries: Range { front: &[], leaves: &self.leaves, back: &[] }, len: self.len }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { entries: RangeMut { front: &mut [], leaves: &mut self.leaves, back: &mut [] }, len: self.len }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys { entries: self.iter().entries, len: self.len }
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values { entries: self.iter().entries, len: self.len }
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        let IterMut { entries, len } = self.iter_mut();
        ValuesMut { entries, len }
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        let IntoIter { entries, len } = self.into_iter();
        IntoKeys { entries, len }
    }

    pub fn into_values(self) -> IntoValues<K, V> {
        let IntoIter { entries, len } = self.into_iter();
        IntoValues { entries, len }
    }

    /// The position after the last entry.
    fn end(&self) -> Position {
        match self.leaves.as_slice() {
            [] => Position::START,
            [before @ .., last] => Position { leaf: before.len(), index: last.len() },
        }
    }

    fn at(&self, position: Position) -> &(K, V) {
        &self.leaves.as_slice()[position.leaf].as_slice()[position.index]
    }

    fn at_mut(&mut self, position: Position) -> &mut (K, V) {
        &mut self.leaves.as_mut_slice()[position.leaf].as_mut_slice()[position.index]
    }

    /// The first entry at or after `position`, which it moves there.
    fn next_entry(&mut self, position: &mut Position) -> Option<&mut (K, V)> {
        if *position >= self.end() {
            return None;
        }
        if position.index == self.leaves.as_slice()[position.leaf].len() {
            *position = Position { leaf: position.leaf + 1, index: 0 };
        }
        Some(self.at_mut(*position))
    }

    /// Returns where the entry is now.
    fn insert_at(&mut self, mut position: Position, entry: (K, V)) -> Position {
        if self.leaves.is_empty() {
            self.leaves.insert(0, Vec::new());
        }
        let count = self.leaves.len();
        let leaf = &mut self.leaves.as_mut_slice()[position.leaf];
        let len = leaf.len();
        if len >= Self::LEAF_LEN && is_worth_splitting(len, size_of::<(K, V)>(), count) {
            // Rising keys leave full leaves behind.
            let is_last = position == Position { leaf: count - 1, index: len };
            let middle = if is_last { len } else { len / 2 };
            let right = leaf.split_off(middle);
            self.leaves.insert(position.leaf + 1, right);
            if position.index >= middle {
                position = Position { leaf: position.leaf + 1, index: position.index - middle };
            }
        }
        self.leaves.as_mut_slice()[position.leaf].insert(position.index, entry);
        self.len += 1;
        position
    }

    /// Afterwards, `position` lies between the neighbours of the removed entry.
    fn remove_at(&mut self, position: &mut Position) -> (K, V) {
        let leaves = self.leaves.as_mut_slice();
        let entry = leaves[position.leaf].remove(position.index);
        self.len -= 1;
        if leaves.len() > 1 && leaves[position.leaf].len() < Self::LEAF_LEN / 2 {
            self.join_with_neighbour(position);
        }
        entry
    }

    /// Keeps the memory of a shrinking map in proportion to its length.
    fn join_with_neighbour(&mut self, position: &mut Position) {
        let leaves = self.leaves.as_mut_slice();
        let Position { leaf, index } = *position;
        let len = leaves[leaf].len();
        let room = Self::LEAF_LEN / 2 - len;
        let removed = if len == 0 {
            leaf
        } else if leaf > 0 && leaves[leaf - 1].len() <= room {
            *position = Position { leaf: leaf - 1, index: leaves[leaf - 1].len() + index };
            leaf
        } else if leaf + 1 < leaves.len() && leaves[leaf + 1].len() <= room {
            leaf + 1
        } else {
            return;
        };
        let mut entries = self.leaves.remove(removed);
        if len > 0 {
            self.leaves.as_mut_slice()[removed - 1].append(&mut entries);
        }
    }

    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let leaves = self.leaves.as_slice();
        if leaves.is_empty() {
            return Err(Position::START);
        }
        let mut leaf = 0;
        let mut end = leaves.len();
        while leaf + 1 < end {
            let middle = (leaf + end) / 2;
            match leaves[middle].as_slice()[0].0.borrow().cmp(key) {
                Ordering::Greater => end = middle,
                Ordering::Less | Ordering::Equal => leaf = middle,
            }
        }
        let entries = leaves[leaf].as_slice();
        let mut index = 0;
        let mut end = entries.len();
        while index < end {
            let middle = (index + end) / 2;
            match entries[middle].0.borrow().cmp(key) {
                Ordering::Greater => end = middle,
                Ordering::Less => index = middle + 1,
                Ordering::Equal => return Ok(Position { leaf, index: middle }),
            }
        }
        Err(Position { leaf, index })
    }

    /// The position before `key`, or after it.
    fn beside<Q: Ord + ?Sized>(&self, key: &Q, is_after: bool) -> Position
    where
        K: Borrow<Q>,
    {
        match self.search(key) {
            Ok(Position { leaf, index }) => Position { leaf, index: index + usize::from(is_after) },
            Err(position) => position,
        }
    }

    fn start_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Position
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Unbounded => Position::START,
            Bound::Included(key) => self.beside(key, false),
            Bound::Excluded(key) => self.beside(key, true),
        }
    }

    fn end_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Position
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Unbounded => self.end(),
            Bound::Included(key) => self.beside(key, true),
            Bound::Excluded(key) => self.beside(key, false),
        }
    }

    fn between(&self, start: Position, end: Position) -> Range<'_, K, V> {
        if start >= end {
            return Range { front: &[], leaves: &[], back: &[] };
        }
        match &self.leaves[start.leaf..end.leaf + 1] {
            [first, leaves @ .., last] => Range { front: &first[start.index..], leaves, back: &last[..end.index] },
            only => Range { front: &only[0][start.index..end.index], leaves: &[], back: &[] },
        }
    }

    fn between_mut(&mut self, start: Position, end: Position) -> RangeMut<'_, K, V> {
        if start >= end {
            return RangeMut { front: &mut [], leaves: &mut [], back: &mut [] };
        }
        match &mut self.leaves[start.leaf..end.leaf + 1] {
            [first, leaves @ .., last] => {
                RangeMut { front: &mut first[start.index..], leaves, back: &mut last[..end.index] }
            }
            only => RangeMut { front: &mut only[0][start.index..end.index], leaves: &mut [], back: &mut [] },
        }
    }
}

/// A leaf splits once in `len` insertions, and that moves the root. So it splits if that costs less than the longer
/// leaf would.
#[inline]
fn is_worth_splitting(len: usize, entry_size: usize, leaves: usize) -> bool {
    len * len * entry_size.max(1) >= 2 * leaves * size_of::<Vec<u8>>()
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        Some(&self.at(position).1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        Some(&mut self.at_mut(position).1)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        let (key, value) = self.at(position);
        Some((key, value))
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    /// If the map has the key already, it keeps its own copy of the key.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(position) => Some(mem::replace(&mut self.at_mut(position).1, value)),
            Err(position) => {
                self.insert_at(position, (key, value));
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.search(&key) {
            Ok(position) => Entry::Occupied(OccupiedEntry { map: self, position }),
            Err(position) => Entry::Vacant(VacantEntry { map: self, position, key }),
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(mut position) = self.search(key) else { return None };
        Some(self.remove_at(&mut position).1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(mut position) = self.search(key) else { return None };
        Some(self.remove_at(&mut position))
    }

    /// A range that ends before it starts is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        self.between(self.start_of(range.start_bound()), self.end_of(range.end_bound()))
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        self.between_mut(self.start_of(range.start_bound()), self.end_of(range.end_bound()))
    }

    /// Removes and yields the chosen entries of the range. Those that the iterator has not reached stay.
    pub fn extract_if<R, F>(&mut self, range: R, is_chosen: F) -> ExtractIf<'_, K, V, R, F>
    where
        R: RangeBounds<K>,
        F: FnMut(&K, &mut V) -> bool,
    {
        ExtractIf { position: self.start_of(range.start_bound()), map: self, range, is_chosen }
    }

    /// Takes out the entries from `key` on.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let Position { leaf, index } = self.beside(key, false);
        if (Position { leaf, index }) == self.end() {
            return Self::new();
        }
        if (Position { leaf, index }) == Position::START {
            return mem::take(self);
        }
        let mut leaves = self.leaves.split_off(leaf + usize::from(index > 0));
        if index > 0 && index < self.leaves[leaf].len() {
            leaves.insert(0, self.leaves[leaf].split_off(index));
        }
        let mut len = 0;
        for leaf in &leaves {
            len += leaf.len();
        }
        self.len -= len;
        SortedMap { leaves, len }
    }

    /// Moves all entries of `other` here. Its values replace those with the same key.
    pub fn append(&mut self, other: &mut Self) {
        if self.is_empty() {
            mem::swap(self, other);
        } else {
            self.extend(mem::take(other));
        }
    }
}

// ---- Entries

pub enum Entry<'a, K, V> {
    Occupied(OccupiedEntry<'a, K, V>),
    Vacant(VacantEntry<'a, K, V>),
}

pub struct OccupiedEntry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    position: Position,
}

pub struct VacantEntry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    position: Position,
    key: K,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(value),
        }
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(value()),
        }
    }

    pub fn or_insert_with_key(self, value: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let value = value(&entry.key);
                entry.insert(value)
            }
        }
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(V::default()),
        }
    }

    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Entry::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }

    pub fn insert_entry(self, value: V) -> OccupiedEntry<'a, K, V> {
        match self {
            Entry::Occupied(mut entry) => {
                *entry.get_mut() = value;
                entry
            }
            Entry::Vacant(entry) => entry.insert_entry(value),
        }
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.at(self.position).0
    }

    pub fn get(&self) -> &V {
        &self.map.at(self.position).1
    }

    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.at_mut(self.position).1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.at_mut(self.position).1
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    pub fn remove_entry(mut self) -> (K, V) {
        self.map.remove_at(&mut self.position)
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.key
    }

    pub fn insert(self, value: V) -> &'a mut V {
        let position = self.map.insert_at(self.position, (self.key, value));
        &mut self.map.at_mut(position).1
    }

    pub fn insert_entry(self, value: V) -> OccupiedEntry<'a, K, V> {
        OccupiedEntry { position: self.map.insert_at(self.position, (self.key, value)), map: self.map }
    }
}

// ---- Iterators. They have no `fold` or `try_fold` of their own, which the compiler would generate for each closure.

/// The entries that remain are those of `front`, of `leaves` and of `back`.
pub struct Range<'a, K, V> {
    front: &'a [(K, V)],
    leaves: &'a [Vec<(K, V)>],
    back: &'a [(K, V)],
}

pub struct RangeMut<'a, K, V> {
    front: &'a mut [(K, V)],
    leaves: &'a mut [Vec<(K, V)>],
    back: &'a mut [(K, V)],
}

macro_rules! range_iterator {
    ($range:ident, $value:ty) => {
        impl<'a, K, V> Iterator for $range<'a, K, V> {
            type Item = (&'a K, $value);

            #[inline]
            fn next(&mut self) -> Option<Self::Item> {
                if self.front.is_empty() {
                    self.front = match mem::take(&mut self.leaves) {
                        [] => mem::take(&mut self.back),
                        [leaf, rest @ ..] => {
                            self.leaves = rest;
                            leaf
                        }
                    };
                }
                let [(key, value), rest @ ..] = mem::take(&mut self.front) else { return None };
                self.front = rest;
                Some((key, value))
            }

            fn last(mut self) -> Option<Self::Item> {
                self.next_back()
            }
        }

        impl<K, V> DoubleEndedIterator for $range<'_, K, V> {
            #[inline]
            fn next_back(&mut self) -> Option<Self::Item> {
                if self.back.is_empty() {
                    self.back = match mem::take(&mut self.leaves) {
                        [] => mem::take(&mut self.front),
                        [rest @ .., leaf] => {
                            self.leaves = rest;
                            leaf
                        }
                    };
                }
                let [rest @ .., (key, value)] = mem::take(&mut self.back) else { return None };
                self.back = rest;
                Some((key, value))
            }
        }
    };
}
range_iterator!(Range, &'a V);
range_iterator!(RangeMut, &'a mut V);

/// Like `Range`, for the entries of a map that is consumed.
struct OwnedEntries<K, V> {
    front: vec::IntoIter<(K, V)>,
    leaves: vec::IntoIter<Vec<(K, V)>>,
    back: vec::IntoIter<(K, V)>,
}

impl<K, V> OwnedEntries<K, V> {
    fn next(&mut self) -> Option<(K, V)> {
        if self.front.len() == 0 {
            let Some(leaf) = self.leaves.next() else { return self.back.next() };
            self.front = leaf.into_iter();
        }
        self.front.next()
    }

    fn next_back(&mut self) -> Option<(K, V)> {
        if self.back.len() == 0 {
            let Some(leaf) = self.leaves.next_back() else { return self.front.next_back() };
            self.back = leaf.into_iter();
        }
        self.back.next_back()
    }
}

/// An iterator over a whole map, which knows its length and yields a part of each entry.
macro_rules! map_iterator {
    ($name:ident<$($life:lifetime,)? K, V>, $entries:ty, $item:ty, $entry:pat => $part:expr) => {
        pub struct $name<$($life,)? K, V> {
            entries: $entries,
            len: usize,
        }

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                let $entry = self.entries.next()?;
                self.len -= 1;
                Some($part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.len, Some(self.len))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($life,)? K, V> DoubleEndedIterator for $name<$($life,)? K, V> {
            #[inline]
            fn next_back(&mut self) -> Option<$item> {
                let $entry = self.entries.next_back()?;
                self.len -= 1;
                Some($part)
            }
        }

        impl<$($life,)? K, V> ExactSizeIterator for $name<$($life,)? K, V> {}
    };
}
map_iterator!(Iter<'a, K, V>, Range<'a, K, V>, (&'a K, &'a V), entry => entry);
map_iterator!(Keys<'a, K, V>, Range<'a, K, V>, &'a K, (key, _) => key);
map_iterator!(Values<'a, K, V>, Range<'a, K, V>, &'a V, (_, value) => value);
map_iterator!(IterMut<'a, K, V>, RangeMut<'a, K, V>, (&'a K, &'a mut V), entry => entry);
map_iterator!(ValuesMut<'a, K, V>, RangeMut<'a, K, V>, &'a mut V, (_, value) => value);
map_iterator!(IntoIter<K, V>, OwnedEntries<K, V>, (K, V), entry => entry);
map_iterator!(IntoKeys<K, V>, OwnedEntries<K, V>, K, (key, _) => key);
map_iterator!(IntoValues<K, V>, OwnedEntries<K, V>, V, (_, value) => value);

/// `derive` would require that keys and values are `Clone`.
macro_rules! cloneable {
    ($($name:ident { $($field:ident),* })*) => {
        $(impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                $name { $($field: Clone::clone(&self.$field)),* }
            }
        })*
    };
}
cloneable! { Range { front, leaves, back } Iter { entries, len } Keys { entries, len } Values { entries, len } }

#[must_use = "entries are only removed as the iterator advances"]
pub struct ExtractIf<'a, K, V, R, F> {
    map: &'a mut SortedMap<K, V>,
    position: Position,
    range: R,
    is_chosen: F,
}

impl<K: Ord, V, R: RangeBounds<K>, F: FnMut(&K, &mut V) -> bool> Iterator for ExtractIf<'_, K, V, R, F> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        while let Some((key, value)) = self.map.next_entry(&mut self.position) {
            match self.range.end_bound() {
                Bound::Included(end) if *key > *end => break,
                Bound::Excluded(end) if *key >= *end => break,
                _ if (self.is_chosen)(key, value) => return Some(self.map.remove_at(&mut self.position)),
                _ => self.position.index += 1,
            }
        }
        None
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        let leaves = self.leaves.into_iter();
        let entries = OwnedEntries { front: Vec::new().into_iter(), leaves, back: Vec::new().into_iter() };
        IntoIter { entries, len: self.len }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}

// ---- The usual traits. Equality, order, hash and encoding depend on the entries, and not on their leaves.

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(*key, *value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        if self.len != other.len {
            return false;
        }
        let mut others = other.iter();
        for entry in self {
            if others.next() != Some(entry) {
                return false;
            }
        }
        true
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        for entry in self {
            entry.hash(state);
        }
    }
}

impl<K: Serialize, V: Serialize> Serialize for SortedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Deserialize<'de> for SortedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MapVisitor(PhantomData))
    }
}

struct MapVisitor<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for MapVisitor<K, V> {
    type Value = SortedMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut map = SortedMap::new();
        while let Some((key, value)) = entries.next_entry()? {
            map.insert(key, value);
        }
        Ok(map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Random, SortedSet};
    use std::collections::{BTreeMap, BTreeSet};

    /// Large entries make leaves of eight, so that small maps split and join often.
    type Value = [u64; 16];

    fn bounds(random: &mut Random, keys: u64) -> (Bound<u64>, Bound<u64>) {
        let start = random.below(keys);
        let end = start + 1 + random.below(keys / 4 + 1);
        let mut bound = |key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][random.below(3) as usize];
        (bound(start), bound(end))
    }

    /// Takes from both ends at random.
    fn same<I: DoubleEndedIterator>(
        random: &mut Random,
        mut ours: I,
        mut theirs: impl DoubleEndedIterator<Item = I::Item>,
    ) where
        I::Item: PartialEq + fmt::Debug,
    {
        loop {
            let (item, expected) = match random.chance(1, 2) {
                true => (ours.next(), theirs.next()),
                false => (ours.next_back(), theirs.next_back()),
            };
            assert_eq!(item, expected);
            if item.is_none() {
                return;
            }
        }
    }

    fn step(random: &mut Random, keys: u64, ours: &mut SortedMap<u64, Value>, theirs: &mut BTreeMap<u64, Value>) {
        let key = random.below(keys);
        let value = [random.next_u64(); 16];
        let range = bounds(random, keys);
        match random.below(100) {
            0..50 => assert_eq!(ours.insert(key, value), theirs.insert(key, value)),
            50..65 => assert_eq!(ours.entry(key).or_insert(value), theirs.entry(key).or_insert(value)),
            65..80 => assert_eq!(ours.remove(&key), theirs.remove(&key)),
            80..83 => assert_eq!(ours.pop_first(), theirs.pop_first()),
            83..86 => assert_eq!(ours.pop_last(), theirs.pop_last()),
            86..90 => same(random, ours.range(range), theirs.range(range)),
            90..93 => same(random, ours.range_mut(range), theirs.range_mut(range)),
            93 => same(random, ours.clone().into_iter(), theirs.clone().into_iter()),
            94..96 => {
                let count = random.below(keys / 8 + 1) as usize;
                let is_chosen = |key: &u64, _: &mut Value| key % 8 != value[0] % 8;
                assert!(
                    ours.extract_if(range, is_chosen).take(count).eq(theirs.extract_if(range, is_chosen).take(count))
                );
            }
            96 => {
                ours.retain(|key, _| key % 7 != value[0] % 7);
                theirs.retain(|key, _| key % 7 != value[0] % 7);
            }
            _ => {
                let (mut our_rest, mut their_rest) = (ours.split_off(&key), theirs.split_off(&key));
                check(&our_rest, &their_rest);
                check(ours, theirs);
                ours.append(&mut our_rest);
                theirs.append(&mut their_rest);
                assert!(our_rest.is_empty());
            }
        }
        assert_eq!(ours.get(&key), theirs.get(&key));
    }

    fn check(ours: &SortedMap<u64, Value>, theirs: &BTreeMap<u64, Value>) {
        assert!(ours.keys().eq(theirs.keys()));
        assert_eq!(ours.iter().len(), theirs.len());
        assert_eq!(ours.first_key_value(), theirs.first_key_value());
        assert_eq!(ours.last_key_value(), theirs.last_key_value());
        assert!(ours.leaves.len() == 1 || ours.leaves.iter().all(|leaf| !leaf.is_empty()));
    }

    #[test]
    fn it_answers_as_the_standard_map_does() {
        for (seed, keys) in [3, 20, 100, 600].into_iter().enumerate() {
            let mut random = Random::from_seed(seed as u64);
            let (mut ours, mut theirs) = (SortedMap::new(), BTreeMap::new());
            for _ in 0..4000 {
                step(&mut random, keys, &mut ours, &mut theirs);
                check(&ours, &theirs);
            }
            assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
        }
    }

    #[test]
    fn the_set_answers_as_the_standard_set_does() {
        let mut random = Random::from_seed(1);
        for _ in 0..500 {
            let mut values = || -> Vec<u64> { (0..random.below(6)).map(|_| random.below(6)).collect() };
            let (left, right) = (values(), values());
            let ours = [&left, &right].map(|values| SortedSet::from_iter(values.iter().copied()));
            let theirs = [&left, &right].map(|values| BTreeSet::from_iter(values.iter().copied()));
            assert!(ours[0].difference(&ours[1]).eq(theirs[0].difference(&theirs[1])));
            assert!((&ours[0] | &ours[1]).into_iter().eq(&theirs[0] | &theirs[1]));
            assert!((&ours[0] & &ours[1]).into_iter().eq(&theirs[0] & &theirs[1]));
            assert_eq!(ours[0].is_subset(&ours[1]), theirs[0].is_subset(&theirs[1]));
            assert_eq!(ours[0].is_disjoint(&ours[1]), theirs[0].is_disjoint(&theirs[1]));
            assert_eq!(ours[0].cmp(&ours[1]), theirs[0].cmp(&theirs[1]));
            assert_eq!(ours[0] == ours[1], theirs[0] == theirs[1]);
            assert_eq!(format!("{:?}", ours[0]), format!("{:?}", theirs[0]));
        }
    }

    #[test]
    fn leaves_grow_with_the_map_and_are_joined_when_it_shrinks() {
        let mut map: SortedMap<u64, Value> = (0..100_000).map(|key| (key, [key; 16])).collect();
        assert!(map.leaves.len() < 4000, "{} leaves", map.leaves.len());
        assert!(map.leaves.iter().all(|leaf| leaf.len() <= 64));
        map.retain(|key, _| key % 100 == 0);
        assert!(map.leaves.len() <= map.len() / 2, "{} leaves", map.leaves.len());
    }

    #[test]
    fn a_map_that_is_emptied_keeps_its_leaf() {
        let mut map = SortedMap::from([(1, 1)]);
        let leaf = map.leaves[0].as_ptr();
        map.remove(&1);
        map.insert(2, 2);
        assert_eq!(map.leaves[0].as_ptr(), leaf);
    }
}
