//! The memory for the TLS records of one core. The more the streams hold, the less each may take.

use tls::{CONTENT_MAX, OVERHEAD_MAX, RECORD_MAX};

/// Ciphertext that a stream reads before it is asked for the plaintext.
const READ_AHEAD: usize = 128 << 10;
/// A record that begins within the read-ahead fits whole.
pub(super) const INBOX_BYTES: usize = READ_AHEAD + RECORD_MAX;
/// Empty inboxes that stay allocated.
const SPARE_MAX: usize = 16;
/// Plaintext that a stream encrypts for one call of its socket. It has to keep what the socket does not take.
const SEND_BYTES: usize = 4 * CONTENT_MAX;
const SEND_BYTES_WHEN_SHORT: usize = 4 << 10;
/// Above this, streams read only what they are asked for, and keep only the bytes that they need.
const TIGHT: usize = 8 << 20;
/// Above this, streams encrypt `SEND_BYTES_WHEN_SHORT` at a time.
const SHORT: usize = 16 << 20;
/// Above this, streams end whose records do not arrive.
const HELD_MAX: usize = 64 << 20;

/// A core without TLS allocates nothing.
#[derive(Default)]
pub(crate) struct TlsMemory {
    held: usize,
    copied: u64,
    spare: Vec<Vec<u8>>,
    scratch: Vec<u8>,
}

/// Memory that is free again after each call.
pub(super) struct Scratch<'a> {
    /// For the plaintext of a record that is made of short pieces.
    pub(super) joined: &'a mut [u8],
    pub(super) records: &'a mut [u8],
}

impl TlsMemory {
    pub(crate) fn held(&self) -> usize {
        self.held
    }

    pub(crate) fn copied(&self) -> u64 {
        self.copied
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.held > HELD_MAX
    }

    pub(super) fn is_tight(&self) -> bool {
        self.held > TIGHT
    }

    /// `counted` is what one stream has in the sum.
    pub(super) fn recount(&mut self, counted: &mut usize, bytes: usize) {
        self.held = self.held - std::mem::replace(counted, bytes) + bytes;
    }

    pub(super) fn count_copy(&mut self, bytes: usize) {
        self.copied += bytes as u64;
    }

    /// The ciphertext to read if `wanted` bytes of plaintext have room.
    pub(super) fn read_ahead(&self, wanted: usize) -> usize {
        if self.is_tight() { READ_AHEAD.min(wanted + OVERHEAD_MAX) } else { READ_AHEAD }
    }

    pub(super) fn send_bytes(&self) -> usize {
        if self.held > SHORT { SEND_BYTES_WHEN_SHORT } else { SEND_BYTES }
    }

    #[inline]
    pub(super) fn take_inbox(&mut self) -> Vec<u8> {
        self.spare.pop().unwrap_or_else(|| vec![0; INBOX_BYTES])
    }

    pub(super) fn give_back(&mut self, inbox: Vec<u8>) {
        if inbox.len() == INBOX_BYTES && self.spare.len() < SPARE_MAX {
            self.spare.push(inbox);
        }
    }

    /// `records` has room for a further record after `send_bytes`.
    #[inline]
    pub(super) fn scratch(&mut self) -> Scratch<'_> {
        if self.scratch.is_empty() {
            self.scratch = vec![0; CONTENT_MAX + SEND_BYTES + CONTENT_MAX + OVERHEAD_MAX];
        }
        let (joined, records) = self.scratch.split_at_mut(CONTENT_MAX);
        Scratch { joined, records }
    }
}
