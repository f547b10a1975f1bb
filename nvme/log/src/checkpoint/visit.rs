//! Writes the state of one partition into a checkpoint, over as many turns as it takes. First come the pages of lists that
//! have grown. Then a snapshot follows, with the changed pages of its producers. The blob names all pages.

use super::checkpoint_storage::CheckpointStorage;
use super::writer::{SLICE, Writer};
use crate::api::LogSlot;
use crate::lists::Paging;
use crate::partition::stored::{self, StateSnapshot};
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::Claimant;
use base::{Now, Tenancy};
use std::sync::Arc;

/// A turn stores no further page after so many bytes. To encode a byte takes longer than to write it.
const ENCODING_WEIGHT: usize = 2;
/// The entries of so many pages in a blob take a whole turn.
const ENTRIES_A_TURN: usize = 1024;

pub struct Visit {
    slot: LogSlot,
    snapshot: Option<StateSnapshot>,
    /// The bytes of the partition's extents that must be on the device before the blob is valid.
    waits: Vec<(Tenancy, u64)>,
    /// The partition has changed since the snapshot, in a way after which those bytes may never be written.
    is_stale: bool,
}

pub enum VisitStep {
    /// A page was stored.
    Continues,
    /// Blocks have to come first.
    Waits,
    /// The partition was deleted.
    Gone,
    /// The encoded blob.
    Done(Vec<u8>),
}

impl Visit {
    pub fn new(slot: LogSlot) -> Visit {
        Visit { slot, snapshot: None, waits: Vec::new(), is_stale: false }
    }

    pub fn slot(&self) -> LogSlot {
        self.slot
    }

    pub fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    pub fn on_stale(&mut self) {
        self.is_stale = !self.waits.is_empty();
    }

    /// Returns the bytes that the blob waits for, or `None` if the partition needs another blob.
    pub fn into_waits(self) -> Option<Vec<(Tenancy, u64)>> {
        (!self.is_stale).then_some(self.waits)
    }

    /// Stores one page, or ends the visit. What finds no space in the namespace stays in the blob, for which there is a
    /// reserve.
    pub fn step(
        &mut self,
        now: Now,
        budget: &mut usize,
        writer: &mut Writer,
        storage: &mut CheckpointStorage,
        resources: &mut Resources,
    ) -> VisitStep {
        let Resources { partitions, space, journal, copy_outs, backpressure, .. } = resources;
        let Some(partition) = partitions.get_mut(self.slot) else { return VisitStep::Gone };
        if stored::allow_copies(partition) {
            backpressure.on_freed();
        }
        let (id, before) = (partition.id(), partition.state_size());
        // The reserve has room for the pages of producers. Other pages must leave it alone.
        let claimant = if self.snapshot.is_some() { Claimant::Pages } else { Claimant::Cleaner };
        let mut refusal = None;
        let mut sink = |bytes: Vec<u8>| {
            *budget = budget.saturating_sub(bytes.len() * ENCODING_WEIGHT);
            let page = Arc::new(writer.page(now, bytes, claimant, space).map_err(|why| refusal = Some(why)).ok()?);
            storage.add_page(self.slot, id, page.clone());
            Some(page)
        };
        let paging = match &mut self.snapshot {
            None => stored::store_next_page(partition, &mut sink),
            Some(snapshot) => stored::store_producers(partition, snapshot, &mut sink),
        };
        let step = match (paging, &mut self.snapshot) {
            (Paging::Stored, _) => VisitStep::Continues,
            (Paging::Refused, _) if refusal == Some(NoSpace::Yet) => VisitStep::Waits,
            (Paging::Refused, Some(snapshot)) => {
                snapshot.pass_page(partition);
                VisitStep::Continues
            }
            (Paging::Refused | Paging::NothingDue, None) => {
                self.snapshot = Some(stored::snapshot(partition, journal.staged()));
                self.waits = partition.bytes().writes_wanted();
                copy_outs.push(self.slot);
                VisitStep::Continues
            }
            (Paging::NothingDue, Some(snapshot)) => match snapshot.encode_entries(ENTRIES_A_TURN) {
                0 => {
                    let (bytes, pages) = stored::end_snapshot(partition, self.snapshot.take().expect("it is there"));
                    storage.set_pages(self.slot, id, pages.into_iter().map(|page| page.place).collect());
                    VisitStep::Done(bytes)
                }
                count => {
                    *budget = budget.saturating_sub(count * (SLICE / ENTRIES_A_TURN));
                    VisitStep::Continues
                }
            },
        };
        space.on_resized(before, partition.state_size());
        step
    }
}
