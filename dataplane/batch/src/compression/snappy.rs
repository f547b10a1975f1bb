//! Snappy in the format of the xerial library, which Kafka's Java clients write: a header, then blocks with their
//! lengths. Other clients write one block without header. Both are read.

use super::frame_error::FrameError;
use super::step::{Step, Strictness, copy_next};
use std::ops::Range;

/// The first eight bytes of the header. Two version numbers follow: that of the writer, and the oldest version that can
/// read the stream.
const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER_SIZE: usize = 16;
const VERSION: i32 = 1;
/// The block size of the Java library.
const BLOCK_SIZE: usize = 32 * 1024;
/// Three bytes of Snappy decompress to 64 bytes at most. A block that claims more is damaged.
const EXPANSION_MAX: usize = 22;

/// Reads a stream block by block.
pub(super) struct SnappyReader<B> {
    bytes: B,
    /// Where the next block begins.
    next: usize,
    framed: bool,
    /// The next block does not fit into the caller's output.
    is_next_long: bool,
    /// The last such block, and how many of its bytes the caller has.
    block: Vec<u8>,
    position: usize,
}

impl<B: AsRef<[u8]>> SnappyReader<B> {
    pub(super) fn new(bytes: B) -> Result<SnappyReader<B>, &'static str> {
        let all = bytes.as_ref();
        if all.is_empty() {
            return Err("there is nothing");
        }
        let framed = all.starts_with(&MAGIC);
        // The Java library accepts any version in the first header.
        let next = if framed { header_version(all).map(|_| HEADER_SIZE)? } else { 0 };
        Ok(SnappyReader { bytes, next, framed, is_next_long: false, block: Vec::new(), position: 0 })
    }

    /// A block of more than `allowed` bytes is refused.
    pub(super) fn step(&mut self, out: &mut [u8], allowed: usize, strictness: Strictness) -> Result<Step, FrameError> {
        if let Some(step) = copy_next(&self.block, &mut self.position, out) {
            return Ok(step);
        }
        let all = self.bytes.as_ref();
        let rest = &all[self.next..];
        // Another stream follows. Its header stands in place of a length.
        if self.framed && rest.starts_with(&MAGIC) {
            if header_version(rest).map_err(FrameError::Corrupt)? < VERSION && strictness == Strictness::Strict {
                return Err(FrameError::Corrupt("a later header has a version below 1"));
            }
            self.next += HEADER_SIZE;
            return Ok(Step::Wrote(0));
        }
        let Some(place) = first_block(rest, self.framed).map_err(FrameError::Corrupt)? else { return Ok(Step::End) };
        let packed = &rest[place.clone()];
        let size = snap::raw::decompress_len(packed).map_err(|_| FrameError::Corrupt("a block has no length"))?;
        if size > allowed {
            return Err(FrameError::TooLarge);
        }
        if size > packed.len().saturating_mul(EXPANSION_MAX) {
            return Err(FrameError::Corrupt("a block claims more than it can hold"));
        }
        let fits = size <= out.len();
        if !fits && !self.is_next_long {
            self.is_next_long = true;
            return Ok(Step::BeforeLongBlock);
        }
        self.is_next_long = false;
        self.next += place.end;
        self.position = 0;
        self.block.resize(if fits { 0 } else { size }, 0);
        let room = if fits { &mut out[..size] } else { &mut self.block[..] };
        snap::raw::Decoder::new().decompress(packed, room).map_err(|_| FrameError::Corrupt("a block is damaged"))?;
        Ok(Step::Wrote(if fits { size } else { 0 }))
    }
}

/// Where the first block of these bytes is, if they have one.
fn first_block(bytes: &[u8], framed: bool) -> Result<Option<Range<usize>>, &'static str> {
    if !framed {
        return Ok(Some(0..bytes.len()).filter(|all| !all.is_empty()));
    }
    // As in the Java library, up to three bytes after the last block are ignored.
    let Some((field, rest)) = bytes.split_first_chunk::<4>() else { return Ok(None) };
    let length = usize::try_from(i32::from_be_bytes(*field)).map_err(|_| "a block's length is negative")?;
    if length > rest.len() { Err("it ends inside a block") } else { Ok(Some(field.len()..field.len() + length)) }
}

/// The writer's version in the header with which these bytes begin.
fn header_version(bytes: &[u8]) -> Result<i32, &'static str> {
    let header = bytes.first_chunk::<HEADER_SIZE>().ok_or("it ends inside its header")?;
    Ok(i32::from_be_bytes([header[8], header[9], header[10], header[11]]))
}

pub(super) fn compress(raw: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&VERSION.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in raw.chunks(BLOCK_SIZE) {
        let start = out.len() + 4;
        out.resize(start + snap::raw::max_compress_len(block.len()), 0);
        let size = encoder.compress(block, &mut out[start..]).expect("the output is as large as it may have to be");
        let length = i32::try_from(size).expect("a block of 32 KiB grows little");
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        out.truncate(start + size);
    }
}
