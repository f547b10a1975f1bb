//! The LZ4 frame format, as Kafka's clients use it since KIP-57: independent blocks, and a correct checksum of the
//! descriptor. Frames that Kafka's reader refuses are refused here too, because consumers could not read them.
//!
//! The frame reader of lz4_flex is not used. It accepts frames without an end mark, and blocks that depend on each
//! other.

use super::frame_error::FrameError;
use super::step::{Step, Strictness, copy_next};
use lz4_flex::block::{DecompressError, decompress_into};
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184D_2204u32.to_le_bytes();
/// The descriptor of written frames: version 1 with independent blocks, a block size of 64 KiB, and the checksum of
/// these two bytes.
const DESCRIPTOR: [u8; 3] = [0x60, 0x40, 0x82];
const BLOCK_SIZE: usize = 64 * 1024;
/// This bit in the size of a block means that the block is not compressed.
const STORED: u32 = 1 << 31;

mod flags {
    pub(super) const RESERVED: u8 = 0x03;
    pub(super) const CONTENT_CHECKSUM: u8 = 0x04;
    pub(super) const CONTENT_SIZE: u8 = 0x08;
    pub(super) const BLOCK_CHECKSUM: u8 = 0x10;
    pub(super) const INDEPENDENT: u8 = 0x20;
    pub(super) const VERSION_SHIFT: u8 = 6;
}

/// Reads a frame block by block.
pub(super) struct Lz4Reader<B> {
    bytes: B,
    /// Where the next block begins.
    next: usize,
    block_size_max: usize,
    block_checksums: bool,
    content_checksum: bool,
    /// The next block does not fit into the caller's output.
    is_next_long: bool,
    /// The last such block, and how many of its bytes the caller has.
    block: Vec<u8>,
    position: usize,
}

/// A block as it is in the frame.
struct PackedBlock<'a> {
    bytes: &'a [u8],
    is_stored: bool,
    /// Where the block after it begins.
    end: usize,
}

impl<B: AsRef<[u8]>> Lz4Reader<B> {
    pub(super) fn new(bytes: B) -> Result<Lz4Reader<B>, &'static str> {
        const SHORT: &str = "it ends inside its descriptor";
        let (magic, rest) = bytes.as_ref().split_first_chunk::<4>().ok_or(SHORT)?;
        if *magic != MAGIC {
            return Err("the magic is another");
        }
        let [flags, block] = *rest.first_chunk::<2>().ok_or(SHORT)?;
        if flags & flags::RESERVED != 0 || block & 0x8F != 0 {
            return Err("reserved bits are set");
        }
        if flags >> flags::VERSION_SHIFT != 1 {
            return Err("the frame version is another");
        }
        if flags & flags::INDEPENDENT == 0 {
            return Err("its blocks depend on each other");
        }
        // The numbers 4 to 7 mean 64 KiB, 256 KiB, 1 MiB and 4 MiB.
        let size_code = usize::from(block >> 4);
        if size_code < 4 {
            return Err("the block size is none that exists");
        }
        let descriptor_size = if flags & flags::CONTENT_SIZE == 0 { 2 } else { 10 };
        let (descriptor, rest) = rest.split_at_checked(descriptor_size).ok_or(SHORT)?;
        let (checksum, rest) = rest.split_first().ok_or(SHORT)?;
        if *checksum != (XxHash32::oneshot(0, descriptor) >> 8) as u8 {
            return Err("the descriptor is damaged");
        }
        let block_checksums = flags & flags::BLOCK_CHECKSUM != 0;
        let block_size_max = 1 << (2 * size_code + 8);
        let next = bytes.as_ref().len() - rest.len();
        Ok(Lz4Reader {
            bytes,
            next,
            block_size_max,
            block_checksums,
            content_checksum: flags & flags::CONTENT_CHECKSUM != 0,
            is_next_long: false,
            block: Vec::new(),
            position: 0,
        })
    }

    /// A block of more than `allowed` bytes is refused.
    pub(super) fn step(&mut self, out: &mut [u8], allowed: usize, strictness: Strictness) -> Result<Step, FrameError> {
        if let Some(step) = copy_next(&self.block, &mut self.position, out) {
            return Ok(step);
        }
        let mut own = std::mem::take(&mut self.block);
        self.position = 0;
        let Some(packed) = self.next_block(strictness)? else { return Ok(Step::End) };
        let most = self.block_size_max.min(allowed);
        let fits = !self.is_next_long && out.len() >= most.min(BLOCK_SIZE);
        let room = if fits {
            let len = out.len().min(most);
            &mut out[..len]
        } else {
            own.resize(most, 0);
            &mut own[..]
        };
        let Some(count) = packed.inflate(room)? else {
            if room.len() < most {
                self.is_next_long = true;
                return Ok(Step::BeforeLongBlock);
            }
            return Err(if most < self.block_size_max { FrameError::TooLarge } else { DAMAGED });
        };
        self.next = packed.end;
        self.is_next_long = false;
        own.truncate(if fits { 0 } else { count });
        self.block = own;
        Ok(Step::Wrote(if fits { count } else { 0 }))
    }

    /// `None` at the end mark. As in Kafka, the checksum of the whole content must be there if the frame announces it.
    /// Its value is ignored, because the batch has its own.
    fn next_block(&self, strictness: Strictness) -> Result<Option<PackedBlock<'_>>, FrameError> {
        const SHORT: FrameError = FrameError::Corrupt("it ends before its end mark");
        let all = self.bytes.as_ref();
        let (size, rest) = all[self.next..].split_first_chunk::<4>().ok_or(SHORT)?;
        let size = u32::from_le_bytes(*size);
        let length = (size & !STORED) as usize;
        if length == 0 {
            if self.content_checksum && rest.len() < size_of::<u32>() && strictness == Strictness::Strict {
                return Err(FrameError::Corrupt("it ends before the content checksum that it announces"));
            }
            return Ok(None);
        }
        if length > self.block_size_max {
            return Err(FrameError::Corrupt("a block is larger than its frame allows"));
        }
        let (bytes, rest) = rest.split_at_checked(length).ok_or(SHORT)?;
        let rest = if self.block_checksums { check_block(bytes, rest)? } else { rest };
        Ok(Some(PackedBlock { bytes, is_stored: size & STORED != 0, end: all.len() - rest.len() }))
    }
}

const DAMAGED: FrameError = FrameError::Corrupt("a block is damaged");

impl PackedBlock<'_> {
    /// Returns the size of the block, or `None` if it does not fit into `out`.
    fn inflate(&self, out: &mut [u8]) -> Result<Option<usize>, FrameError> {
        if self.is_stored {
            let Some(out) = out.get_mut(..self.bytes.len()) else { return Ok(None) };
            out.copy_from_slice(self.bytes);
            return Ok(Some(out.len()));
        }
        match decompress_into(self.bytes, out) {
            Ok(count) => Ok(Some(count)),
            Err(DecompressError::OutputTooSmall { .. }) => Ok(None),
            Err(_) => Err(DAMAGED),
        }
    }
}

fn check_block<'a>(packed: &[u8], rest: &'a [u8]) -> Result<&'a [u8], FrameError> {
    let (checksum, rest) = rest.split_first_chunk::<4>().ok_or(FrameError::Corrupt("it ends inside a checksum"))?;
    if u32::from_le_bytes(*checksum) == XxHash32::oneshot(0, packed) {
        Ok(rest)
    } else {
        Err(FrameError::Corrupt("a block's checksum is wrong"))
    }
}

pub(super) fn compress(raw: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&DESCRIPTOR);
    for block in raw.chunks(BLOCK_SIZE) {
        let start = out.len() + 4;
        out.resize(start + lz4_flex::block::get_maximum_output_size(block.len()), 0);
        let packed = lz4_flex::block::compress_into(block, &mut out[start..]);
        let packed = packed.expect("the output is as large as it may have to be");
        // A block that would grow by compression is stored as it is. So no block is larger than the block size.
        let size = if packed < block.len() {
            out.truncate(start + packed);
            packed as u32
        } else {
            out.truncate(start);
            out.extend_from_slice(block);
            block.len() as u32 | STORED
        };
        out[start - 4..start].copy_from_slice(&size.to_le_bytes());
    }
    out.extend_from_slice(&[0; 4]);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(flags: u8, block: u8, extra: &[u8], body: &[u8]) -> Vec<u8> {
        let mut descriptor = vec![flags, block];
        descriptor.extend_from_slice(extra);
        let checksum = (XxHash32::oneshot(0, &descriptor) >> 8) as u8;
        [&MAGIC[..], &descriptor, &[checksum], body].concat()
    }

    fn read_all(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut reader = Lz4Reader::new(bytes)?;
        let mut out = vec![0; 100];
        match reader.step(&mut out, 100, Strictness::Strict) {
            Ok(Step::Wrote(count)) => Ok(out[..count].to_vec()),
            Ok(step) => panic!("{step:?}"),
            Err(FrameError::Corrupt(reason)) => Err(reason.into()),
            Err(FrameError::TooLarge) => Err("too large".into()),
        }
    }

    #[test]
    fn the_written_descriptor_has_its_checksum() {
        assert_eq!((XxHash32::oneshot(0, &DESCRIPTOR[..2]) >> 8) as u8, DESCRIPTOR[2]);
    }

    #[test]
    fn descriptors_that_kafka_refuses_are_refused() {
        let stored = [2, 0, 0, 0x80, b'h', b'i', 0, 0, 0, 0];
        assert_eq!(read_all(&frame(0x60, 0x40, &[], &stored)).as_deref(), Ok(&b"hi"[..]));
        assert_eq!(read_all(&frame(0x68, 0x70, &[0; 8], &stored)).as_deref(), Ok(&b"hi"[..]), "a content size");
        for (flags, block) in [(0x40, 0x40), (0x20, 0x40), (0xA0, 0x40), (0x61, 0x40), (0x62, 0x40)] {
            assert!(read_all(&frame(flags, block, &[], &stored)).is_err(), "{flags:#x} {block:#x}");
        }
        for block in [0x30, 0xC0, 0x41] {
            assert!(read_all(&frame(0x60, block, &[], &stored)).is_err(), "{block:#x}");
        }
        let mut damaged = frame(0x60, 0x40, &[], &stored);
        damaged[6] ^= 1;
        assert!(read_all(&damaged).is_err());
    }

    #[test]
    fn block_checksums_are_checked() {
        let mut body = vec![2, 0, 0, 0x80, b'h', b'i'];
        body.extend(XxHash32::oneshot(0, b"hi").to_le_bytes());
        body.extend([0; 4]);
        assert_eq!(read_all(&frame(0x70, 0x40, &[], &body)).as_deref(), Ok(&b"hi"[..]));
        body[7] ^= 1;
        assert!(read_all(&frame(0x70, 0x40, &[], &body)).is_err());
    }
}
