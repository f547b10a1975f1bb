//! Finds the aborted transactions among some records, for consumers of committed records.
//!
//! Older transactions are only in pages on the device. A transaction that began among the records may have ended any
//! number of pages later. So the store reads the pages once for a *window* of offsets, and keeps the result.

use crate::api::LogSlot;
use crate::lists::archived_list::Section;
use crate::partition::producer_state::transactions::{Transactions, overlapping};
use base::{Offset, SortedMap};
use nvme_format::Malformed;
use nvme_format::blob::AbortedRange;
use nvme_format::place::PagePlace;
use std::collections::VecDeque;
use std::ops::Range;

/// A window ends with so many sections of its log.
const WINDOW_SECTIONS: usize = 2;
/// What a window counts for beside its transactions.
const WINDOW_BYTES: usize = 256;
/// Most windows of a log that a search looks at.
const CANDIDATES_MAX: usize = 16;

/// A log, and the end and the start of a window's offsets.
type Key = (LogSlot, Offset, Offset);

struct Window {
    /// That of the log's list when the window began.
    revision: u32,
    /// The transactions that overlap the window, in the order of their markers.
    ranges: Vec<AbortedRange>,
    /// Those with markers from this offset on were not looked at.
    markers_until: Offset,
}

#[derive(Default)]
pub struct AbortedWindows {
    bytes_max: usize,
    windows: SortedMap<Key, Window>,
    /// The oldest first.
    order: VecDeque<Key>,
    bytes: usize,
}

fn are_in_memory(transactions: &Transactions, offsets: Range<Offset>, markers_from: Offset) -> bool {
    transactions.sections_over(offsets, markers_from).all(|section| section.items().is_ok())
}

impl AbortedWindows {
    pub fn new(bytes_max: usize) -> AbortedWindows {
        AbortedWindows { bytes_max, ..AbortedWindows::default() }
    }

    fn find(&self, slot: LogSlot, transactions: &Transactions, from: Offset) -> Option<Key> {
        let later = self.windows.range((slot, from.plus(1), Offset::ZERO)..=(slot, Offset(i64::MAX), Offset(i64::MAX)));
        let is_valid = |window: &Window| window.revision == transactions.aborted().revision();
        later.take(CANDIDATES_MAX).find(|((.., start), window)| *start <= from && is_valid(window)).map(|(key, _)| *key)
    }

    /// Returns up to where `list` knows the transactions among these offsets. `None` if a page has to be read first.
    pub fn known_until(&self, slot: LogSlot, transactions: &Transactions, offsets: Range<Offset>) -> Option<Offset> {
        if are_in_memory(transactions, offsets.clone(), Offset::ZERO) {
            return Some(offsets.end);
        }
        let key @ (_, end, _) = self.find(slot, transactions, offsets.start)?;
        let end = end.min(offsets.end);
        are_in_memory(transactions, offsets.start..end, self.windows[&key].markers_until).then_some(end)
    }

    /// The transactions that overlap these offsets, in the order of their markers. `known_until` has confirmed them.
    pub fn list(&self, slot: LogSlot, transactions: &Transactions, offsets: Range<Offset>) -> Vec<AbortedRange> {
        let (mut found, mut markers_from) = (Vec::new(), Offset::ZERO);
        if !are_in_memory(transactions, offsets.clone(), Offset::ZERO) {
            let window = &self.windows[&self.find(slot, transactions, offsets.start).expect("the window was read")];
            found.extend(overlapping(&window.ranges, offsets.clone(), Offset::ZERO));
            markers_from = window.markers_until;
        }
        for section in transactions.sections_over(offsets.clone(), markers_from) {
            found.extend(overlapping(section.items().expect("the window was read"), offsets.clone(), markers_from));
        }
        found
    }

    /// Returns the next page that the window with this offset needs. `read` is a page that was read for it.
    pub fn advance(
        &mut self,
        slot: LogSlot,
        transactions: &Transactions,
        from: Offset,
        mut read: Option<(&PagePlace, &[u8])>,
    ) -> Result<Option<PagePlace>, Malformed> {
        let key @ (_, end, start) =
            self.find(slot, transactions, from).unwrap_or_else(|| self.begin(slot, transactions, from));
        let window = self.windows.get_mut(&key).expect("it was found or begun");
        let before = window.ranges.len();
        let mut next = None;
        let sections: Vec<&Section<AbortedRange>> =
            transactions.sections_over(start..end, window.markers_until).collect();
        let needed = sections.iter().rposition(|section| section.items().is_err()).map_or(0, |last| last + 1);
        for section in &sections[..needed] {
            let decoded;
            let items = match section.items() {
                Ok(items) => items,
                Err(place) => match read.take_if(|(read, _)| *read == place) {
                    None => {
                        next = Some(place.clone());
                        break;
                    }
                    Some((_, bytes)) => {
                        decoded = section.decode(bytes)?;
                        &decoded
                    }
                },
            };
            window.ranges.extend(overlapping(items, start..end, window.markers_until));
            window.markers_until = section.keys().last.plus(1);
        }
        self.bytes += (window.ranges.len() - before) * size_of::<AbortedRange>();
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.order.pop_front_if(|oldest| *oldest != key)
        {
            self.remove(oldest);
        }
        Ok(next)
    }

    fn begin(&mut self, slot: LogSlot, transactions: &Transactions, from: Offset) -> Key {
        let revision = transactions.aborted().revision();
        let own =
            self.windows.range((slot, Offset::ZERO, Offset::ZERO)..).take_while(|((other, ..), _)| *other == slot);
        let mut later = 0;
        // No other window may hide the new one from `find`.
        let mut is_useless = |&((_, end, _), window): &(&Key, &Window)| {
            later += usize::from(*end > from);
            window.revision != revision || later >= CANDIDATES_MAX
        };
        let useless: Vec<Key> = own.filter(|entry| is_useless(entry)).map(|(key, _)| *key).collect();
        self.order.retain(|key| useless.binary_search(key).is_err());
        useless.into_iter().for_each(|key| self.remove(key));
        let last = transactions.aborted().sections_from(from).take(WINDOW_SECTIONS).next_back();
        let key = (slot, last.map_or(from, |last| last.keys().last).plus(1), from);
        self.windows.insert(key, Window { revision, ranges: Vec::new(), markers_until: Offset::ZERO });
        self.order.push_back(key);
        self.bytes += WINDOW_BYTES;
        key
    }

    fn remove(&mut self, key: Key) {
        let window = self.windows.remove(&key).expect("each window is in the order once");
        self.bytes -= WINDOW_BYTES + window.ranges.len() * size_of::<AbortedRange>();
    }
}
