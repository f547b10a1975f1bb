//! A partition in checkpoints: its blob and its pages (nvme/CHECKPOINTS.md).

use super::Partition;
use super::epochs::EpochTable;
use super::extent::Extent;
use super::history::History;
use super::parts::LogParts;
use super::producer_pages::{ProducerPage, ProducerPages};
use super::producers::ProducerTable;
use super::state_size::{StateSize, room_to_grow};
use super::transactions::Transactions;
use crate::lists::archived_list::ArchivedList;
use crate::lists::{Listing, PageSink, Paging};
use base::{Position, ShardId};
use nvme_format::Malformed;
use nvme_format::blob::{PartitionBlob, ProducerState, StoredProducer};
use nvme_format::pages::{PageItems, StateList, StatePage, encode_page};
use std::rc::Rc;

/// Pages of each list that one call of `release_pages` drops from memory.
const RELEASED_AT_ONCE: usize = 256;

/// The state of a partition at one moment, while a checkpoint writes the pages of its producers.
pub struct StateSnapshot {
    /// It has no producers yet.
    blob: PartitionBlob,
    producers: Vec<Rc<ProducerPage>>,
    /// The first of these pages that the checkpoint has not looked at.
    next: usize,
    /// The size that the blob was thought to have.
    estimated: u64,
}

impl StateSnapshot {
    /// The next page of producers stays in the blob.
    pub fn skip_page(&mut self) {
        self.next += 1;
    }
}

impl Partition {
    /// Returns the partition that a blob describes. The blob has the items of its pages. `stored_len` is its length in the
    /// checkpoint.
    pub(crate) fn from_blob(mut blob: PartitionBlob, shard: ShardId, stored_len: u32) -> Result<Partition, Malformed> {
        if !blob.producers.is_sorted_by(|one, next| one.state.id < next.state.id) {
            return Err(Malformed);
        }
        let is_paged = blob.pages.iter().any(|page| page.list == StateList::Producers);
        let room: u64 = blob.producers.iter().filter(|_| !is_paged).map(room_to_grow).sum();
        let parts = LogParts::from_blob(&mut blob)?;
        let states = ArchivedList::from_blob(blob.history, &blob.pages);
        let mut partition = Partition {
            log_start: blob.log_start,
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
    pub(crate) fn to_filled_blob(&self) -> PartitionBlob {
        let mut blob = self.blob_without_producers(&[], Listing::Filled);
        self.add_producers(&mut blob, self.producers.pages().all(), Listing::Filled);
        blob
    }

    /// The most bytes that the next checkpoint needs for this partition.
    pub(crate) fn state_size(&self) -> StateSize {
        StateSize { blob: self.blob_size.bytes(), pages: self.producers.pages().unstored_bytes() }
    }

    /// Returns whether the partition changed since its last blob.
    pub(crate) fn is_changed(&self) -> bool {
        self.changed
    }

    /// Stores the next page of a list that has grown. The producers follow in `store_producers`.
    pub(crate) fn store_next_page(&mut self, sink: PageSink<'_>) -> Paging {
        (self.epochs.store_next(sink))
            .or_else(|| self.parts.store_next(sink))
            .or_else(|| self.transactions.store_next(sink))
            .or_else(|| self.history.states_mut().store_next(sink))
    }

    /// Returns the present state for a checkpoint. `staged` is the buffer of the commit that is being built.
    pub(crate) fn snapshot(&mut self, staged: &[u8]) -> StateSnapshot {
        self.changed = false;
        StateSnapshot {
            blob: self.blob_without_producers(staged, Listing::Inline),
            producers: self.producers.pages().all().to_vec(),
            next: 0,
            estimated: self.blob_size.begin_blob(self.tail_len()),
        }
    }

    /// Stores the next changed page of the snapshot's producers. A single page stays in the blob.
    pub(crate) fn store_producers(&mut self, snapshot: &mut StateSnapshot, sink: PageSink<'_>) -> Paging {
        let StateSnapshot { producers, next, .. } = snapshot;
        *next += producers[*next..].iter().take_while(|page| page.place().is_some()).count();
        let Some(page) = producers.get(*next).filter(|_| producers.len() > 1) else { return Paging::NothingDue };
        let bytes = encode_page::<StoredProducer>(page.states().iter().map(|state| self.stored_producer(state)));
        let Some(place) = sink(bytes) else { return Paging::Refused };
        self.producers.pages_mut().on_stored(page, place);
        Paging::Stored
    }

    /// Returns the encoded blob of the snapshot, and its pages.
    pub(crate) fn end_snapshot(&mut self, snapshot: StateSnapshot) -> (Vec<u8>, Vec<StatePage>) {
        let StateSnapshot { mut blob, producers, estimated, .. } = snapshot;
        self.add_producers(&mut blob, &producers, Listing::Inline);
        drop(producers);
        self.producers.pages_mut().count_unstored();
        let bytes = blob.encode();
        debug_assert!(bytes.len() as u64 <= estimated || !blob.pages.is_empty(), "{} > {estimated}", bytes.len());
        let inline = blob.producers.iter().map(room_to_grow).sum::<u64>();
        self.blob_size.end_blob(estimated, bytes.len() as u64 + inline);
        (bytes, blob.pages)
    }

    /// The pages are written. Drops some from memory that are read on demand, and returns whether more are left.
    pub(crate) fn release_pages(&mut self) -> bool {
        self.transactions.aborted_mut().release(RELEASED_AT_ONCE) | self.history.states_mut().release(RELEASED_AT_ONCE)
    }

    fn tail_len(&self) -> u64 {
        self.bytes().active_extent().map_or(0, Extent::tail_len)
    }

    fn stored_producer(&self, state: &ProducerState) -> StoredProducer {
        StoredProducer {
            began: state.transaction.and_then(|first| self.transactions.began_at(first)),
            state: state.clone(),
        }
    }

    fn add_producers(&self, blob: &mut PartitionBlob, producers: &[Rc<ProducerPage>], listing: Listing) {
        let mut pages = Vec::new();
        let mut inline_before = 0;
        for page in producers {
            let count = page.states().len() as u32;
            match page.place().cloned() {
                None => inline_before += count,
                Some(place) => {
                    let items = PageItems::Counted { skipped: 0, count };
                    pages.push(StatePage { list: StateList::Producers, inline_before, items, place });
                }
            }
            if page.place().is_none() || listing == Listing::Filled {
                blob.producers.extend(page.states().iter().map(|state| self.stored_producer(state)));
            }
        }
        let at = blob.pages.partition_point(|page| page.list < StateList::Producers);
        blob.pages.splice(at..at, pages);
    }

    fn blob_without_producers(&self, staged: &[u8], listing: Listing) -> PartitionBlob {
        let (tail, tail_bytes) = self.bytes().checkpoint_tail(staged);
        let mut pages = Vec::new();
        let mut blob = PartitionBlob {
            id: self.id,
            version: self.version,
            created_at: self.created_at,
            log_start: self.log_start,
            end: self.end,
            end_position: Position(self.bytes().end()),
            high_watermark: self.high_watermark,
            epochs: self.epochs.to_blob(listing, &mut pages),
            segments: self.parts.appended_segments().to_blob(StateList::Segments, listing, &mut pages),
            extents: self.bytes().extents().to_blob(StateList::Extents, listing, &mut pages),
            ended: self.transactions.ended_to_blob(listing, &mut pages),
            aborted: self.transactions.aborted().to_blob(&mut pages),
            history: self.history.states().to_blob(&mut pages),
            cleaned: self.parts.cleaned_to_blob(listing, &mut pages),
            cleaned_end: Position(self.parts.cleaned_end()),
            producers: Vec::new(),
            history_from: self.history.complete_from(),
            marks: self.history.marks().to_vec(),
            dirty_offset: self.dirty_offset,
            suspect: self.suspect,
            pages,
            tail,
            tail_bytes,
        };
        blob.pages.sort_by_key(|page| page.list);
        blob
    }
}
