//! Lists of any length whose older items lie in pages on the device. A checkpoint writes each page once
//! (nvme/RECOVERY.md#checkpoints).

pub(crate) mod archived_list;
pub(crate) mod chunked_list;
pub(crate) mod paged_list;

use nvme_format::place::PagePlace;
use std::sync::Arc;

/// Takes the bytes of a page, and returns where they will be written. Returns `None` if there is no space for them.
pub type PageSink<'a> = &'a mut dyn FnMut(Vec<u8>) -> Option<Arc<PagePlace>>;

/// What a list has done when it was asked for its next page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paging {
    Stored,
    /// The sink has refused the page.
    Refused,
    /// Too few items are in no page.
    NothingDue,
}

impl Paging {
    /// Goes on with the next list if this one has no page to store.
    pub fn or_else(self, next: impl FnOnce() -> Paging) -> Paging {
        if self == Paging::NothingDue { next() } else { self }
    }
}

/// Which items of its lists a blob gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// Those that are in no page, for a checkpoint.
    Inline,
    /// Also those that an opening would read from pages, for the seed of a store.
    Filled,
}
