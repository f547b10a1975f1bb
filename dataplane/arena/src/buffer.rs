//! Views of an arena's bytes: unique (`Buffer`), shared on one core (`BufferRef`), or sent to another core (`Parcel`).
#![allow(unsafe_code)]

use crate::allocations::{Allocations, Reference, SentReference};
use std::fmt;
use std::ops::{Deref, DerefMut, Range};
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::Arc;

/// Bytes with one owner, who may write them. Neither `Send` nor cloneable.
pub struct Buffer {
    bytes: NonNull<u8>,
    len: usize,
    reference: Reference,
}

/// A shared view of bytes that do not change while it exists. Clones and slices count with a plain number. Not `Send`.
#[derive(Clone)]
pub struct BufferRef {
    bytes: NonNull<u8>,
    len: usize,
    hold: Hold,
}

/// A view that can be sent to another core. Any thread can read it in place, for example a job on a helper thread.
/// `Arena::open` turns it into a `BufferRef`. Dropping a parcel gives its reference back to the sender's arena.
pub struct Parcel {
    bytes: NonNull<u8>,
    len: usize,
    hold: ParcelHold,
}

/// What keeps the bytes of a view alive on a core.
#[derive(Clone)]
enum Hold {
    /// The bytes are static.
    Nothing,
    /// Bytes outside an arena, counted atomically.
    Vec(Arc<Vec<u8>>),
    Arena(Reference),
}

/// What keeps the bytes of a parcel alive.
enum ParcelHold {
    Nothing,
    Vec(Arc<Vec<u8>>),
    Arena(SentReference),
}

// SAFETY: a parcel only reads its bytes. They are frozen: a `Buffer` is consumed by `freeze`, and `rejoin` makes
// no bytes writable again while a parcel of them is counted. The parcel is counted in its slot until `SentReference`
// is dropped, which any thread may do. The memory lives at least as long as the `SentReference`. `Arc<Vec<u8>>` is
// `Send`.
unsafe impl Send for Parcel {}
// SAFETY: `&Parcel` only reads bytes that do not change.
unsafe impl Sync for Parcel {}

impl Buffer {
    /// `reference` keeps the `len` bytes, which no other view covers.
    pub(crate) fn new(bytes: NonNull<u8>, len: usize, reference: Reference) -> Buffer {
        Buffer { bytes, len, reference }
    }

    /// Shortens the buffer to `len` bytes. Its memory stays allocated.
    pub fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Splits off the first `len` bytes as another buffer. The memory stays allocated until both are dropped.
    #[inline]
    pub fn split_to(&mut self, len: usize) -> Buffer {
        assert!(len <= self.len, "{len} of {} bytes", self.len);
        let front = Buffer { bytes: self.bytes, len, reference: self.reference.clone() };
        // SAFETY: at most one past the end of the allocation, as just asserted; the two parts share no byte.
        self.bytes = unsafe { self.bytes.add(len) };
        self.len -= len;
        front
    }

    /// Whether no other view of this buffer's allocation is left.
    pub fn is_alone(&self) -> bool {
        self.reference.count() == 1
    }

    /// Whether `next` begins where this buffer ends, in the same allocation.
    #[inline]
    pub fn is_followed_by(&self, next: &BufferRef) -> bool {
        matches!(&next.hold, Hold::Arena(reference) if reference.has_allocation_of(&self.reference))
            && self.bytes.addr().get() + self.len == next.bytes.addr().get()
    }

    /// Undoes `split_to` and `freeze`: adds the bytes of `next` to this buffer, and empties `next`. Returns false, and
    /// changes nothing, unless `next` follows this buffer and the allocation has no third view.
    #[inline]
    pub fn rejoin(&mut self, next: &mut BufferRef) -> bool {
        let may_write = self.is_followed_by(next) && self.reference.count() == 2;
        if may_write {
            // The only other view of these bytes ends here, so `deref_mut` stays exclusive.
            self.len += std::mem::replace(next, BufferRef::empty()).len;
        }
        may_write
    }

    /// Makes the bytes read-only, so that they can be shared. `rejoin` can undo this.
    #[inline]
    pub fn freeze(self) -> BufferRef {
        BufferRef { bytes: self.bytes, len: self.len, hold: Hold::Arena(self.reference) }
    }
}

impl BufferRef {
    pub fn empty() -> BufferRef {
        BufferRef::from_static(&[])
    }

    pub fn from_static(bytes: &'static [u8]) -> BufferRef {
        BufferRef { bytes: start(bytes), len: bytes.len(), hold: Hold::Nothing }
    }

    /// A view of bytes outside any arena. They are neither counted in a budget nor block-aligned.
    pub fn from_vec(bytes: Vec<u8>) -> BufferRef {
        BufferRef::from_shared(Arc::new(bytes))
    }

    /// The same for bytes whose owner keeps a reference. `Arc::get_mut` lets it write again once all views have ended.
    pub fn from_shared(bytes: Arc<Vec<u8>>) -> BufferRef {
        BufferRef { bytes: start(&bytes), len: bytes.len(), hold: Hold::Vec(bytes) }
    }

    /// Whether the view keeps memory of an arena.
    pub fn is_in_arena(&self) -> bool {
        matches!(self.hold, Hold::Arena(_))
    }

    /// Removes the first `len` bytes from the view, and returns them as another view.
    #[inline]
    pub fn split_to(&mut self, len: usize) -> BufferRef {
        let front = self.slice(0..len);
        self.skip(len);
        front
    }

    /// Removes the first `len` bytes from the view.
    #[inline]
    pub fn skip(&mut self, len: usize) {
        self.bytes = start(&self[len..]);
        self.len -= len;
    }

    /// A view of a part. It keeps the memory of the whole buffer. Panics if the range is outside the view.
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> BufferRef {
        let part = start(&self[range.clone()]);
        if range.is_empty() {
            return BufferRef::empty();
        }
        BufferRef { bytes: part, len: range.len(), hold: self.hold.clone() }
    }

    /// The same view, ready to be sent to another core.
    #[inline]
    pub fn into_parcel(self) -> Parcel {
        let hold = match self.hold {
            Hold::Nothing => ParcelHold::Nothing,
            Hold::Vec(bytes) => ParcelHold::Vec(bytes),
            Hold::Arena(reference) => ParcelHold::Arena(reference.send()),
        };
        Parcel { bytes: self.bytes, len: self.len, hold }
    }
}

impl Parcel {
    /// The same bytes as a reference on the core of `allocations`.
    pub(crate) fn open(self, allocations: &Rc<Allocations>) -> BufferRef {
        let hold = match self.hold {
            ParcelHold::Nothing => Hold::Nothing,
            ParcelHold::Vec(bytes) => Hold::Vec(bytes),
            ParcelHold::Arena(sent) => Hold::Arena(allocations.receive(sent)),
        };
        BufferRef { bytes: self.bytes, len: self.len, hold }
    }
}

/// The address of the first byte. It dangles, and is never read, if there are no bytes.
fn start(bytes: &[u8]) -> NonNull<u8> {
    NonNull::from(bytes).cast()
}

impl Deref for Buffer {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the arena gave these `len` bytes to this buffer alone, and keeps them mapped while there is a
        // reference. Every byte of a region is initialised. The borrow of `self` excludes writers.
        unsafe { std::slice::from_raw_parts(self.bytes.as_ptr(), self.len) }
    }
}

impl DerefMut for Buffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`; the exclusive borrow of the only view of these bytes makes the slice exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.bytes.as_ptr(), self.len) }
    }
}

impl Deref for BufferRef {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: `hold` keeps the bytes alive (a counted slot, an `Arc`, or static), they are initialised, and nobody
        // writes them while this view exists.
        unsafe { std::slice::from_raw_parts(self.bytes.as_ptr(), self.len) }
    }
}

impl Deref for Parcel {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: as for `BufferRef`. The parcel keeps its reference until it is dropped.
        unsafe { std::slice::from_raw_parts(self.bytes.as_ptr(), self.len) }
    }
}

impl AsRef<[u8]> for BufferRef {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<Vec<u8>> for BufferRef {
    fn from(bytes: Vec<u8>) -> BufferRef {
        BufferRef::from_vec(bytes)
    }
}

/// `Debug` shows only the length, so that users' data stays out of logs.
macro_rules! debug_by_length {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({} bytes)"), self.len)
            }
        }
    )*};
}
debug_by_length!(Buffer, BufferRef, Parcel);
