//! The decompressed bytes of a batch that were not visited yet.

use std::cell::Cell;

/// The usual size of a window. A block of a codec is decompressed in place if it fits.
pub(crate) const WINDOW_BYTES: usize = 256 << 10;
/// A read gets at least so much room: a block of Java's LZ4.
const ROOM_MIN: usize = 64 << 10;

thread_local! {
    /// The memory of the last window. A new one would have to be filled with zeroes.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(crate) struct Window {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
}

impl Window {
    pub(crate) fn new() -> Window {
        let spare = SPARE.take();
        Window { buffer: if spare.is_empty() { vec![0; WINDOW_BYTES] } else { spare }, start: 0, end: 0 }
    }

    pub(crate) fn ready(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Removes the first bytes, and returns them.
    pub(crate) fn take(&mut self, count: usize) -> &[u8] {
        debug_assert!(self.start + count <= self.end);
        self.start += count;
        &self.buffer[self.start - count..self.start]
    }

    /// The room for the next bytes. The window grows only by bytes that are there, so a record that claims to be huge
    /// costs nothing.
    pub(crate) fn room(&mut self) -> &mut [u8] {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.buffer.len() - self.end < ROOM_MIN {
            // An allocator may copy the bytes, so the capacity grows by a share of the length.
            if self.buffer.capacity() < self.end + ROOM_MIN {
                self.buffer.reserve_exact(ROOM_MIN.max(self.end / 4));
            }
            self.buffer.resize(self.end + ROOM_MIN, 0);
        }
        &mut self.buffer[self.end..]
    }

    /// So many bytes were written into the room.
    pub(crate) fn on_filled(&mut self, count: usize) {
        self.end += count;
        debug_assert!(self.end <= self.buffer.len());
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        if self.buffer.len() == WINDOW_BYTES {
            // A thread that ends keeps nothing.
            let _ = SPARE.try_with(|spare| spare.set(std::mem::take(&mut self.buffer)));
        }
    }
}
