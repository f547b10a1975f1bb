//! The header of a journal commit, and the records behind it.
//!
//! A commit consists of whole, contiguous blocks. Its header contains the CRC of the previous commit's header. So the
//! commits of a generation form a chain that cannot be mistaken for another one.

use crate::codec::{FieldReader, Malformed, Stored};
use crate::crc;
use crate::record::{JournalRecordView, RECORD_ALIGN};
use crate::superblock::Generation;
use base::{BLOCK_SIZE, LaneId, Uuid};

const MAGIC: u64 = u64::from_le_bytes(*b"POLLUXJC");
const VERSION: u16 = 1;
const RESERVED: u16 = 0;
/// Size of a header in bytes. The records follow it.
pub const COMMIT_HEADER_SIZE: usize = 128;
/// Longest possible commit. A reader rejects a larger length as damage.
pub const COMMIT_BLOCKS_MAX: u32 = 8 * 1024 * 1024 / BLOCK_SIZE as u32;

const _: () = assert!(COMMIT_HEADER_SIZE.is_multiple_of(RECORD_ALIGN) && COMMIT_HEADER_SIZE < BLOCK_SIZE);

/// The purpose of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitKind {
    Records = 0,
    /// Fills the rest of the ring. `blocks` counts this rest, but only its first block is written.
    Wrap = 1,
    /// Has no records. It only says up to which commit the lane is durable.
    Marker = 2,
    /// A marker that ends a clean stop. No commit follows it in this generation.
    Stop = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitHeader {
    pub kind: CommitKind,
    pub namespace: Uuid,
    pub lane: LaneId,
    pub generation: Generation,
    pub sequence: u64,
    /// Number of blocks that this generation wrote to the ring before this commit. Modulo the length of the ring, it is
    /// the place of the commit.
    pub position: u64,
    pub blocks: u32,
    pub payload_len: u32,
    pub payload_crc: u32,
    /// CRC of the previous commit's header, or `first_link` of the generation.
    pub previous: u32,
    /// All commits up to this sequence were flushed to the device when this commit was closed.
    pub flushed: u64,
}

/// The first commit of a generation has this value in place of the previous header's CRC.
pub fn first_link(generation: Generation) -> u32 {
    crc::crc32c(&generation.0.to_le_bytes())
}

impl CommitHeader {
    /// Writes the header and returns its CRC, which the next commit repeats.
    pub fn encode(&self, into: &mut [u8]) -> u32 {
        let header = &mut into[..COMMIT_HEADER_SIZE];
        header.fill(0);
        let mut sink = &mut *header;
        (MAGIC, VERSION).encode(&mut sink);
        (self.kind as u16, self.lane).encode(&mut sink);
        (RESERVED, self.namespace).encode(&mut sink);
        self.generation.encode(&mut sink);
        self.sequence.encode(&mut sink);
        self.position.encode(&mut sink);
        self.blocks.encode(&mut sink);
        self.payload_len.encode(&mut sink);
        self.payload_crc.encode(&mut sink);
        self.previous.encode(&mut sink);
        self.flushed.encode(&mut sink);
        assert!(sink.len() >= size_of::<u32>(), "the fields leave room for the CRC");
        crc::seal_block(header);
        header_crc(header)
    }

    /// Reads a header and its CRC. The caller decides whether the commit belongs to the chain.
    pub fn decode(block: &[u8]) -> Result<(CommitHeader, u32), Malformed> {
        let bytes = block.get(..COMMIT_HEADER_SIZE).ok_or(Malformed)?;
        let mut reader = FieldReader::new(&bytes[..COMMIT_HEADER_SIZE - 4]);
        if reader.read::<u64>()? != MAGIC || !crc::block_is_sealed(bytes) || reader.read::<u16>()? != VERSION {
            return Err(Malformed);
        }
        let kinds = [CommitKind::Records, CommitKind::Wrap, CommitKind::Marker, CommitKind::Stop];
        let kind = *kinds.get(usize::from(reader.read::<u16>()?)).ok_or(Malformed)?;
        let (lane, reserved): (LaneId, u16) = reader.read()?;
        let header = CommitHeader {
            kind,
            lane,
            namespace: reader.read()?,
            generation: reader.read()?,
            sequence: reader.read()?,
            position: reader.read()?,
            blocks: reader.read()?,
            payload_len: reader.read()?,
            payload_crc: reader.read()?,
            previous: reader.read()?,
            flushed: reader.read()?,
        };
        reader.end()?;
        if reserved != RESERVED || !header.has_valid_lengths() {
            return Err(Malformed);
        }
        Ok((header, header_crc(bytes)))
    }

    /// A reader takes any other header for damage, so a writer must never store one.
    #[inline]
    pub fn has_valid_lengths(&self) -> bool {
        let room = u64::from(self.blocks) * BLOCK_SIZE as u64;
        let fits = COMMIT_HEADER_SIZE as u64 + u64::from(self.payload_len) <= room;
        fits && (self.blocks <= COMMIT_BLOCKS_MAX || self.kind == CommitKind::Wrap)
    }

    /// Returns how many of the commit's blocks were written. The rest of a wrap is skipped.
    pub fn written_blocks(&self) -> u64 {
        if self.kind == CommitKind::Wrap { 1 } else { u64::from(self.blocks) }
    }

    /// Returns the records' bytes if their checksum is right. `commit` is the whole commit.
    pub fn payload<'a>(&self, commit: &'a [u8]) -> Result<&'a [u8], Malformed> {
        let end = COMMIT_HEADER_SIZE + self.payload_len as usize;
        let payload = commit.get(COMMIT_HEADER_SIZE..end).ok_or(Malformed)?;
        if crc::crc32c(payload) == self.payload_crc { Ok(payload) } else { Err(Malformed) }
    }
}

fn header_crc(bytes: &[u8]) -> u32 {
    let tail = bytes.last_chunk::<4>().expect("a header has 128 bytes");
    u32::from_le_bytes(*tail)
}

/// Iterates over the records of a commit. It ends with an error at the first malformed record.
pub struct JournalRecords<'a> {
    reader: FieldReader<'a>,
}

impl<'a> JournalRecords<'a> {
    pub fn new(payload: &'a [u8]) -> JournalRecords<'a> {
        JournalRecords { reader: FieldReader::new(payload) }
    }
}

impl<'a> Iterator for JournalRecords<'a> {
    type Item = Result<JournalRecordView<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.rest().is_empty() {
            return None;
        }
        let item = JournalRecordView::decode(&mut self.reader);
        if item.is_err() {
            self.reader = FieldReader::new(&[]);
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_round_trips_and_every_flipped_bit_shows() {
        let header = CommitHeader {
            kind: CommitKind::Records,
            namespace: Uuid(1),
            lane: LaneId(2),
            generation: Generation(3),
            sequence: 4,
            position: 5,
            blocks: 2,
            payload_len: 4000,
            payload_crc: 7,
            previous: 8,
            flushed: 3,
        };
        let mut block = vec![0; BLOCK_SIZE];
        let crc = header.encode(&mut block);
        assert_eq!(CommitHeader::decode(&block), Ok((header, crc)));
        for bit in 0..COMMIT_HEADER_SIZE * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(CommitHeader::decode(&block), Err(Malformed), "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        let too_long = CommitHeader { payload_len: 9000, ..header };
        too_long.encode(&mut block);
        assert_eq!(CommitHeader::decode(&block), Err(Malformed));
    }
}
