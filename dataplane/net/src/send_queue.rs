//! What one stream still has to send: shared buffers, and after them short responses that were copied.

use arena::BufferRef;
use std::collections::VecDeque;
use std::io::IoSlice;

/// Buffers that one system call sends together.
const GATHER_MAX: usize = 64;
/// Room for this many buffers stays allocated in an empty queue.
const BUFFERS_KEPT: usize = 16;
/// Room for copied bytes that stays allocated in an empty queue. A Kafka producer has 5 requests in flight by default,
/// and a produce response has about 35 bytes for each partition. 10,000 idle connections hold 40 MB at most.
const COPIED_BYTES_KEPT: usize = 4 << 10;
/// The queue of an essential stream keeps so many times as much. There are few, and their rounds must not allocate.
const ESSENTIAL_FACTOR: usize = 32;

#[derive(Debug, Default)]
pub struct SendQueue {
    buffers: VecDeque<BufferRef>,
    /// Sent bytes of the first buffer.
    first_sent: usize,
    /// The bytes after all buffers. Their memory is used again, so a short response allocates nothing.
    copied: Vec<u8>,
    len: usize,
    is_essential: bool,
}

impl SendQueue {
    pub(crate) fn set_essential(&mut self, is_essential: bool) {
        self.is_essential = is_essential;
    }

    /// Bytes that are not sent yet.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, bytes: BufferRef) {
        if bytes.is_empty() {
            return;
        }
        if !self.copied.is_empty() {
            self.buffers.push_back(BufferRef::from_vec(std::mem::take(&mut self.copied)));
        }
        self.len += bytes.len();
        self.buffers.push_back(bytes);
    }

    #[inline]
    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        self.copied.extend_from_slice(bytes);
        self.len += bytes.len();
    }

    /// Drops the queue except for a copy of its first `keep` bytes. Returns how many bytes were dropped.
    pub(crate) fn truncate(&mut self, keep: usize) -> usize {
        let (before, kept) = (self.len, self.len.min(keep));
        let mut copy = vec![0; kept];
        self.copy_first(&mut copy);
        *self = SendQueue { copied: copy, len: kept, is_essential: self.is_essential, ..SendQueue::default() };
        before - kept
    }

    /// Fills `into` with the first bytes of the queue, which has enough.
    pub(crate) fn copy_first(&self, mut into: &mut [u8]) {
        let mut pieces = self.pieces();
        while !into.is_empty() {
            let piece = pieces.next().expect("the queue has enough bytes");
            let (part, rest) = into.split_at_mut(piece.len().min(into.len()));
            part.copy_from_slice(&piece[..part.len()]);
            into = rest;
        }
    }

    pub(crate) fn first_piece(&self) -> &[u8] {
        self.buffers.front().map_or(&self.copied, |buffer| &buffer[self.first_sent..])
    }

    /// Calls `send` with the first pieces of the queue.
    pub(crate) fn send_with<R>(&self, send: impl FnOnce(&[IoSlice<'_>]) -> R) -> R {
        if let Some(whole) = self.single_piece() {
            return send(&[IoSlice::new(whole)]);
        }
        let mut slices = [IoSlice::new(&[]); GATHER_MAX];
        let mut count = 0;
        for (slice, piece) in slices.iter_mut().zip(self.pieces()) {
            *slice = IoSlice::new(piece);
            count += 1;
        }
        send(&slices[..count])
    }

    /// Gives `share` the buffers among the first `len` bytes. Returns the copied bytes that follow them among these.
    pub(crate) fn share_first(&self, mut len: usize, mut share: impl FnMut(BufferRef)) -> &[u8] {
        let mut skip = self.first_sent;
        for buffer in &self.buffers {
            if len == 0 {
                break;
            }
            let count = len.min(buffer.len() - skip);
            share(buffer.slice(skip..skip + count));
            (len, skip) = (len - count, 0);
        }
        &self.copied[..len]
    }

    /// The whole queue, if it is one piece.
    fn single_piece(&self) -> Option<&[u8]> {
        match (self.buffers.front(), self.buffers.len()) {
            (None, _) => Some(&self.copied),
            (Some(buffer), 1) if self.copied.is_empty() => Some(&buffer[self.first_sent..]),
            _ => None,
        }
    }

    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let mut skip = self.first_sent;
        let buffers = self.buffers.iter().map(move |buffer| &buffer[std::mem::take(&mut skip)..]);
        buffers.chain((!self.copied.is_empty()).then_some(&self.copied[..]))
    }

    /// Removes the first `sent` bytes.
    #[inline]
    pub(crate) fn remove_sent(&mut self, mut sent: usize) {
        assert!(sent <= self.len, "a socket cannot take more bytes than it gets");
        self.len -= sent;
        while let Some(first) = self.buffers.front() {
            let left = first.len() - self.first_sent;
            if sent < left {
                self.first_sent += sent;
                return;
            }
            sent -= left;
            self.first_sent = 0;
            self.buffers.pop_front();
        }
        if self.buffers.capacity() > BUFFERS_KEPT {
            self.buffers.shrink_to(self.kept(BUFFERS_KEPT));
        }
        if sent < self.copied.len() {
            self.copied.drain(..sent);
            return;
        }
        self.copied.clear();
        if self.copied.capacity() > COPIED_BYTES_KEPT {
            self.copied.shrink_to(self.kept(COPIED_BYTES_KEPT));
        }
    }

    fn kept(&self, usual: usize) -> usize {
        if self.is_essential { ESSENTIAL_FACTOR * usual } else { usual }
    }

    /// The unsent bytes, for another core.
    pub(crate) fn into_buffers(mut self) -> VecDeque<BufferRef> {
        if let Some(first) = self.buffers.front_mut() {
            *first = first.slice(self.first_sent..first.len());
        }
        if !self.copied.is_empty() {
            self.buffers.push_back(BufferRef::from_vec(self.copied));
        }
        self.buffers
    }
}
