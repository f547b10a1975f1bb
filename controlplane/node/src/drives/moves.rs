//! The moves between drives that clients have asked for, and what the data plane was told about them. A drive is named
//! by its index.

use base::{PartitionId, PartitionIndex, SortedMap};

/// The most partitions without a replica here whose drive the node remembers. A further one replaces the first by name.
pub(super) const WISHES_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Moves {
    all: SortedMap<PartitionId, Move>,
    /// The drives for replicas that do not exist yet, by the name of their topic.
    wishes: SortedMap<(String, PartitionIndex), usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Move {
    wanted: Option<usize>,
    told: Told,
    /// A client has asked for the drive that the replica was on. A move that ends all the same has to go back.
    is_cancelled: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Told {
    /// The data plane may have further copies, and keeps them until it gets an order.
    #[default]
    Nothing,
    NoCopy,
    CopyTo(usize),
}

impl Moves {
    pub fn add_wish(&mut self, topic: &str, index: PartitionIndex, drive: usize) {
        if self.wishes.len() >= WISHES_MAX {
            self.wishes.pop_first();
        }
        self.wishes.insert((topic.to_owned(), index), drive);
    }

    pub fn take_wish(&mut self, topic: &str, index: PartitionIndex) -> Option<usize> {
        (!self.wishes.is_empty()).then(|| self.wishes.remove(&(topic.to_owned(), index))).flatten()
    }

    /// `None` cancels a move.
    pub fn want(&mut self, id: PartitionId, to: Option<usize>) {
        if to.is_some() || self.all.contains_key(&id) {
            let entry = self.all.entry(id).or_default();
            entry.wanted = to;
            entry.is_cancelled = to.is_none();
        }
    }

    pub fn on_spare_copies(&mut self, id: PartitionId, future: Option<usize>) {
        self.all.insert(id, Move { wanted: future, ..Move::default() });
    }

    pub fn forget(&mut self, id: PartitionId) {
        self.all.remove(&id);
    }

    pub fn is_wanted(&self, id: PartitionId) -> bool {
        self.all.get(&id).is_some_and(|it| it.wanted.is_some())
    }

    /// Whether the data plane has a further copy, or should have one.
    pub fn is_pending(&self, id: PartitionId) -> bool {
        self.all.get(&id).is_some_and(|it| it.wanted.is_some() || it.told != Told::NoCopy)
    }

    pub fn count_to(&self, drive: usize) -> usize {
        self.all.values().filter(|it| it.wanted == Some(drive)).count()
    }

    /// Returns the drive of the future replica, if the data plane needs an order.
    pub fn next_order(&mut self, id: PartitionId, may_move: bool) -> Option<Option<usize>> {
        let entry = self.all.get_mut(&id).filter(|it| may_move || it.told != Told::Nothing)?;
        let to = entry.wanted.filter(|_| may_move);
        let order = to.map_or(Told::NoCopy, Told::CopyTo);
        let is_new = std::mem::replace(&mut entry.told, order) != order;
        if entry.wanted.is_none() && !entry.is_cancelled {
            self.all.remove(&id);
        }
        is_new.then_some(to)
    }

    pub fn on_moved(&mut self, id: PartitionId, from: usize, to: usize) {
        let Some(ended) = self.all.remove(&id) else { return };
        let next = if ended.is_cancelled { Some(from) } else { ended.wanted.filter(|wanted| *wanted != to) };
        self.want(id, next);
    }

    pub fn on_failed(&mut self, id: PartitionId, to: usize) {
        if let Some(entry) = self.all.get_mut(&id).filter(|it| it.told == Told::CopyTo(to)) {
            *entry = Move { wanted: entry.wanted.filter(|wanted| *wanted != to), ..Move::default() };
        }
    }
}
