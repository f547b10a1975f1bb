//! The entries that one request sends to the ring, and the kernel's answers to them.
//!
//! Most requests send one entry after the other. A write with `Promise::Flushed` sends itself and its flush together,
//! as a chain: the kernel begins the flush when the write is complete. It answers only once: for the flush, or for the
//! write if that has failed or is short.
#![allow(unsafe_code)]

use crate::check::range_of;
use crate::file::{FILL_STEP, evicted_bytes, offset};
use crate::zeroes::zero_pieces;
use base::BLOCK_SIZE;
use io_uring::types::{Fixed, FsyncFlags};
use io_uring::{opcode, squeue};
use nvme_plan::{Operation, Promise};
use std::io;

/// The descriptors of a queue by their index among those that are registered with the ring: one for transfers, and one
/// for flushes.
const TRANSFERS: Fixed = Fixed(0);
const FLUSHES: Fixed = Fixed(1);

/// What an answer of the kernel is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// The transfer, or any other operation.
    First,
    /// The flush that follows a write in the same chain.
    LinkedFlush,
}

/// What the ring gets next from a request.
pub(super) enum Next {
    Entry(squeue::Entry),
    /// A write, and the flush that follows it.
    Chain([squeue::Entry; 2]),
}

/// The progress of a request. `pieces` is reused by later requests, so that none of them allocates memory.
#[derive(Default)]
pub(super) struct Transfer {
    pieces: Vec<libc::iovec>,
    /// The first piece that is not transferred completely.
    first: usize,
    /// Number of bytes that are transferred.
    done: u64,
    /// The next entry may wait in a worker thread.
    may_wait: bool,
    /// Bytes that a growth still has to fill with zeroes after the present pieces, if the file system has no
    /// `fallocate`.
    unfilled: u64,
    /// A growth has its space, or a write with `Promise::Flushed` is complete. Now it is being flushed.
    flushing: bool,
    chain: Chain,
}

/// The state of a write and its flush in one chain.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Chain {
    #[default]
    None,
    /// The write was the entry with this number, counted from 1.
    Written(u64),
    /// The kernel has cut the chain. Its answers are ignored, and the buffer is never given back.
    Cut,
}

/// What to do after an answer.
pub(super) enum Step {
    Finished(io::Result<()>),
    /// Send another entry.
    Again(Why),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Why {
    /// The transfer would have waited, so a worker thread does it.
    Punted,
    /// The file does not support RWF_NOWAIT.
    NoNowait,
    Resumed,
    Interrupted,
    NextPart,
}

impl Transfer {
    /// `fills`: a growth writes zeroes to the new space.
    pub(super) fn begin(&mut self, operation: &mut Operation, fills: bool) {
        self.pieces.clear();
        (self.first, self.done, self.may_wait, self.unfilled, self.flushing) = (0, 0, false, 0, false);
        self.chain = Chain::None;
        match operation {
            Operation::Write { bytes, promise, .. } => {
                self.pieces.push(piece_of(bytes.as_ptr().cast_mut(), bytes.len()));
                // With RWF_NOWAIT, a write that has to wait would fail and cancel its flush. Without it, the kernel
                // tries the same, and then gives the whole chain to a worker thread by itself.
                self.may_wait = *promise == Promise::Flushed;
            }
            Operation::Read { into, .. } => {
                let len = into.len();
                self.pieces.push(piece_of(into.as_mut_ptr(), len));
            }
            Operation::WriteZeroes { range } => self.take_zeroes(range.bytes()),
            Operation::Grow { range } if fills => {
                // A write that extends a file always waits.
                self.may_wait = true;
                self.unfilled = range.bytes();
                self.fill_on();
            }
            Operation::Flush | Operation::Evict { .. } | Operation::Trim { .. } | Operation::Grow { .. } => {}
        }
    }

    fn take_zeroes(&mut self, bytes: u64) {
        let zeroes = zero_pieces(bytes).into_iter();
        self.pieces.extend(zeroes.map(|piece| piece_of(piece.as_ptr().cast_mut(), piece.len())));
    }

    /// Begins the next step of a growth that writes zeroes.
    fn fill_on(&mut self) {
        let step = self.unfilled.min(FILL_STEP);
        self.unfilled -= step;
        self.pieces.clear();
        self.first = 0;
        self.take_zeroes(step);
    }

    /// Returns what the ring gets next. `chains`: the kernel can leave out the answer to a write whose flush follows.
    pub(super) fn next(&self, operation: &Operation, nowait: bool, chains: bool) -> Next {
        let entry = self.entry(operation, nowait);
        if !chains || self.flushing || !is_flushed(operation) {
            return Next::Entry(entry);
        }
        let write = entry.flags(squeue::Flags::IO_LINK | squeue::Flags::SKIP_SUCCESS);
        Next::Chain([write, flush_of(FLUSHES)])
    }

    /// The request was sent as a chain. Its write is the entry with this number.
    pub(super) fn note_chain(&mut self, write: u64) {
        self.chain = Chain::Written(write);
    }

    /// The kernel has taken all entries up to this number, and none after it. Returns whether that has cut the chain of
    /// this request: its write was taken, and its flush was not.
    pub(super) fn cut_behind(&mut self, taken: u64) -> bool {
        let is_cut = self.chain == Chain::Written(taken);
        if is_cut {
            self.chain = Chain::Cut;
        }
        is_cut
    }

    pub(super) fn is_cut(&self) -> bool {
        self.chain == Chain::Cut
    }

    /// Returns the next entry. Its pointers stay valid until the kernel has answered: the pieces are in this transfer,
    /// which does not change meanwhile, and the queue keeps the request's buffers.
    fn entry(&self, operation: &Operation, nowait: bool) -> squeue::Entry {
        let at = range_of(operation).map_or(0, offset) + self.done;
        let mut flags = if nowait && !self.may_wait { libc::RWF_NOWAIT } else { 0 };
        let (pieces, count) = (self.pieces[self.first..].as_ptr(), (self.pieces.len() - self.first) as u32);
        match operation {
            Operation::Read { .. } => opcode::Readv::new(TRANSFERS, pieces, count).offset(at).rw_flags(flags).build(),
            Operation::Write { .. } if self.flushing => flush_of(FLUSHES),
            Operation::Write { .. } | Operation::WriteZeroes { .. } => {
                if matches!(operation, Operation::Write { promise: Promise::Durable, .. }) {
                    flags |= libc::RWF_DSYNC;
                }
                opcode::Writev::new(TRANSFERS, pieces, count).offset(at).rw_flags(flags).build()
            }
            Operation::Flush => flush_of(FLUSHES),
            Operation::Grow { .. } if self.flushing => flush_of(TRANSFERS),
            Operation::Grow { .. } if count > 0 => {
                opcode::Writev::new(TRANSFERS, pieces, count).offset(at).rw_flags(libc::RWF_DSYNC).build()
            }
            Operation::Grow { range } => opcode::Fallocate::new(TRANSFERS, range.bytes()).offset(at).build(),
            Operation::Evict { from, count } => {
                let len = evicted_bytes(*count) as libc::off_t;
                debug_assert!(u32::try_from(len).is_ok(), "an entry has 32 bits for the length");
                opcode::Fadvise::new(TRANSFERS, len, libc::POSIX_FADV_DONTNEED)
                    .offset(from.0 * BLOCK_SIZE as u64)
                    .build()
            }
            Operation::Trim { .. } => unreachable!("`SeparateTrims` gives trims to a thread"),
        }
    }

    /// Handles the kernel's answer: the number of bytes, or a negative error number.
    pub(super) fn answer(&mut self, operation: &Operation, part: Part, result: i32) -> Step {
        if part == Part::LinkedFlush && !self.flushing {
            // The kernel flushes only if everything was written.
            self.begin_flush();
        }
        let transfers = !self.pieces.is_empty();
        match result {
            code if code == -libc::EINTR => Step::Again(Why::Interrupted),
            code if code == -libc::EAGAIN && transfers && !self.may_wait => {
                self.may_wait = true;
                Step::Again(Why::Punted)
            }
            code if code == -libc::EOPNOTSUPP && transfers && !self.may_wait => {
                self.may_wait = true;
                Step::Again(Why::NoNowait)
            }
            code if code < 0 => Step::Finished(Err(io::Error::from_raw_os_error(-code))),
            0 if transfers => Step::Finished(Err(io::ErrorKind::UnexpectedEof.into())),
            bytes if transfers => {
                self.advance(bytes as usize);
                if self.first < self.pieces.len() && is_flushed(operation) {
                    // The kernel has cancelled the flush, and something is wrong with the device or its file system.
                    Step::Finished(Err(io::ErrorKind::WriteZero.into()))
                } else if self.first < self.pieces.len() {
                    Step::Again(Why::Resumed)
                } else if self.unfilled > 0 {
                    self.fill_on();
                    Step::Again(Why::NextPart)
                } else {
                    self.end_transfer(operation)
                }
            }
            _ => self.end_transfer(operation),
        }
    }

    /// Called when everything is transferred. A growth is flushed then, because it must survive a power cut once it is
    /// complete. So is a write with `Promise::Flushed` on a kernel that needs an entry after the other.
    fn end_transfer(&mut self, operation: &Operation) -> Step {
        if self.flushing || !matches!(operation, Operation::Grow { .. }) && !is_flushed(operation) {
            return Step::Finished(Ok(()));
        }
        self.begin_flush();
        Step::Again(Why::NextPart)
    }

    fn begin_flush(&mut self) {
        self.pieces.clear();
        (self.first, self.flushing) = (0, true);
    }

    fn advance(&mut self, mut bytes: usize) {
        self.done += bytes as u64;
        while bytes > 0 {
            let piece = &mut self.pieces[self.first];
            if bytes < piece.iov_len {
                // SAFETY: `bytes` is less than the length of the piece, so the result is in the same buffer.
                piece.iov_base = unsafe { piece.iov_base.byte_add(bytes) };
                piece.iov_len -= bytes;
                return;
            }
            bytes -= piece.iov_len;
            self.first += 1;
        }
    }
}

/// Returns whether the operation is a write that is followed by a flush.
fn is_flushed(operation: &Operation) -> bool {
    matches!(operation, Operation::Write { promise: Promise::Flushed, .. })
}

fn flush_of(descriptor: Fixed) -> squeue::Entry {
    opcode::Fsync::new(descriptor).flags(FsyncFlags::DATASYNC).build()
}

fn piece_of(start: *mut u8, len: usize) -> libc::iovec {
    libc::iovec { iov_base: start.cast(), iov_len: len }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::Arena;
    use base::{Block, BlockRange, CoreId};

    fn begun(mut operation: Operation) -> (Operation, Transfer) {
        let mut transfer = Transfer::default();
        transfer.begin(&mut operation, false);
        (operation, transfer)
    }

    fn write(blocks: u32, promise: Promise) -> (Operation, Transfer) {
        let arena = Arena::heap(CoreId(0), 1 << 20);
        let bytes = arena.try_allocate(blocks as usize * BLOCK_SIZE).unwrap().freeze();
        begun(Operation::Write { range: BlockRange::new(Block(8), blocks), bytes, promise })
    }

    #[test]
    fn a_part_of_a_transfer_is_sent_again_for_the_rest() {
        // Zeroes are written in pieces of 16 blocks.
        let (operation, mut transfer) = begun(Operation::WriteZeroes { range: BlockRange::new(Block(8), 40) });
        let (start, piece, last) = (transfer.pieces[1].iov_base.addr(), 16 * 4096, 8 * 4096);
        assert!(matches!(transfer.answer(&operation, Part::First, piece + 512), Step::Again(Why::Resumed)));
        assert_eq!((transfer.first, transfer.done), (1, piece as u64 + 512));
        let rest = (transfer.pieces[1].iov_base.addr(), transfer.pieces[1].iov_len);
        assert_eq!(rest, (start + 512, piece as usize - 512));
        assert!(matches!(transfer.answer(&operation, Part::First, piece - 512 + last), Step::Finished(Ok(()))));
    }

    #[test]
    fn a_flushed_write_is_one_chain_where_the_kernel_can_leave_out_an_answer() {
        for chains in [true, false] {
            let (operation, mut transfer) = write(2, Promise::Flushed);
            assert!(transfer.may_wait, "a write that the kernel returned would cancel its flush");
            assert_eq!(matches!(transfer.next(&operation, true, chains), Next::Chain(_)), chains);
            if !chains {
                assert!(matches!(transfer.answer(&operation, Part::First, 8192), Step::Again(Why::NextPart)));
                assert!(matches!(transfer.next(&operation, true, false), Next::Entry(_)));
            }
            let part = if chains { Part::LinkedFlush } else { Part::First };
            // What was interrupted is sent again alone, because the data is written.
            assert!(matches!(transfer.answer(&operation, part, -libc::EINTR), Step::Again(Why::Interrupted)));
            assert!(matches!(transfer.next(&operation, true, chains), Next::Entry(_)));
            assert!(matches!(transfer.answer(&operation, Part::First, 0), Step::Finished(Ok(()))));
        }
    }

    #[test]
    fn a_flushed_write_fails_if_it_is_short_or_its_flush_fails() {
        for (part, result) in [(Part::First, 4096), (Part::First, -libc::EIO), (Part::LinkedFlush, -libc::EIO)] {
            let (operation, mut transfer) = write(2, Promise::Flushed);
            assert!(matches!(transfer.answer(&operation, part, result), Step::Finished(Err(_))), "{part:?}, {result}");
        }
    }

    #[test]
    fn what_would_wait_is_given_to_a_worker_once() {
        let (operation, mut transfer) = write(1, Promise::Durable);
        assert!(matches!(transfer.answer(&operation, Part::First, -libc::EAGAIN), Step::Again(Why::Punted)));
        assert!(matches!(transfer.answer(&operation, Part::First, -libc::EAGAIN), Step::Finished(Err(_))));
        let (operation, mut transfer) = write(1, Promise::Durable);
        assert!(matches!(transfer.answer(&operation, Part::First, -libc::EINTR), Step::Again(Why::Interrupted)));
        assert!(matches!(transfer.answer(&operation, Part::First, 0), Step::Finished(Err(_))));
    }

    #[test]
    fn a_growth_is_over_when_it_is_flushed() {
        let mut operation = Operation::Grow { range: BlockRange::new(Block(8), 8) };
        let mut transfer = Transfer::default();
        transfer.begin(&mut operation, false);
        assert!(matches!(transfer.answer(&operation, Part::First, 0), Step::Again(Why::NextPart)));
        assert!(matches!(transfer.answer(&operation, Part::First, 0), Step::Finished(Ok(()))));
        transfer.begin(&mut operation, false);
        assert!(matches!(transfer.answer(&operation, Part::First, -libc::ENOSPC), Step::Finished(Err(_))));
    }

    #[test]
    fn a_growth_without_fallocate_is_written_in_steps_and_flushed() {
        let step = FILL_STEP as i32;
        let mut operation =
            Operation::Grow { range: BlockRange::new(Block(8), 2 * step as u32 / BLOCK_SIZE as u32 + 1) };
        let mut transfer = Transfer::default();
        transfer.begin(&mut operation, true);
        assert!(matches!(transfer.answer(&operation, Part::First, step - 4096), Step::Again(Why::Resumed)));
        assert!(matches!(transfer.answer(&operation, Part::First, 4096), Step::Again(Why::NextPart)));
        assert!(matches!(transfer.answer(&operation, Part::First, step), Step::Again(Why::NextPart)));
        let left: usize = transfer.pieces.iter().map(|piece| piece.iov_len).sum();
        assert_eq!((left, transfer.done), (BLOCK_SIZE, 2 * FILL_STEP));
        assert!(matches!(transfer.answer(&operation, Part::First, 4096), Step::Again(Why::NextPart)));
        assert!(transfer.flushing && matches!(transfer.answer(&operation, Part::First, 0), Step::Finished(Ok(()))));
        transfer.begin(&mut operation, true);
        assert!(matches!(transfer.answer(&operation, Part::First, -libc::ENOSPC), Step::Finished(Err(_))));
    }
}
