//! Finds stray partitions: those that are on this core and that an image, which is the complete list of this node's
//! assignments, did not name. There may be very many partitions, so each turn looks at some.

use crate::partition_table::PartitionTable;
use crate::tokens::PartitionToken;
use base::PartitionId;
use nvme_log::{LogSlot, Store};

/// Partitions that one turn looks at. Each takes up to 200 ns.
pub const SEARCHED_PER_TURN: usize = 256;
/// Partitions that one turn stops serving.
pub const DROPPED_PER_TURN: usize = 16;

/// The progress of a search, and what it has found.
#[derive(Debug, Default)]
pub struct StraySearch {
    step: Step,
    /// Stray partitions that this core had served until now.
    pub unnamed: usize,
    /// All stray partitions in the store. They are kept, but nobody is served from them.
    pub strays: usize,
    pub first_stray: Option<PartitionId>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Search the partitions that are served, from this slot on.
    Served(usize),
    /// Search the logs of the store, from this one on.
    Stored(Option<LogSlot>),
    Done,
}

impl Default for Step {
    fn default() -> Step {
        Step::Served(0)
    }
}

impl StraySearch {
    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    /// Looks at some partitions. Returns their number, and those that must not be served any more. `image` is the
    /// number of the last image.
    pub(crate) fn advance(
        &mut self,
        store: &Store,
        table: &PartitionTable,
        image: u64,
    ) -> (usize, Vec<PartitionToken>) {
        match self.step {
            Step::Served(from) => self.search_served(table, image, from),
            Step::Stored(from) => (self.search_stored(store, table, from), Vec::new()),
            Step::Done => (0, Vec::new()),
        }
    }

    fn search_served(&mut self, table: &PartitionTable, image: u64, from: usize) -> (usize, Vec<PartitionToken>) {
        let (mut searched, mut unnamed) = (0, Vec::new());
        self.step = Step::Stored(None);
        for (token, partition) in table.iter_from(from) {
            if searched == SEARCHED_PER_TURN || unnamed.len() == DROPPED_PER_TURN {
                self.step = Step::Served(token.0.index());
                break;
            }
            searched += 1;
            if partition.replica.image() != image {
                unnamed.push(token);
            }
        }
        self.unnamed += unnamed.len();
        (searched, unnamed)
    }

    fn search_stored(&mut self, store: &Store, table: &PartitionTable, from: Option<LogSlot>) -> usize {
        let mut searched = 0;
        self.step = Step::Done;
        for (slot, partition) in store.slots_from(from) {
            if searched == SEARCHED_PER_TURN {
                self.step = Step::Stored(Some(slot));
                break;
            }
            searched += 1;
            if table.token(partition).is_none() {
                self.strays += 1;
                self.first_stray.get_or_insert(partition);
            }
        }
        searched
    }
}
