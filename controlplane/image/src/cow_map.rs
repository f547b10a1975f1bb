//! A sorted copy-on-write map. It is a B+ tree whose clones share all nodes. Cloning costs one reference count. The
//! next write copies the few nodes on its path, as long as another clone uses them. So the controller can keep many
//! images of a million partitions.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

const NODE_MAX: usize = 64;

enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    /// The children, each with its smallest key. Never empty.
    Inner(Vec<(K, Arc<Node<K, V>>)>),
}

impl<K: Clone, V: Clone> Clone for Node<K, V> {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(entries) => Node::Leaf(with_room(entries)),
            Node::Inner(children) => Node::Inner(with_room(children)),
        }
    }
}

/// Copies a node that is about to be written, with room for one more entry. Otherwise inserting would copy it again.
fn with_room<T: Clone>(from: &[T]) -> Vec<T> {
    let mut copy = Vec::with_capacity(from.len() + 1);
    copy.extend_from_slice(from);
    copy
}

pub struct CowMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

/// A sorted copy-on-write set.
pub type CowSet<K> = CowMap<K, ()>;

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        CowMap { root: None, len: 0 }
    }
}

impl<K, V> Clone for CowMap<K, V> {
    fn clone(&self) -> Self {
        CowMap { root: self.root.clone(), len: self.len }
    }
}

impl<K, V> CowMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter { path: Vec::new() };
        iter.path.extend(self.root.as_deref().map(|node| (node, 0)));
        iter
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Whether both maps share the same tree. If so, they are equal. If not, they may still be equal.
    pub fn is_same(&self, other: &Self) -> bool {
        match (&self.root, &other.root) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            (a, b) => a.is_none() && b.is_none(),
        }
    }
}

/// The position of the child that may contain the key.
fn child_of<K: Borrow<Q>, Q: Ord + ?Sized, V>(children: &[(K, Arc<Node<K, V>>)], key: &Q) -> usize {
    children.partition_point(|(first, _)| first.borrow() <= key).saturating_sub(1)
}

impl<K: Ord, V> CowMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Inner(children) => node = &children[child_of(children, key)].1,
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
                    return Some(&entries[at].1);
                }
            }
        }
    }

    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// The entries from `key` on, in order.
    pub fn range_from<Q: Ord + ?Sized>(&self, key: &Q) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let mut path = Vec::new();
        let mut next = self.root.as_deref();
        while let Some(node) = next {
            next = match node {
                Node::Inner(children) => {
                    let at = child_of(children, key);
                    path.push((node, at + 1));
                    Some(&children[at].1)
                }
                Node::Leaf(entries) => {
                    path.push((node, entries.partition_point(|(k, _)| k.borrow() < key)));
                    None
                }
            };
        }
        Iter { path }
    }
}

/// The replaced value, and the upper half of the node if it had to be split.
struct Inserted<K, V> {
    replaced: Option<V>,
    upper: Option<(K, Arc<Node<K, V>>)>,
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Some(root) = &mut self.root else {
            self.root = Some(Arc::new(Node::Leaf(vec![(key, value)])));
            self.len = 1;
            return None;
        };
        let inserted = insert(root, key, value);
        if let Some(upper) = inserted.upper {
            let lower = self.root.take().expect("an entry was inserted below this root");
            self.root = Some(Arc::new(Node::Inner(vec![(first_key(&lower), lower), upper])));
        }
        self.len += usize::from(inserted.replaced.is_none());
        inserted.replaced
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        if !self.contains(key) {
            return None;
        }
        let mut node = Arc::make_mut(self.root.as_mut()?);
        loop {
            match node {
                Node::Inner(children) => {
                    let at = child_of(children, key);
                    node = Arc::make_mut(&mut children[at].1);
                }
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
                    return Some(&mut entries[at].1);
                }
            }
        }
    }

    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        if !self.contains(&key) {
            self.insert(key.clone(), V::default());
        }
        self.get_mut(&key).expect("the key is in the map")
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if !self.contains(key) {
            return None;
        }
        let removed = remove(self.root.as_mut()?, key);
        self.len -= 1;
        // A root with one child is replaced by the child. An empty root is removed.
        while let Some(root) = &self.root {
            self.root = match &**root {
                Node::Leaf(entries) if entries.is_empty() => None,
                Node::Inner(children) if children.len() == 1 => Some(children[0].1.clone()),
                _ => break,
            };
        }
        Some(removed)
    }
}

fn first_key<K: Clone, V>(node: &Node<K, V>) -> K {
    match node {
        Node::Leaf(entries) => entries[0].0.clone(),
        Node::Inner(children) => children[0].0.clone(),
    }
}

fn insert<K: Ord + Clone, V: Clone>(node: &mut Arc<Node<K, V>>, key: K, value: V) -> Inserted<K, V> {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => match entries.binary_search_by(|(k, _)| k.cmp(&key)) {
            Ok(at) => Inserted { replaced: Some(std::mem::replace(&mut entries[at].1, value)), upper: None },
            Err(at) => {
                let at_end = at == entries.len();
                entries.insert(at, (key, value));
                let upper = split(entries, at_end).map(|upper| (upper[0].0.clone(), Arc::new(Node::Leaf(upper))));
                Inserted { replaced: None, upper }
            }
        },
        Node::Inner(children) => {
            let at = child_of(children, &key);
            if key < children[at].0 {
                children[at].0 = key.clone();
            }
            let mut inserted = insert(&mut children[at].1, key, value);
            if let Some(upper) = inserted.upper.take() {
                let at_end = at + 1 == children.len();
                children.insert(at + 1, upper);
                inserted.upper =
                    split(children, at_end).map(|upper| (upper[0].0.clone(), Arc::new(Node::Inner(upper))));
            }
            inserted
        }
    }
}

/// Splits a node that has too many entries. If the new entry is the last one, keys probably arrive in order, as from a
/// snapshot. Then the lower half stays nearly full.
fn split<T>(entries: &mut Vec<T>, at_end: bool) -> Option<Vec<T>> {
    if entries.len() <= NODE_MAX {
        return None;
    }
    Some(entries.split_off(if at_end { NODE_MAX - 4 } else { NODE_MAX / 2 }))
}

/// Removes a key that is in the map. A node with few entries left is merged with its neighbour.
fn remove<K: Ord + Clone + Borrow<Q>, V: Clone, Q: Ord + ?Sized>(node: &mut Arc<Node<K, V>>, key: &Q) -> V {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => {
            let at = entries.binary_search_by(|(k, _)| k.borrow().cmp(key)).expect("the caller has found the key");
            entries.remove(at).1
        }
        Node::Inner(children) => {
            let at = child_of(children, key);
            let removed = remove(&mut children[at].1, key);
            if size(&children[at].1) == 0 {
                children.remove(at);
            } else {
                children[at].0 = first_key(&children[at].1);
                merge_with_next(children, at);
            }
            removed
        }
    }
}

fn size<K, V>(node: &Node<K, V>) -> usize {
    match node {
        Node::Leaf(entries) => entries.len(),
        Node::Inner(children) => children.len(),
    }
}

fn merge_with_next<K: Clone, V: Clone>(children: &mut Vec<(K, Arc<Node<K, V>>)>, at: usize) {
    let at = if at + 1 < children.len() { at } else { at.saturating_sub(1) };
    if at + 1 >= children.len() || size(&children[at].1) + size(&children[at + 1].1) > NODE_MAX / 2 {
        return;
    }
    let (_, next) = children.remove(at + 1);
    match (Arc::make_mut(&mut children[at].1), &*next) {
        (Node::Leaf(entries), Node::Leaf(more)) => entries.extend_from_slice(more),
        (Node::Inner(entries), Node::Inner(more)) => entries.extend_from_slice(more),
        _ => unreachable!("all leaves of a tree are at one depth"),
    }
}

pub struct Iter<'a, K, V> {
    /// The nodes from the root down to the leaf, each with the position of its next entry.
    path: Vec<(&'a Node<K, V>, usize)>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (node, at) = self.path.last_mut()?;
            match *node {
                Node::Leaf(entries) => {
                    if let Some((key, value)) = entries.get(*at) {
                        *at += 1;
                        return Some((key, value));
                    }
                    self.path.pop();
                }
                Node::Inner(children) => {
                    if let Some((_, child)) = children.get(*at) {
                        *at += 1;
                        self.path.push((child, 0));
                    } else {
                        self.path.pop();
                    }
                }
            }
        }
    }
}

impl<'a, K, V> IntoIterator for &'a CowMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;
    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for CowMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = CowMap::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || (self.len == other.len && self.iter().eq(other.iter()))
    }
}

impl<K: Eq, V: Eq> Eq for CowMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for CowMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::CowMap;
    use base::{Random, SortedMap};

    #[test]
    fn behaves_like_a_sorted_map_and_leaves_its_clones_alone() {
        let mut random = Random::from_seed(1);
        let mut map = CowMap::default();
        let mut model = SortedMap::new();
        let mut kept = Vec::new();
        for step in 0..30_000u64 {
            // The map grows, then stays about as large, then shrinks until it is empty.
            let key = random.below(3000) as u32;
            let grows = match step {
                0..10_000 => 9,
                10_000..20_000 => 5,
                _ => 0,
            };
            if random.chance(grows, 10) {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            } else if random.chance(1, 4) {
                assert_eq!(map.get_mut(&key).map(|v| std::mem::replace(v, step)), model.get(&key).copied());
                model.entry(key).and_modify(|v| *v = step);
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert_eq!(map.len(), model.len());
            assert_eq!(map.get(&key), model.get(&key));
            if step % 997 == 0 {
                assert!(map.iter().eq(model.iter()));
                assert!(map.range_from(&key).eq(model.range(key..)));
                kept.push((map.clone(), model.clone()));
            }
        }
        for (map, model) in kept {
            assert!(map.iter().eq(model.iter()));
        }
    }

    #[test]
    fn a_map_is_empty_after_all_keys_are_removed() {
        let mut map: CowMap<u32, ()> = (0..10_000).map(|key| (key, ())).collect();
        assert_eq!(map.len(), 10_000);
        for key in (0..10_000).rev() {
            assert_eq!(map.remove(&key), Some(()));
        }
        assert!(map.is_empty() && map.iter().next().is_none() && map == CowMap::default());
    }
}
