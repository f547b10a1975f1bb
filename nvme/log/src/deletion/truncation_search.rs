//! Finds out what a truncation has to record (nvme/README.md rule 11): the position of the cut, the index of the extent
//! that is cut in two, and what each producer had written up to there. For that it looks at batch headers, beginning at
//! the nearest boundary of the history or at the stretch that is cut, whichever comes first.

use crate::api::ReadPlan;
use crate::partition::Partition;
use crate::partition::layout::entry_list::EntryList;
use crate::partition::producer_state::earlier_states::EarlierStates;
use crate::partition::producer_state::producers::{note_batch, note_marker, transaction_ended, unknown};
use crate::read::locate::SearchedLog;
use base::{Offset, Position, WallMillis};
use batch::{BatchHeader, BatchView, EndTransaction, NO_TIMESTAMP};
use nvme_format::blob::{EarlierState, ProducerState};
use nvme_format::crc;
use nvme_format::index::IndexEntry;
use nvme_format::place::PagePlace;
use nvme_format::record::Truncated;

pub struct TruncationSearch {
    /// The offset at which the log is cut.
    to: Offset,
    /// The first batch that was not looked at: its offset and position.
    next: Offset,
    position: u64,
    /// What producers had written before `next`. The history already contains the batches below `producers_from`.
    producers: EarlierStates,
    producers_from: Offset,
    /// The history has the states at `producers_from` among its items from this key on. So many of the sections with
    /// those items were looked at. `None` if the search has these states already.
    history_from: Option<Offset>,
    history_done: usize,
    /// Largest timestamps in the segment and in the extent, up to `next`.
    segment_largest: (WallMillis, Offset),
    extent_largest: (WallMillis, Offset),
    /// The stretch that is cut.
    stretch: Option<CutStretch>,
    /// The last stretch of the extent that begins below the cut: the position of its end, and the extent's largest
    /// timestamp up to there. If it was given up, nobody can find the cut in it, so all of it stays.
    last_whole: Option<(u64, (WallMillis, Offset))>,
}

struct CutStretch {
    /// Position in the log.
    start: u64,
    base: Offset,
    /// CRC of its bytes up to the next batch.
    crc: u32,
}

impl TruncationSearch {
    /// Begins a search. Returns a read if the index of the extent has to be read first.
    pub fn start(source: SearchedLog<'_>, to: Offset) -> Result<TruncationSearch, ReadPlan> {
        let (partition, log) = (source.partition(), source.partition().bytes());
        let (next, position) = match log.extents().front() {
            Some(first) => (first.state().base_offset, first.position()),
            None => (partition.end(), log.end()),
        };
        let nothing = (NO_TIMESTAMP, Offset::ZERO);
        let mut search = TruncationSearch {
            to,
            next,
            position,
            producers: EarlierStates::new(to, partition.producers().pages()),
            // The cut may lie in a gap that the cleaner has left before the first batch.
            producers_from: next.min(to),
            history_from: Some(Offset(i64::MIN)),
            history_done: 0,
            segment_largest: nothing,
            extent_largest: nothing,
            stretch: None,
            last_whole: None,
        };
        search.go_to_boundary(partition);
        let Some(extent) = log.index_of(to).and_then(|index| log.extents().get(index)) else { return Ok(search) };
        // A cut at the base of an extent does not need its index, which may be lost.
        let entries = if extent.state().base_offset < to { source.entries(extent)? } else { EntryList::new(&[], &[]) };
        let largest =
            |entry: &IndexEntry| (WallMillis(entry.largest_timestamp), extent.offset_at(entry.offset_of_largest));
        let last = entries.last_with(|entry| extent.offset_at(entry.offset) < to);
        search.last_whole = last.map(|entry| (extent.position() + entry.end(), largest(entry)));
        // The stretch with the batch before the cut is the open one, or the last that begins below the cut. A large
        // batch has several stretches with the same offset, of which the first counts.
        let (kept, cut) = match extent.open_stretch().filter(|open| open.base < to) {
            Some(open) => (entries.len(), Some((open.start, open.base))),
            None => {
                let first = last.map_or(0, |last| entries.partition_point(|entry| entry.offset < last.offset));
                let cut = last.and_then(|_| entries.get(first));
                (first, cut.map(|entry| (u64::from(entry.position), extent.offset_at(entry.offset))))
            }
        };
        search.extent_largest = match kept.checked_sub(1).and_then(|index| entries.get(index)) {
            Some(entry) => largest(entry),
            None => (NO_TIMESTAMP, extent.state().base_offset),
        };
        if let Some((start, base)) = cut {
            let start = extent.position() + start;
            search.stretch = Some(CutStretch { start, base, crc: extent.seed() });
            if start < search.position {
                (search.next, search.position) = (base, start);
            }
        }
        Ok(search)
    }

    /// Skips the batches before the last boundary that is not above the cut.
    fn go_to_boundary(&mut self, partition: &Partition) {
        let segments = partition.parts().appended_segments();
        let boundary = if let Some((mark, states)) = partition.history().recent_boundary_at(self.to, segments) {
            states.for_each(|state| self.add_earlier(partition, state));
            self.history_from = None;
            mark
        } else if let Some(boundary) = partition.history().boundary_at(self.to, segments) {
            self.history_from = Some(boundary.offset);
            boundary
        } else {
            return;
        };
        self.next = boundary.offset;
        self.position = boundary.position.0;
        self.producers_from = boundary.offset;
        self.segment_largest = (boundary.largest_timestamp, boundary.offset_of_largest);
    }

    fn add_earlier(&mut self, partition: &Partition, state: &ProducerState) {
        if let Some(kept) = self.producers.entry(partition.producers().pages(), state.id, || unknown(state.id)) {
            kept.clone_from(state);
        }
    }

    /// Takes the earlier states from the next section of the history. `page` has its bytes if it was read. Returns the
    /// number of its states, `None` if there is no section, or the page that has to be read.
    pub fn add_history<'a>(
        &mut self,
        partition: &'a Partition,
        page: Option<&[u8]>,
    ) -> Result<Option<usize>, &'a PagePlace> {
        let Some(from) = self.history_from else { return Ok(None) };
        let mut sections = partition.history().states().sections_from(from);
        let Some(section) = sections.nth(self.history_done) else { return Ok(None) };
        let decoded;
        let items = match (section.items(), page.and_then(|page| section.decode(page).ok())) {
            _ if section.keys().lowest >= self.producers_from => &[],
            (Ok(items), _) => items,
            (Err(place), None) => return Err(place),
            (Err(_), Some(items)) => {
                decoded = items;
                &decoded
            }
        };
        for EarlierState { replaced_at, state } in items {
            if *replaced_at >= from && state.last_offset < self.producers_from {
                self.add_earlier(partition, state);
            }
        }
        self.history_done += 1;
        Ok(Some(items.len()))
    }

    /// Returns the offset of the next batch that `add` needs, or `None` if the cut is found.
    pub fn next(&mut self, partition: &Partition) -> Option<Offset> {
        while self.next < self.to && self.skip_given_up(partition) {}
        (self.next < self.to).then_some(self.next)
    }

    /// Records that were given up cannot be read, but they keep their positions. Returns whether the search stood at
    /// such records.
    fn skip_given_up(&mut self, partition: &Partition) -> bool {
        let Some(extent) = partition.bytes().extent_at(self.position) else { return false };
        let Some(range) = extent.given_up_at(self.position - extent.position()) else { return false };
        let skipped = self.next.max(self.producers_from)..range.next.min(self.to);
        self.next = skipped.end;
        if range.first >= self.to {
            return true;
        }
        self.position = extent.position() + u64::from(range.to);
        if let Some((end, largest)) = self.last_whole.filter(|(end, _)| *end <= self.position) {
            (self.position, self.extent_largest) = (end, largest);
        }
        let segment = partition.parts().segment_at(Offset(skipped.end.0 - 1));
        if skipped.contains(&segment.base) {
            self.segment_largest = (NO_TIMESTAMP, segment.base);
        }
        true
    }

    /// Returns whether no further batch lies before the cut, though `next` expects one.
    pub fn is_at_end(&self, partition: &Partition) -> bool {
        // A batch before the cut that cannot be found is in the commit that is being built, and so in the tail.
        partition.bytes().tail().at_position(self.position).is_none_or(|piece| piece.last >= self.to)
    }

    /// Looks at the batches in `bytes`, which contain the batch `next`. Of a batch in several stretches, `bytes` has
    /// only the first. Returns the number of batches.
    pub fn add(&mut self, bytes: &[u8], partition: &Partition) -> usize {
        debug_assert!(bytes.first_chunk().is_some_and(|chunk| BatchHeader::from_bytes(chunk).is_ok()));
        let mut at = 0;
        let mut count = 0;
        while at < bytes.len() && self.next < self.to {
            let Some(chunk) = bytes[at..].first_chunk() else { break };
            let Ok(header) = BatchHeader::from_bytes(chunk) else { break };
            if header.last_offset() >= self.to {
                break;
            }
            if header.last_offset() >= self.next {
                // The cleaner may have removed the first batches of a segment.
                let bases = self.next.min(header.base_offset)..=header.base_offset;
                let starts_segment = bases.contains(&partition.parts().segment_at(header.base_offset).base);
                let view = BatchView::parse(&bytes[at..]).ok().map(|(view, _)| view);
                self.add_batch(&header, view, starts_segment);
                self.add_producer(&header, view, partition);
            }
            at += header.size as usize;
            count += 1;
        }
        if at == 0 {
            // The batch at the cut reaches beyond it, so the log ends before this batch.
            self.next = self.to;
        }
        count
    }

    fn add_producer(&mut self, header: &BatchHeader, view: Option<BatchView<'_>>, partition: &Partition) {
        let Some(stamp) = header.producer().filter(|_| header.base_offset >= self.producers_from) else { return };
        let table = partition.producers().pages();
        let new = || unknown(stamp.id);
        if !header.attributes.is_control() {
            if let Some(state) = self.producers.entry(table, stamp.id, new) {
                note_batch(state, header, stamp);
            }
        } else if let Some(Ok(Some(marker))) = view.map(|view| EndTransaction::from_batch(&view))
            && let Some(state) = self.producers.entry(table, stamp.id, new)
        {
            note_marker(state, &transaction_ended(header, &marker));
        }
    }

    /// The earlier states of producers. They are complete when `next` has found the cut.
    pub fn take_producers(&mut self) -> EarlierStates {
        std::mem::take(&mut self.producers)
    }

    fn add_batch(&mut self, header: &BatchHeader, view: Option<BatchView<'_>>, starts_segment: bool) {
        let time = (header.max_timestamp, header.base_offset);
        if let Some(stretch) = self.stretch.as_mut().filter(|stretch| self.position >= stretch.start) {
            if let Some(view) = view {
                stretch.crc = crc::append_bytes(stretch.crc, view.bytes());
            }
            if time.0 > self.extent_largest.0 {
                self.extent_largest = time;
            }
        }
        if header.base_offset >= self.producers_from {
            if starts_segment {
                self.segment_largest = (NO_TIMESTAMP, header.base_offset);
            }
            if time.0 > self.segment_largest.0 {
                self.segment_largest = time;
            }
        }
        self.position += u64::from(header.size);
        self.next = header.next_offset();
    }

    /// Returns the journal record of the truncation without its producers, or a read if the index of the extent that is
    /// cut in two has to be read first.
    pub fn finish(&self, source: SearchedLog<'_>) -> Result<Truncated, ReadPlan> {
        let mut entries = Vec::new();
        if let Some(extent) = source.partition().bytes().extent_cut_at(self.position) {
            let len = self.position - extent.position();
            entries = source.entries(extent)?.iter().take_while(|entry| entry.end() <= len).copied().collect();
            let kept = entries.last().map_or(0, IndexEntry::end);
            if let Some(stretch) = &self.stretch
                && kept < len
            {
                assert_eq!(stretch.start, extent.position() + kept, "the cut stretch follows the kept ones");
                entries.push(IndexEntry {
                    offset: (stretch.base.0 - extent.state().base_offset.0) as u32,
                    position: kept as u32,
                    length: (len - kept) as u32,
                    crc: stretch.crc,
                    largest_timestamp: self.extent_largest.0.0,
                    offset_of_largest: (self.extent_largest.1.0 - extent.state().base_offset.0) as u32,
                });
            }
        }
        Ok(Truncated {
            to: self.to,
            position: Position(self.position),
            entries,
            extent_largest: self.extent_largest,
            segment_largest: self.segment_largest,
            producers: Vec::new(),
        })
    }
}
