//! Replaces pages of which both copies are lost, for `pollux repair`. It concerns the pages that a node reads on demand. The
//! checkpoint of the opening makes the change durable, so the journal needs no record for it.

use nvme_format::blob::{AbortedRange, PartitionBlob};
use nvme_format::pages::{PageItems, StateList};
use nvme_format::place::PagePlace;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageSubstitute {
    /// The transactions of the page, as the markers in the log tell them.
    Aborted(PagePlace, Vec<AbortedRange>),
    /// The history of producers begins after the page. A truncation to an earlier offset reads the batches instead.
    History(PagePlace),
}

impl PageSubstitute {
    /// Takes the page out of a blob. Returns whether the blob had it.
    pub(super) fn apply(&self, blob: &mut PartitionBlob) -> bool {
        let (PageSubstitute::Aborted(place, _) | PageSubstitute::History(place)) = self;
        let Some(index) = blob.pages.iter().position(|page| *page.place == *place) else { return false };
        let PageItems::Keyed(keys) = blob.pages[index].items else { return false };
        let page = blob.pages.remove(index);
        match self {
            PageSubstitute::History(_) => blob.history_from = blob.history_from.max(keys.last.plus(1)),
            PageSubstitute::Aborted(_, ranges) => {
                let at = blob.aborted.len().min(page.inline_before as usize);
                blob.aborted.splice(at..at, ranges.iter().copied());
                for later in blob.pages[index..].iter_mut().filter(|later| later.list == StateList::Aborted) {
                    later.inline_before += ranges.len() as u32;
                }
            }
        }
        true
    }
}
