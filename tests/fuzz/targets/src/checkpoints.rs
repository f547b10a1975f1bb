//! The parts of a checkpoint: directories, blobs and pages.

use crate::media::{
    BASE, FACTOR, aborted, assert_same_if_current, cleaned_log, extent_state, older, partition, place, producer,
    segment,
};
use crate::memory::bounded;
use base::{LeaderEpoch, Offset, Position, ShardId, WallMillis};
use nvme_format::Stored;
use nvme_format::blob::*;
use nvme_format::checkpoint::decode_blob;
use nvme_format::directory::{Directory, DirectoryEntry, ScrubPlace, ViewPlace};
use nvme_format::pages::{PageItems, PageKeys, StateList, StatePage, decode_page, encode_page};
use nvme_format::place::{BlobPlace, PagePlace};
use std::sync::Arc;

pub fn partition_blob(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        if let Ok(blob) = decode_blob(data) {
            crate::depth::reached();
            assert_same_if_current(&blob.encode(), data, 6);
        }
    });
}

pub fn directory(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        if let Ok(directory) = Directory::decode(data, ShardId(3)) {
            crate::depth::reached();
            assert_same_if_current(&directory.encode(), data, 12);
        }
    });
}

/// The lists that an opening fills from pages.
const COUNTED_LISTS: [StateList; 7] = [
    StateList::Epochs,
    StateList::Segments,
    StateList::Extents,
    StateList::Ended,
    StateList::Producers,
    StateList::CleanedSegments(0),
    StateList::CleanedExtents(0),
];

/// Reads a page as one of each list. The first four bytes say how a blob refers to it.
pub fn state_page(data: &[u8]) {
    let Some((&[list, inline_before, skipped, count], page)) = data.split_first_chunk() else { return };
    bounded(data, FACTOR, BASE, || {
        page_of::<AbortedRange>(page);
        page_of::<EarlierState>(page);
        page_of::<DirectoryEntry>(page);
        let list = COUNTED_LISTS[usize::from(list) % COUNTED_LISTS.len()];
        let items = PageItems::Counted { skipped: skipped.into(), count: count.into() };
        let named = StatePage { list, inline_before: inline_before.into(), items, place: Arc::new(page_place()) };
        let mut blob = PartitionBlob { pages: vec![named], cleaned: vec![cleaned_log()], ..blob() };
        let items = |blob: &PartitionBlob| {
            let lists = [blob.epochs.len(), blob.segments.len(), blob.ended.len(), blob.producers.len()];
            lists.iter().sum::<usize>() + blob.all_extents().count() + blob.cleaned[0].segments.len()
        };
        let before = items(&blob);
        if blob.fill_lists(&[page.to_vec()]).is_ok() {
            crate::depth::reached();
            assert_eq!(items(&blob), before + usize::from(count));
        }
    });
}

fn page_of<T: for<'a> Stored<'a>>(page: &[u8]) {
    if let Ok(items) = decode_page::<T>(page) {
        crate::depth::reached();
        assert_eq!(encode_page::<T>(items.iter()), page, "one page has one form");
    }
}

fn page_place() -> PagePlace {
    PagePlace { copies: [BlobPlace { at: 0, ..place() }, BlobPlace { at: 0, ..place() }] }
}

fn blob() -> PartitionBlob {
    let (offset, position) = (Offset(5), Position(500));
    PartitionBlob {
        id: partition(),
        version: Version(7),
        created_at: 1,
        log_start: Offset(2),
        local_start: Offset(2),
        end: Offset(9),
        end_position: Position(1000),
        high_watermark: Offset(8),
        epochs: vec![EpochStart { epoch: LeaderEpoch(0), offset: Offset(2) }],
        segments: vec![segment()],
        extents: vec![extent_state()],
        producers: vec![StoredProducer { state: producer(), began: Some(WallMillis(3)) }],
        history: vec![EarlierState { replaced_at: Offset(3), state: producer() }],
        history_from: Offset(2),
        marks: vec![HistoryMark { offset, position, largest_timestamp: WallMillis(1), offset_of_largest: Offset(2) }],
        aborted: vec![aborted()],
        ended: vec![EndedTransaction { first: Offset(2), marker: Offset(3) }],
        dirty_offset: Some(Offset(3)),
        cleaned: vec![],
        cleaned_end: Position(2000),
        pages: vec![],
        suspect: Some(Offset(9)),
        tail: vec![TailPart { position: Position(900), base: Offset(8), last: Offset(8), is_rest: true, len: 100 }],
        tail_bytes: vec![7; 100],
    }
}

/// Blobs with and without pages, cleaned parts and a whole batch in the tail, and in each older layout.
pub fn partition_blob_seeds() -> Vec<Vec<u8>> {
    let keys = PageKeys { first: Offset(2), last: Offset(4), lowest: Offset(1), lowest_after: Offset(3) };
    let page = |list, items| StatePage { list, inline_before: 1, items, place: Arc::new(page_place()) };
    let counted = COUNTED_LISTS.map(|list| page(list, PageItems::Counted { skipped: 1, count: 2 }));
    let mut pages = Vec::from(counted);
    pages.extend([StateList::Aborted, StateList::History].map(|list| page(list, PageItems::Keyed(keys))));
    pages.sort_by_key(|page| page.list);
    let paged = PartitionBlob { pages, cleaned: vec![cleaned_log(); 2], ..blob() };
    let tail_bytes = batch::BatchBuilder::new().append(WallMillis(1), None, Some(b"value"), &[]).build();
    let with_batch = PartitionBlob { tail: vec![], tail_bytes, ..blob() };
    let older = [older!("blob-1"), older!("blob-2"), older!("blob-3"), older!("blob-4"), older!("blob-4-cleaned")];
    [blob(), paged, with_batch].iter().map(PartitionBlob::encode).chain(older).collect()
}

fn directory_entries() -> Vec<DirectoryEntry> {
    [1, 2].map(|copies| DirectoryEntry { id: partition(), copies: vec![place(); copies] }).into()
}

pub fn directory_seeds() -> Vec<Vec<u8>> {
    let full = Directory {
        shard: ShardId(3),
        parts: vec![place()],
        entries: directory_entries(),
        view: Some(ViewPlace { metadata_offset: 77, skipped: 0, pages: vec![page_place()] }),
        scrub: Some(ScrubPlace { cycle_began: WallMillis(1), next: Some((partition(), Offset(2))) }),
    };
    vec![full.encode(), Directory { shard: ShardId(3), ..Directory::default() }.encode(), older!("directory")]
}

/// The first ones are in the order of `COUNTED_LISTS`.
pub fn state_page_seeds() -> Vec<Vec<u8>> {
    fn page<T: for<'a> Stored<'a>>(items: &[T]) -> Vec<u8> {
        encode_page::<T>(items.iter())
    }
    let blob = blob();
    let pages = [
        page(&blob.epochs),
        page(&blob.segments),
        page(&blob.extents),
        page(&blob.ended),
        page(&blob.producers),
        page(&[Segment { base: Offset(5), position: Position(1000), ..segment() }]),
        page(&[ExtentState { position: Position(1000), len: 0, given_up: vec![], sealed: true, ..extent_state() }]),
        page(&blob.aborted),
        page(&blob.history),
        page(&directory_entries()),
    ];
    (0..).zip(pages).map(|(list, page)| [vec![list, 1, 0, 1], page].concat()).collect()
}
