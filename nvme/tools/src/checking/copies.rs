//! Reads what an opening leaves unread in a checkpoint: the second copies of blobs and pages, and the pages that a node
//! reads on demand.

use crate::access::overlay::Overlay;
use crate::layout::checkpoint_image::read_copy;
use crate::report::{Finding, Severity};
use base::{ColdSort, Offset, ShardId};
use nvme_format::Stored;
use nvme_format::blob::{AbortedRange, EarlierState, PartitionBlob};
use nvme_format::checkpoint::Checkpoint;
use nvme_format::pages::{PageItems, PageKeys, StateList, StatePage, decode_page};
use nvme_format::place::BlobPlace;

/// A page that a node reads on demand, and of which no copy can be used.
pub(crate) struct LostPage {
    /// The first offset that is concerned.
    pub from: Offset,
    pub text: String,
    pub page: StatePage,
}

/// Reports each damaged copy whose twin is intact.
pub(crate) fn check(source: &mut Overlay, shard: ShardId, checkpoint: &Checkpoint, findings: &mut Vec<Finding>) {
    let mut finding = |copies: &[BlobPlace], what: String| {
        let (copy, why) = damaged_twin(source, copies)?;
        let text = format!(
            "one copy of {what} ({}) cannot be used: {why}; the other copy is intact, so no records are lost",
            copy.blocks
        );
        Some(Finding::new(Severity::Recoverable, format!("shard {shard}"), text))
    };
    for (entry, blob) in checkpoint.directory.entries.iter().zip(&checkpoint.blobs) {
        let id = entry.id;
        let mut found = Vec::from_iter(finding(&entry.copies, format!("the checkpoint of partition {id}")));
        for page in blob.iter().flat_map(|blob| &blob.pages) {
            let what = format!("a page with the {} of partition {id}", name_of(page.list));
            found.extend(finding(&page.place.copies, what));
        }
        findings.extend(found.into_iter().map(|finding| finding.at(id, Offset::ZERO)));
    }
    for page in checkpoint.directory.view.iter().flat_map(|view| &view.pages) {
        findings.extend(finding(&page.copies, "a page of the metadata snapshot".to_owned()));
    }
}

/// Returns the damaged one of two copies and the reason, if the other is intact.
fn damaged_twin<'a>(source: &mut Overlay, copies: &'a [BlobPlace]) -> Option<(&'a BlobPlace, String)> {
    let [first, second] = copies else { return None };
    match (read_copy(source, first), read_copy(source, second)) {
        (Err(why), Ok(_)) => Some((first, why)),
        (Ok(_), Err(why)) => Some((second, why)),
        _ => None,
    }
}

/// Reads all pages of a partition that a node reads on demand.
pub(crate) fn lost_pages(source: &mut Overlay, blob: &PartitionBlob) -> Vec<LostPage> {
    let lost = |page: &StatePage| match (page.list, page.items) {
        (StateList::Aborted, PageItems::Keyed(keys)) => items_of::<AbortedRange>(source, page, keys).err(),
        (StateList::History, PageItems::Keyed(keys)) => items_of::<EarlierState>(source, page, keys).err(),
        _ => None,
    };
    blob.pages.iter().filter_map(lost).collect()
}

/// Returns the aborted transactions of a partition in the order of their markers, from its blob and from its pages.
pub(crate) fn aborted(source: &mut Overlay, blob: &PartitionBlob) -> (Vec<AbortedRange>, Vec<LostPage>) {
    let (mut aborted, mut lost) = (blob.aborted.clone(), Vec::new());
    for page in &blob.pages {
        let (StateList::Aborted, PageItems::Keyed(keys)) = (page.list, page.items) else { continue };
        let belongs = |range: &AbortedRange| (keys.first..=keys.last).contains(&range.last);
        match items_of(source, page, keys) {
            Ok(items) => aborted.extend(items.into_iter().filter(belongs)),
            Err(page) => lost.push(page),
        }
    }
    aborted.cold_sort_by_key(|range| range.last);
    (aborted, lost)
}

fn items_of<T: for<'a> Stored<'a>>(source: &mut Overlay, page: &StatePage, keys: PageKeys) -> Result<Vec<T>, LostPage> {
    let [first, second] = &page.place.copies;
    let bytes = read_copy(source, first).or_else(|_| read_copy(source, second));
    bytes.and_then(|bytes| decode_page(&bytes).map_err(|_| "it is malformed".to_owned())).map_err(|why| {
        let text = format!(
            "no copy of the page with its {} from offset {} to {} ({} and {}) can be used: {why}",
            name_of(page.list),
            keys.first,
            keys.last,
            first.blocks,
            second.blocks
        );
        LostPage { from: keys.lowest, text, page: page.clone() }
    })
}

fn name_of(list: StateList) -> &'static str {
    match list {
        StateList::Epochs => "leader epochs",
        StateList::Segments | StateList::CleanedSegments(_) => "segments",
        StateList::Extents | StateList::CleanedExtents(_) => "extents",
        StateList::Ended => "ended transactions",
        StateList::Producers => "producers",
        StateList::Aborted => "aborted transactions",
        StateList::History => "earlier states of producers",
    }
}
