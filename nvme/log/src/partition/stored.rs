//! A partition in checkpoints: its blob and its pages (nvme/RECOVERY.md#checkpoints).

use super::Partition;
use super::epochs::EpochTable;
use super::layout::parts::LogParts;
use super::producer_state::history::History;
use super::producer_state::producer_pages::{ProducerPage, ProducerPages};
use super::producer_state::producers::ProducerTable;
use super::producer_state::transactions::Transactions;
use super::state_size::room_to_grow;
use crate::lists::archived_list::ArchivedList;
use crate::lists::{Listing, PageSink, Paging};
use base::{ColdSort, Position, ShardId};
use nvme_format::blob::{PartitionBlob, StoredProducer};
use nvme_format::pages::{PageItems, StateList, StatePage, encode_page};
use nvme_format::{Malformed, Stored};
use std::collections::VecDeque;
use std::rc::Rc;

/// Pages of each list that one call of `release_pages` drops from memory.
const RELEASED_AT_ONCE: usize = 256;

/// The state of a partition at one moment, while a checkpoint writes the pages of its producers.
pub struct StateSnapshot {
    /// It has the producers that stay in the blob, as far as the checkpoint has come.
    blob: PartitionBlob,
    /// The pages of producers that the blob names so far.
    stored: Vec<StatePage>,
    /// The pages that the checkpoint has not come to. The table has to copy one of these before it changes it.
    waiting: VecDeque<Rc<ProducerPage>>,
    /// A single page stays in the blob.
    is_paged: bool,
    /// The encoded entries of the blob's first pages, and their number.
    entries: Vec<u8>,
    entry_count: usize,
    /// The size that the blob was thought to have.
    estimated: u64,
}

impl StateSnapshot {
    /// The blob gets the place of the next page of producers, or else its states.
    pub fn pass_page(&mut self, partition: &Partition) {
        let page = self.waiting.pop_front().expect("a page waits");
        let inline_before = self.blob.producers.len() as u32;
        match stored_page(&page, inline_before) {
            Some(stored) => self.stored.push(stored),
            None => self.blob.producers.extend(stored_producers(partition, &page)),
        }
    }

    /// No page of producers waits. Encodes the blob's entries for at most `count` further pages, and returns their number.
    pub fn encode_entries(&mut self, count: usize) -> usize {
        assert!(self.waiting.is_empty(), "the blob has all producers");
        let pages = &mut self.blob.pages;
        let at = pages.partition_point(|page| page.list < StateList::Producers);
        pages.splice(at..at, self.stored.drain(..));
        let next = &pages[self.entry_count..pages.len().min(self.entry_count + count)];
        next.iter().for_each(|page| page.encode(&mut self.entries));
        self.entry_count += next.len();
        next.len()
    }
}

/// Returns the partition that a blob describes. The blob has the items of its pages. `stored_len` is its length in the
/// checkpoint.
pub fn from_blob(mut blob: PartitionBlob, shard: ShardId, stored_len: u32) -> Result<Partition, Malformed> {
    if !blob.producers.is_sorted_by(|one, next| one.state.id < next.state.id) {
        return Err(Malformed);
    }
    let is_paged = blob.pages.iter().any(|page| page.list == StateList::Producers);
    let room: u64 = blob.producers.iter().filter(|_| !is_paged).map(room_to_grow).sum();
    let parts = LogParts::from_blob(&mut blob)?;
    let states = ArchivedList::from_blob(blob.history, &blob.pages);
    let mut partition = Partition {
        log_start: blob.log_start,
        durable_log_start: blob.log_start,
        local_start: blob.local_start,
        end: blob.end,
        high_watermark: blob.high_watermark,
        journaled_high_watermark: blob.high_watermark,
        epochs: EpochTable::from_blob(blob.epochs, &blob.pages),
        transactions: Transactions::from_blob(blob.aborted, blob.ended, &blob.producers, &blob.pages),
        producers: ProducerTable::from_pages(ProducerPages::from_blob(blob.producers, &blob.pages)),
        history: History::new(states, blob.history_from, blob.marks, parts.appended_segments()),
        largest_extent: parts.extents().map(|extent| extent.state().blocks.bytes()).max().unwrap_or(0),
        parts,
        dirty_offset: blob.dirty_offset,
        suspect: blob.suspect,
        changed: false,
        ..Partition::new(blob.id, shard, blob.version, blob.created_at)
    };
    partition.durable.reset(blob.end);
    partition.note_active_extent();
    let estimated = partition.blob_size.begin_blob(partition.tail_len());
    partition.blob_size.end_blob(estimated, u64::from(stored_len) + room);
    Ok(partition)
}

/// Returns the blob for the seed of a store, which has the items of its pages.
pub fn to_filled_blob(partition: &Partition) -> PartitionBlob {
    let mut blob = blob_without_producers(partition, &[], Listing::Filled);
    blob.producers.reserve_exact(partition.producers.pages().all().iter().map(|page| page.states().len()).sum());
    let mut inline_before = 0;
    for page in partition.producers.pages().all() {
        match stored_page(page, inline_before) {
            Some(stored) => blob.pages.push(stored),
            None => inline_before += page.states().len() as u32,
        }
        blob.producers.extend(stored_producers(partition, page));
    }
    blob.pages.cold_sort_by_key(|page| page.list);
    blob
}

/// Stores the next page of a list that has grown. The producers follow in `store_producers`.
pub fn store_next_page(partition: &mut Partition, sink: PageSink<'_>) -> Paging {
    (partition.epochs.store_next(sink))
        .or_else(|| partition.parts.store_next(sink))
        .or_else(|| partition.transactions.store_next(sink))
        .or_else(|| partition.history.states_mut().store_next(sink))
}

/// Returns the present state for a checkpoint. `staged` is the buffer of the commit that is being built.
pub fn snapshot(partition: &mut Partition, staged: &[u8]) -> StateSnapshot {
    partition.changed = false;
    StateSnapshot {
        blob: blob_without_producers(partition, staged, Listing::Inline),
        stored: Vec::new(),
        entries: Vec::new(),
        entry_count: 0,
        waiting: partition.producers.pages().all().iter().cloned().collect(),
        is_paged: partition.producers.pages().all().len() > 1,
        estimated: partition.blob_size.begin_blob(partition.tail_len()),
    }
}

/// See `ProducerPages::allow_copies`.
pub fn allow_copies(partition: &mut Partition) -> bool {
    partition.producers.pages_mut().allow_copies()
}

/// Stores the next changed page of the snapshot's producers.
pub fn store_producers(partition: &mut Partition, snapshot: &mut StateSnapshot, sink: PageSink<'_>) -> Paging {
    while snapshot.waiting.front().is_some_and(|page| page.place().is_some() || !snapshot.is_paged) {
        snapshot.pass_page(partition);
    }
    let Some(page) = snapshot.waiting.front() else { return Paging::NothingDue };
    let Some(place) = sink(encode_page::<StoredProducer>(stored_producers(partition, page))) else {
        return Paging::Refused;
    };
    partition.producers.pages_mut().on_stored(page, place);
    Paging::Stored
}

/// Returns the encoded blob of the snapshot, and its pages.
pub fn end_snapshot(partition: &mut Partition, snapshot: StateSnapshot) -> (Vec<u8>, Vec<StatePage>) {
    let StateSnapshot { blob, entries, entry_count, estimated, .. } = snapshot;
    assert_eq!(entry_count, blob.pages.len(), "all entries are encoded");
    partition.producers.pages_mut().count_unstored();
    let bytes = blob.encode_with(&entries);
    debug_assert!(bytes.len() as u64 <= estimated || !blob.pages.is_empty(), "{} > {estimated}", bytes.len());
    let inline = blob.producers.iter().map(room_to_grow).sum::<u64>();
    partition.blob_size.end_blob(estimated, bytes.len() as u64 + inline);
    (bytes, blob.pages)
}

/// The pages are written. Drops some from memory that are read on demand, and returns whether more are left.
pub fn release_pages(partition: &mut Partition) -> bool {
    partition.transactions.aborted_mut().release(RELEASED_AT_ONCE)
        | partition.history.states_mut().release(RELEASED_AT_ONCE)
}

fn stored_producers(partition: &Partition, page: &ProducerPage) -> impl ExactSizeIterator<Item = StoredProducer> {
    page.states().iter().map(|state| StoredProducer {
        began: state.transaction.and_then(|first| partition.transactions.began_at(first)),
        state: state.clone(),
    })
}

/// Returns the entry of a page in a blob, if the page is stored.
fn stored_page(page: &ProducerPage, inline_before: u32) -> Option<StatePage> {
    let items = PageItems::Counted { skipped: 0, count: page.states().len() as u32 };
    Some(StatePage { list: StateList::Producers, inline_before, items, place: page.place()?.clone() })
}

fn blob_without_producers(partition: &Partition, staged: &[u8], listing: Listing) -> PartitionBlob {
    let (tail, tail_bytes) = partition.bytes().checkpoint_tail(staged);
    let mut pages = Vec::new();
    let mut blob = PartitionBlob {
        id: partition.id,
        version: partition.version,
        created_at: partition.created_at,
        log_start: partition.log_start,
        local_start: partition.local_start,
        end: partition.end,
        end_position: Position(partition.bytes().end()),
        high_watermark: partition.high_watermark,
        epochs: partition.epochs.to_blob(listing, &mut pages),
        segments: partition.parts.appended_segments().to_blob(StateList::Segments, listing, &mut pages),
        extents: partition.bytes().extents().to_blob(StateList::Extents, listing, &mut pages),
        ended: partition.transactions.ended_to_blob(listing, &mut pages),
        aborted: partition.transactions.aborted().to_blob(&mut pages),
        history: partition.history.states().to_blob(&mut pages),
        cleaned: partition.parts.cleaned_to_blob(listing, &mut pages),
        cleaned_end: Position(partition.parts.cleaned_end()),
        producers: Vec::new(),
        history_from: partition.history.complete_from(),
        marks: partition.history.marks().to_vec(),
        dirty_offset: partition.dirty_offset,
        suspect: partition.suspect,
        pages,
        tail,
        tail_bytes,
    };
    blob.pages.cold_sort_by_key(|page| page.list);
    blob
}
