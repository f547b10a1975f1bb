//! The saved view of the cluster's metadata. The checkpoints of core 0 have it in pages. It is only a cache, so no space is
//! kept for it: a view that finds none waits for a later checkpoint.

use super::checkpoint_storage::CheckpointStorage;
use super::writer::{SLICE, Writer};
use crate::space::core_space::{CoreSpace, NoSpace};
use crate::space::reserves::Claimant;
use base::Now;
use nvme_format::directory::ViewPlace;
use nvme_format::place::PagePlace;

const PAGE_BYTES: usize = SLICE / 2;

/// A snapshot of the view, and the offset of the metadata log to which it belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedView {
    pub metadata_offset: i64,
    pub bytes: Vec<u8>,
}

#[derive(Default)]
pub struct ViewPages {
    /// Waits for the next checkpoint. A newer view replaces it.
    queued: Option<SavedView>,
    /// The view that the present checkpoint writes, and its pages so far.
    writing: Option<(SavedView, Vec<PagePlace>)>,
    /// Where the newest complete view is.
    place: Option<ViewPlace>,
    /// No complete checkpoint has that view yet.
    is_new: bool,
}

impl ViewPages {
    pub fn new(place: Option<ViewPlace>) -> ViewPages {
        ViewPages { place, ..ViewPages::default() }
    }

    pub fn place(&self) -> Option<&ViewPlace> {
        self.place.as_ref()
    }

    pub fn queue(&mut self, view: SavedView) {
        self.queued = Some(view);
    }

    /// Gives up the stored view.
    pub fn forget(&mut self, storage: &mut CheckpointStorage) {
        self.place.take().iter().flat_map(|place| &place.pages).for_each(|page| storage.retire_page(page));
    }

    /// A checkpoint begins to write the queued view, if there is one.
    pub fn begin(&mut self) {
        self.writing = self.queued.take().map(|view| (view, Vec::new()));
    }

    /// Stores the next page. Returns whether the checkpoint is done with the view.
    pub fn store_next(
        &mut self,
        now: Now,
        writer: &mut Writer,
        storage: &mut CheckpointStorage,
        space: &mut CoreSpace,
    ) -> Result<bool, NoSpace> {
        let Some((view, pages)) = &mut self.writing else { return Ok(true) };
        let stored = view.bytes.chunks(PAGE_BYTES).nth(pages.len());
        let stored = stored.map(|bytes| writer.page(now, bytes.to_vec(), Claimant::Upkeep, space)).transpose();
        match stored {
            Ok(Some(page)) => {
                pages.push(page);
                return Ok(false);
            }
            Err(NoSpace::Yet) => return Err(NoSpace::Yet),
            Ok(None) | Err(NoSpace::Full) => {}
        }
        let (view, mut unused) = self.writing.take().expect("it is being written");
        if stored.is_ok() {
            let place = ViewPlace { metadata_offset: view.metadata_offset, skipped: 0, pages: unused };
            unused = self.place.replace(place).map_or(Vec::new(), |older| older.pages);
            self.is_new = true;
        } else {
            self.queued.get_or_insert(view);
        }
        unused.iter().for_each(|page| storage.retire_page(page));
        Ok(true)
    }

    /// A checkpoint is complete. Returns the offset of its view, if no earlier one had it.
    pub fn on_published(&mut self) -> Option<i64> {
        self.place.as_ref().filter(|_| std::mem::take(&mut self.is_new)).map(|place| place.metadata_offset)
    }
}
