//! One downloaded range of a segment's log. It begins at a multiple of `BLOCK`, the size that one checksum covers.

use super::cache::Download;
use bytes::Bytes;
use std::ops::Range;
use std::rc::Rc;
use tier_format::{BLOCK_BYTES, Checksums};

pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;

#[derive(Clone)]
pub(super) struct Chunk {
    position: u64,
    /// Fewer than were asked for if the object is too short.
    bytes: Bytes,
    /// The positions of the blocks that fail their checksums.
    bad_blocks: Vec<u64>,
}

/// A chunk that is under way or cached. The cache keeps it while a handle exists.
#[derive(Clone)]
pub(super) struct ChunkHandle {
    pub range: Range<u64>,
    pub download: Rc<Download<Chunk>>,
}

impl Chunk {
    pub fn verify(position: u64, bytes: Bytes, checksums: Option<&Checksums>) -> Chunk {
        let blocks = (position..).step_by(BLOCK as usize).zip(bytes.chunks(BLOCK as usize));
        let bad = blocks.filter(|(at, block)| checksums.is_some_and(|it| it.verify_log(*at as u32, block).is_err()));
        Chunk { position, bad_blocks: bad.map(|(at, _)| at).collect(), bytes }
    }

    /// The bytes from `position` up to the next bad block. There is at least one.
    pub fn intact_from(&self, position: u64) -> Result<Bytes, String> {
        let bad = self.bad_blocks.iter().copied().find(|block| position < block + BLOCK);
        let end = bad.unwrap_or(self.position + self.bytes.len() as u64);
        match bad {
            _ if position < end => {
                Ok(self.bytes.slice((position - self.position) as usize..(end - self.position) as usize))
            }
            Some(_) => Err(format!("the block at position {end} fails its checksum")),
            None => Err(format!("it ends too early, at position {end}")),
        }
    }
}
