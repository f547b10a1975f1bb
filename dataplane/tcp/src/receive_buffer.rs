//! The received payload of a connection that its owner has not read.
//!
//! Payload that arrives in order stays in the frames of its burst, and `read` copies it from there to its final place.
//! What is unread at the end of the burst, or out of order, is copied to pages in the core's receive memory. Each
//! position has a fixed place in a page, so overlapping and tiny segments cost no further memory.

use arena::{Arena, Buffer};
use base::BLOCK_SIZE;
use packet::Burst;
use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

const PAGE: u64 = BLOCK_SIZE as u64;
/// This percentage of the budget is reserved for connections whose owners are reading. So paused streams and payload
/// that is out of order cannot stop the others.
const RESERVE_PERCENT: usize = 25;
/// Room for this many pieces of a burst stays allocated in an empty buffer.
const PIECES_KEPT: usize = 4;

/// The memory for pages, and its budget. All connections of a stack share it.
#[derive(Debug)]
pub(crate) struct PageBudget {
    arena: Arena,
    budget: usize,
    used: Rc<Cell<usize>>,
}

impl PageBudget {
    pub(crate) fn new(arena: Arena, budget: usize) -> PageBudget {
        PageBudget { arena, budget, used: Rc::default() }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.get()
    }

    /// Bytes of the whole pages that are free outside the reserve.
    pub(crate) fn free(&self) -> usize {
        (self.budget - self.budget / 100 * RESERVE_PERCENT).saturating_sub(self.used()) / BLOCK_SIZE * BLOCK_SIZE
    }

    fn allocate(&self, may_use_reserve: bool) -> Option<Page> {
        let free = if may_use_reserve { self.budget - self.used() } else { self.free() };
        let bytes = (free >= BLOCK_SIZE).then(|| self.arena.try_allocate(BLOCK_SIZE))??;
        self.used.set(self.used() + BLOCK_SIZE);
        Some(Page { bytes, used: Rc::clone(&self.used) })
    }
}

#[derive(Debug)]
struct Page {
    bytes: Buffer,
    used: Rc<Cell<usize>>,
}

impl Drop for Page {
    fn drop(&mut self) {
        self.used.set(self.used.get() - BLOCK_SIZE);
    }
}

/// Payload in a frame of the current burst.
#[derive(Clone, Debug)]
pub(crate) struct BurstPiece {
    pub(crate) position: u64,
    /// The index of the frame in the burst, and the payload's place in that frame.
    pub(crate) frame: usize,
    pub(crate) bytes: Range<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct ReceiveBuffer {
    /// The position of the next byte to read.
    start: u64,
    /// The first one has the position `start`.
    pages: VecDeque<Option<Page>>,
    /// In the order of their positions.
    pieces: VecDeque<BurstPiece>,
}

impl ReceiveBuffer {
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    pub(crate) fn refers_to_burst(&self) -> bool {
        !self.pieces.is_empty()
    }

    /// The index of the frame that has the last piece.
    pub(crate) fn last_frame(&self) -> Option<usize> {
        self.pieces.back().map(|piece| piece.frame)
    }

    /// The piece lies after all earlier ones.
    #[inline]
    pub(crate) fn refer_to(&mut self, piece: BurstPiece) {
        self.pieces.push_back(piece);
    }

    /// Copies the bytes to pages. Returns how many of them found room.
    pub(crate) fn store(&mut self, position: u64, bytes: &[u8], budget: &PageBudget, may_use_reserve: bool) -> usize {
        let mut done = 0;
        while done < bytes.len() {
            let at = position + done as u64;
            let index = (at / PAGE - self.start / PAGE) as usize;
            if self.pages.get(index).is_none_or(Option::is_none) {
                let Some(page) = budget.allocate(may_use_reserve) else { break };
                self.pages.resize_with(self.pages.len().max(index + 1), || None);
                self.pages[index] = Some(page);
            }
            let room = &mut self.pages[index].as_mut().expect("it was just allocated").bytes[(at % PAGE) as usize..];
            let count = room.len().min(bytes.len() - done);
            room[..count].copy_from_slice(&bytes[done..done + count]);
            done += count;
        }
        done
    }

    /// Fills `into` with the next bytes, which must all have arrived.
    pub(crate) fn read(&mut self, burst: &(impl Burst + ?Sized), mut into: &mut [u8]) {
        while !into.is_empty() {
            let count = match self.pieces.front_mut() {
                Some(piece) if piece.position == self.start => {
                    let count = piece.bytes.len().min(into.len());
                    into[..count].copy_from_slice(&burst.frame(piece.frame).bytes[piece.bytes.start..][..count]);
                    (piece.position, piece.bytes.start) = (self.start + count as u64, piece.bytes.start + count);
                    if piece.bytes.is_empty() {
                        self.pieces.pop_front();
                    }
                    count
                }
                next => {
                    let page = self.pages[0].as_ref().expect("bytes outside the burst lie in pages");
                    let stored = &page.bytes[(self.start % PAGE) as usize..];
                    let before_next = next.map_or(usize::MAX, |next| (next.position - self.start) as usize);
                    let count = stored.len().min(into.len()).min(before_next);
                    into[..count].copy_from_slice(&stored[..count]);
                    count
                }
            };
            let page_before = self.start / PAGE;
            self.start += count as u64;
            if !self.pages.is_empty() {
                self.pages.drain(..self.pages.len().min((self.start / PAGE - page_before) as usize));
            }
            into = &mut into[count..];
        }
    }

    /// Copies what is unread in the burst to pages. If they run out, it returns the first position that is lost.
    pub(crate) fn leave_burst(
        &mut self,
        burst: &(impl Burst + ?Sized),
        budget: &PageBudget,
        may_use_reserve: bool,
    ) -> Option<u64> {
        while let Some(BurstPiece { position, frame, bytes }) = self.pieces.pop_front() {
            let stored = self.store(position, &burst.frame(frame).bytes[bytes.clone()], budget, may_use_reserve);
            if stored < bytes.len() {
                self.pieces.clear();
                return Some(position + stored as u64);
            }
        }
        None
    }

    /// Frees the pages that have no bytes before `end`.
    #[inline]
    pub(crate) fn truncate(&mut self, end: u64) {
        if end > self.start {
            self.pages.truncate((end.div_ceil(PAGE) - self.start / PAGE) as usize);
        } else if self.pages.capacity() > 0 {
            self.pages = VecDeque::new();
        }
    }

    /// Drops all bytes. The next one to read has this position.
    pub(crate) fn skip_to(&mut self, position: u64) {
        *self = ReceiveBuffer { start: position, ..ReceiveBuffer::default() };
    }

    /// Gives back the memory of a connection that has become idle.
    pub(crate) fn shrink(&mut self) {
        self.pieces.shrink_to(PIECES_KEPT);
    }
}
