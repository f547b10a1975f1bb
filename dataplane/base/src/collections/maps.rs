//! A fast map for ids that this node has chosen.

/// A map for keys that this node has chosen, such as slots and extents. Its hash takes about 10 instructions, and that
/// of the standard map 200. Keys that a client chooses, such as names and addresses, belong in the standard map: with
/// this one, a client could choose keys that all collide.
pub type IdMap<K, V> = rustc_hash::FxHashMap<K, V>;

/// A set of such keys.
pub type IdSet<K> = rustc_hash::FxHashSet<K>;

/// The hash function of `IdMap`.
pub type IdHasher = rustc_hash::FxBuildHasher;
