//! A piece of a response: bytes of its own, or records that are in memory or still to be read.

use crate::limits::SPARE_PARTS_BYTES;
use arena::BufferRef;
use handoff::{SpareLists, StoredRange};

pub type SpareParts = SpareLists<ResponsePart, SPARE_PARTS_BYTES>;

#[derive(Clone, Debug)]
pub enum ResponsePart {
    Bytes(BufferRef),
    /// Records in memory, and where they are stored.
    Cached(BufferRef, StoredRange),
    /// Records that are read when the socket has room.
    Stored(StoredRange),
}

impl ResponsePart {
    /// The first `room` bytes, and the rest if there is one.
    #[inline(always)]
    pub fn split(self, room: usize) -> (ResponsePart, Option<ResponsePart>) {
        match self {
            ResponsePart::Bytes(bytes) if bytes.len() > room => {
                let rest = ResponsePart::Bytes(bytes.slice(room..bytes.len()));
                (ResponsePart::Bytes(bytes.slice(0..room)), Some(rest))
            }
            ResponsePart::Cached(bytes, stored) if bytes.len() > room => {
                let rest = ResponsePart::Cached(bytes.slice(room..bytes.len()), stored.after(room as u32));
                (ResponsePart::Cached(bytes.slice(0..room), stored.first(room as u32)), Some(rest))
            }
            whole => (whole, None),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            ResponsePart::Bytes(bytes) | ResponsePart::Cached(bytes, _) => bytes.len(),
            ResponsePart::Stored(range) => range.length as usize,
        }
    }

    pub fn is_cached(&self) -> bool {
        matches!(self, ResponsePart::Cached(..))
    }
}
