//! The pages of a partition's state. Each holds a part of one of its long lists (nvme/RECOVERY.md#checkpoints).

use crate::codec::{FieldReader, Malformed, Sink, Stored, encode_count, stored};
use crate::place::PagePlace;
use base::Offset;
use std::sync::Arc;

/// A list in the state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StateList {
    Epochs,
    Segments,
    Extents,
    Ended,
    Producers,
    Aborted,
    History,
    /// The segments of the cleaned part with this index.
    CleanedSegments(u32),
    CleanedExtents(u32),
}

/// A page, and which of its items belong to the list. Items leave a list without a change of their page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatePage {
    pub list: StateList,
    /// The number of the list's items that come before this page and are in no page.
    pub inline_before: u32,
    pub items: PageItems,
    /// The list and the checkpoints share the place. Its blocks are freed when none of them has it any more.
    pub place: Arc<PagePlace>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageItems {
    /// `count` items after the first `skipped`. An opening reads such a page.
    Counted { skipped: u32, count: u32 },
    /// Such a page is read on demand.
    Keyed(PageKeys),
}

/// What is known of a page without a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageKeys {
    /// The items with keys from `first` to `last` belong to the list.
    pub first: Offset,
    pub last: Offset,
    /// No item is about a lower offset.
    pub lowest: Offset,
    /// No item of a later page is about a lower offset.
    pub lowest_after: Offset,
}

impl StateList {
    /// Returns whether the pages of the list stay on the device until somebody needs them.
    pub fn is_read_on_demand(self) -> bool {
        matches!(self, StateList::Aborted | StateList::History)
    }
}

stored! { PageKeys { first, last, lowest, lowest_after } if |keys| keys.first <= keys.last; }

impl Stored<'_> for StateList {
    fn encode(&self, sink: &mut impl Sink) {
        match *self {
            StateList::Epochs => 1u8.encode(sink),
            StateList::Segments => 2u8.encode(sink),
            StateList::Extents => 3u8.encode(sink),
            StateList::Ended => 4u8.encode(sink),
            StateList::Producers => 5u8.encode(sink),
            StateList::Aborted => 6u8.encode(sink),
            StateList::History => 7u8.encode(sink),
            StateList::CleanedSegments(part) => (8u8, part).encode(sink),
            StateList::CleanedExtents(part) => (9u8, part).encode(sink),
        }
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<StateList, Malformed> {
        Ok(match reader.read::<u8>()? {
            1 => StateList::Epochs,
            2 => StateList::Segments,
            3 => StateList::Extents,
            4 => StateList::Ended,
            5 => StateList::Producers,
            6 => StateList::Aborted,
            7 => StateList::History,
            8 => StateList::CleanedSegments(reader.read()?),
            9 => StateList::CleanedExtents(reader.read()?),
            _ => return Err(Malformed),
        })
    }
}

impl Stored<'_> for StatePage {
    fn encode(&self, sink: &mut impl Sink) {
        (self.list, self.inline_before).encode(sink);
        match self.items {
            PageItems::Counted { skipped, count } => (skipped, count).encode(sink),
            PageItems::Keyed(keys) => keys.encode(sink),
        }
        self.place.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<StatePage, Malformed> {
        let (list, inline_before): (StateList, u32) = reader.read()?;
        let items = match list.is_read_on_demand() {
            true => PageItems::Keyed(reader.read()?),
            false => PageItems::Counted { skipped: reader.read()?, count: reader.read()? },
        };
        Ok(StatePage { list, inline_before, items, place: Arc::new(reader.read()?) })
    }
}

/// Encodes a page, or a part of a directory.
pub fn encode_page<'a, T: Stored<'a>>(items: impl ExactSizeIterator<Item = impl std::borrow::Borrow<T>>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(items.len() * size_of::<T>());
    encode_count(items.len(), &mut bytes);
    items.for_each(|item| item.borrow().encode(&mut bytes));
    bytes
}

pub fn decode_page<'a, T: Stored<'a>>(bytes: &'a [u8]) -> Result<Vec<T>, Malformed> {
    let mut reader = FieldReader::new(bytes);
    let items = reader.read()?;
    if reader.rest().is_empty() { Ok(items) } else { Err(Malformed) }
}

/// Puts the items of a list's pages between its inline items. `pages` has the bytes of each page.
pub(crate) fn fill<'a, T: Stored<'a>>(list: &mut Vec<T>, pages: &[(&StatePage, &'a [u8])]) -> Result<(), Malformed> {
    let mut inline = std::mem::take(list).into_iter();
    let mut taken = 0;
    for (page, bytes) in pages {
        let PageItems::Counted { skipped, count } = page.items else { return Err(Malformed) };
        let before = page.inline_before.checked_sub(taken).ok_or(Malformed)? as usize;
        let items: Vec<T> = decode_page(bytes)?;
        if before > inline.len() || count == 0 || skipped as usize + count as usize > items.len() {
            return Err(Malformed);
        }
        list.extend(inline.by_ref().take(before));
        list.extend(items.into_iter().skip(skipped as usize).take(count as usize));
        taken = page.inline_before;
    }
    list.extend(inline);
    Ok(())
}
