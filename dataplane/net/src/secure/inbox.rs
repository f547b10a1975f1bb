//! The received records of one stream. It has a buffer only while something in it is unread.

use super::memory::{INBOX_BYTES, TlsMemory};
use crate::socket::Socket;
use std::io;
use std::ops::Range;
use tls::rustls::Error;
use tls::{RecordContent, RecordLayer, record_len};

/// Records and reads of one call. A peer could otherwise hold the loop with thousands of tiny records.
const STEPS_PER_CALL: usize = 256;
/// A record for TLS itself counts as this many, because it may bring a new key.
const CONTROL_RECORD_WEIGHT: usize = 32;

/// Why a call has read no more.
pub(super) enum Stop {
    /// The destination is full.
    Full,
    /// The call has had its `STEPS_PER_CALL`.
    ShareUsed,
    /// The socket is empty, and will report further bytes.
    Dry,
    Finished,
    Socket(io::Error),
    Refused(Error),
}

#[derive(Default)]
pub(super) struct Inbox {
    buffer: Vec<u8>,
    /// The rest of a record that was decrypted in place.
    plain: Range<usize>,
    /// The records after it. The last one may be incomplete.
    sealed: Range<usize>,
}

impl Inbox {
    pub(super) fn new(sealed: Vec<u8>) -> Inbox {
        Inbox { plain: 0..0, sealed: 0..sealed.len(), buffer: sealed }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// Fills `into` with plaintext, as far as possible. Returns the number of bytes.
    pub(super) fn read(
        &mut self,
        records: &mut RecordLayer,
        socket: &impl Socket,
        memory: &mut TlsMemory,
        into: &mut [u8],
    ) -> (usize, Stop) {
        let mut count = 0;
        let mut steps = 0;
        let mut is_socket_empty = false;
        let stop = loop {
            count += self.take_plain(memory, &mut into[count..]);
            if count == into.len() {
                break Stop::Full;
            }
            if steps >= STEPS_PER_CALL {
                break Stop::ShareUsed;
            }
            let start = self.sealed.start;
            let end = match record_len(&self.buffer[self.sealed.clone()]) {
                Ok(len) => start + len,
                Err(error) => break Stop::Refused(error),
            };
            steps += 1;
            if end > self.sealed.end {
                // Without plaintext, only another read shows whether the peer has finished.
                if is_socket_empty && count > 0 {
                    break Stop::Dry;
                }
                match self.fill(socket, memory, end - start, into.len() - count) {
                    Ok(is_empty) => is_socket_empty = is_empty,
                    Err(stop) => break stop,
                }
                continue;
            }
            self.sealed.start = end;
            match records.open(&mut self.buffer[start..end], &mut into[count..]) {
                Ok(RecordContent::Delivered(len)) => count += len,
                Ok(RecordContent::InRecord(content)) => self.plain = start + content.start..start + content.end,
                Ok(RecordContent::Control) => steps += CONTROL_RECORD_WEIGHT,
                Ok(RecordContent::Finished) => break Stop::Finished,
                Err(error) => break Stop::Refused(error),
            }
        };
        self.release_room(memory);
        (count, stop)
    }

    #[inline]
    fn take_plain(&mut self, memory: &mut TlsMemory, into: &mut [u8]) -> usize {
        let count = self.plain.len().min(into.len());
        if count > 0 {
            into[..count].copy_from_slice(&self.buffer[self.plain.start..][..count]);
            self.plain.start += count;
            memory.count_copy(count);
        }
        count
    }

    /// Reads more of the first record, which has `len` bytes, and maybe further ones. Beyond the read-ahead it reads
    /// only to the end of that record, so the buffer runs empty and no byte has to move. Returns whether the socket had
    /// fewer bytes than were asked for.
    fn fill(&mut self, socket: &impl Socket, memory: &mut TlsMemory, len: usize, wanted: usize) -> Result<bool, Stop> {
        debug_assert!(self.plain.is_empty() && self.sealed.len() < len);
        if self.sealed.is_empty() {
            self.plain = 0..0;
            self.sealed = 0..0;
            if self.buffer.len() != INBOX_BYTES {
                self.buffer = memory.take_inbox();
            }
        }
        let record_end = self.sealed.start + len;
        if self.buffer.len() < record_end {
            self.keep_only_unread(memory, len);
        }
        let end = memory.read_ahead(wanted).clamp(self.sealed.start + len, self.buffer.len());
        match socket.receive(&mut self.buffer[self.sealed.end..end]) {
            // Kafka's frames have lengths, so an end without close_notify cuts nothing off unnoticed.
            Ok(0) => Err(Stop::Finished),
            Ok(count) => {
                self.sealed.end += count;
                Ok(self.sealed.end < end)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(Stop::Dry),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(false),
            Err(error) => Err(Stop::Socket(error)),
        }
    }

    #[inline]
    fn release_room(&mut self, memory: &mut TlsMemory) {
        if self.plain.is_empty() && self.sealed.is_empty() {
            memory.give_back(std::mem::take(self).buffer);
        } else if memory.is_tight() && self.buffer.len() == INBOX_BYTES {
            self.keep_only_unread(memory, self.plain.len() + self.sealed.len());
        }
    }

    /// Moves the unread bytes to the beginning of a new buffer of this length.
    #[cold]
    fn keep_only_unread(&mut self, memory: &mut TlsMemory, len: usize) {
        let mut buffer = Vec::with_capacity(len);
        buffer.extend_from_slice(&self.buffer[self.plain.clone()]);
        buffer.extend_from_slice(&self.buffer[self.sealed.clone()]);
        memory.count_copy(buffer.len());
        self.plain = 0..self.plain.len();
        self.sealed = self.plain.end..buffer.len();
        buffer.resize(len, 0);
        memory.give_back(std::mem::replace(&mut self.buffer, buffer));
    }
}
