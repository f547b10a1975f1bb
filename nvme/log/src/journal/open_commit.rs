//! The commit into which records are staged.

use crate::journal::commit_effects::CommitEffect;
use crate::write::sum::Sum;
use arena::{Buffer, BufferRef};
use base::BLOCK_SIZE;
use nvme_format::journal::{COMMIT_HEADER_SIZE, CommitKind};

/// The buffer behind the records of a commit is filled with zeroes in pieces of this size: 46 ns for 2.8 KiB. For more
/// than 2 KiB at once, memset uses an instruction that starts slowly, and takes 65 ns.
const FILL_STEP: usize = 1024;

pub(super) fn fill_with_zeroes(padding: &mut [u8]) {
    padding.chunks_mut(FILL_STEP).for_each(|rest| rest.fill(0));
}

pub(super) struct OpenCommit {
    /// Begins with the commit. What is left of it when the commit is closed serves the next one.
    buffer: Buffer,
    used: usize,
    /// The sum of the first bytes behind the header.
    sum: Sum,
    /// The bytes of the records from `stage_notice`.
    notices: usize,
    kind: CommitKind,
    effects: Vec<CommitEffect>,
    needs_flush: bool,
    /// No later commit may share its last block.
    ends_block: bool,
}

impl OpenCommit {
    /// `effects` is an empty list.
    pub(super) fn new(buffer: Buffer, effects: Vec<CommitEffect>) -> OpenCommit {
        OpenCommit {
            buffer,
            used: COMMIT_HEADER_SIZE,
            sum: Sum::default(),
            notices: 0,
            kind: CommitKind::Records,
            effects,
            needs_flush: false,
            ends_block: false,
        }
    }

    /// The header and the records so far.
    pub(super) fn staged(&self) -> &[u8] {
        &self.buffer[..self.used]
    }

    pub(super) fn len(&self) -> usize {
        self.used
    }

    pub(super) fn kind(&self) -> CommitKind {
        self.kind
    }

    pub(super) fn set_kind(&mut self, kind: CommitKind) {
        self.kind = kind;
    }

    pub(super) fn changes_partitions(&self) -> bool {
        self.used > COMMIT_HEADER_SIZE + self.notices
    }

    pub(super) fn has_room(&self, len: usize) -> bool {
        self.used + len <= self.buffer.len() / BLOCK_SIZE * BLOCK_SIZE
    }

    pub(super) fn move_to(&mut self, mut buffer: Buffer) {
        buffer[..self.used].copy_from_slice(self.staged());
        self.buffer = buffer;
    }

    /// Returns the index of a further record, and its bytes.
    pub(super) fn extend(&mut self, len: usize) -> (usize, &mut [u8]) {
        let at = self.used;
        self.used += len;
        (at, &mut self.buffer[at..at + len])
    }

    pub(super) fn count_notice(&mut self, len: usize) {
        self.notices += len;
    }

    pub(super) fn add_effects(&mut self, effects: impl IntoIterator<Item = CommitEffect>) {
        self.effects.extend(effects);
    }

    /// The commit names data that only a flush makes durable.
    pub(super) fn ask_for_flush(&mut self) {
        self.needs_flush = true;
    }

    pub(super) fn needs_flush(&self) -> bool {
        self.needs_flush
    }

    pub(super) fn end_block(&mut self) {
        self.ends_block = true;
    }

    pub(super) fn ends_block(&self) -> bool {
        self.ends_block
    }

    /// Fills the last block with zeroes, and returns the room for the header.
    pub(super) fn pad(&mut self) -> &mut [u8] {
        fill_with_zeroes(&mut self.buffer[self.used..self.used.next_multiple_of(BLOCK_SIZE)]);
        &mut self.buffer[..COMMIT_HEADER_SIZE]
    }

    pub(super) fn take_blocks(&mut self) -> BufferRef {
        self.buffer.split_to(self.used.next_multiple_of(BLOCK_SIZE)).freeze()
    }

    #[inline]
    pub(super) fn add_effect(&mut self, effect: CommitEffect) {
        self.effects.push(effect);
    }

    /// What is left of the buffer, and the effects.
    pub(super) fn into_parts(self) -> (Buffer, Vec<CommitEffect>) {
        (self.buffer, self.effects)
    }

    /// Adds the bytes up to the index `end` to the sum.
    #[inline(always)]
    fn sum_until(&mut self, end: usize) {
        let start = COMMIT_HEADER_SIZE + self.sum.len();
        if start != end {
            self.sum = self.sum.then_bytes(&self.buffer[start..end]);
        }
    }

    /// The bytes from the index `at` on are final and have this sum.
    pub(super) fn add_sum(&mut self, at: usize, sum: Sum) {
        self.sum_until(at);
        self.sum = self.sum.then(sum);
    }

    pub(super) fn records(&self) -> &[u8] {
        &self.buffer[COMMIT_HEADER_SIZE..self.used]
    }

    /// Returns the sum of the records.
    pub(super) fn finish(&mut self) -> Sum {
        self.sum_until(self.used);
        debug_assert_eq!(self.sum, Sum::of(self.records()));
        self.sum
    }
}
