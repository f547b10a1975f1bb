//! Reads Zstandard frames, one block in each step. As in Kafka, no bytes are an empty stream.

use super::frame_error::FrameError;
use super::step::Step;
use std::cell::Cell;
use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name, get_frame_content_size};

/// The largest window that is accepted. It is the default of the library, and of Kafka.
const WINDOW_LOG_MAX: u32 = 27;
/// The first bytes of a frame with data (RFC 8878, section 3.1.1).
const MAGIC: [u8; 4] = 0xFD2F_B528_u32.to_le_bytes();
const SKIPPABLE_HEADER_SIZE: usize = 8;
/// A thread keeps a decoder with at most so much memory. Java's default level needs a window of 2 MiB.
const KEPT_BYTES_MAX: usize = 4 << 20;

thread_local! {
    /// To make a decoder takes longer than to decompress a small batch.
    static SPARE: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

pub(super) struct ZstdReader<B> {
    bytes: B,
    position: usize,
    /// The bytes that the decoder needs for its next block. 0 between two frames.
    wanted: usize,
    /// The size that the header of the present frame states, and the bytes that the frame has given so far.
    stated: Option<u64>,
    written: u64,
    /// Only `drop` takes it.
    decoder: Option<DCtx<'static>>,
}

impl<B: AsRef<[u8]>> ZstdReader<B> {
    pub(super) fn new(bytes: B) -> ZstdReader<B> {
        let decoder = SPARE.take().unwrap_or_else(|| {
            let mut decoder = DCtx::create();
            decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).expect("the library has this limit");
            decoder
        });
        ZstdReader { bytes, position: 0, wanted: 0, stated: None, written: 0, decoder: Some(decoder) }
    }

    pub(super) fn step(&mut self, out: &mut [u8]) -> Result<Step, FrameError> {
        let rest = &self.bytes.as_ref()[self.position..];
        if rest.is_empty() && self.wanted == 0 {
            return Ok(Step::End);
        }
        let mut offered = self.wanted;
        if self.wanted == 0 {
            // With more than the header, the library may decompress the whole frame in one call. With less, it may take
            // the rest of the header for the start of a frame.
            offered = header_size(rest);
            self.stated = get_frame_content_size(rest).ok().flatten();
            self.written = 0;
        }
        let mut input = InBuffer::around(&rest[..offered.min(rest.len())]);
        let mut output = OutBuffer::around(out);
        let decoder = self.decoder.as_mut().expect("the reader has a decoder");
        let wanted = decoder.decompress_stream(&mut output, &mut input);
        self.wanted = wanted.map_err(|code| FrameError::Corrupt(get_error_name(code)))?;
        self.position += input.pos();
        if rest.is_empty() && self.wanted > 0 && output.pos() == 0 {
            return Err(FrameError::Corrupt("incomplete frame"));
        }
        self.written += output.pos() as u64;
        // The library does not compare these if the last block is empty.
        if self.wanted == 0 && self.stated.is_some_and(|stated| stated != self.written) {
            return Err(FrameError::Corrupt("the frame does not have the size that its header states"));
        }
        Ok(Step::Wrote(output.pos()))
    }
}

/// The size of the header with which these bytes begin (RFC 8878, section 3.1.1.1).
fn header_size(frame: &[u8]) -> usize {
    let Some([descriptor, ..]) = frame.strip_prefix(&MAGIC) else { return SKIPPABLE_HEADER_SIZE };
    let is_single_segment = descriptor & 0x20 != 0;
    let window = usize::from(!is_single_segment);
    let dictionary = [0, 1, 2, 4][usize::from(descriptor & 3)];
    let content_size = [usize::from(is_single_segment), 2, 4, 8][usize::from(descriptor >> 6)];
    MAGIC.len() + 1 + window + dictionary + content_size
}

impl<B> Drop for ZstdReader<B> {
    fn drop(&mut self) {
        let Some(mut decoder) = self.decoder.take().filter(|decoder| decoder.sizeof() <= KEPT_BYTES_MAX) else {
            return;
        };
        if decoder.reset(ResetDirective::SessionOnly).is_ok() {
            // A thread that ends keeps nothing.
            let _ = SPARE.try_with(|spare| spare.set(Some(decoder)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut reader, mut all, mut out) = (ZstdReader::new(bytes), Vec::new(), [0; 100]);
        while let Step::Wrote(count) = reader.step(&mut out).ok()? {
            all.extend_from_slice(&out[..count]);
        }
        Some(all)
    }

    /// A frame that states this size. It has a raw block of three bytes, and an empty last block.
    fn frame(stated: u8) -> Vec<u8> {
        [&MAGIC[..], &[0x20, stated], &[3 << 3, 0, 0], b"abc", &[1, 0, 0]].concat()
    }

    #[test]
    fn a_frame_must_have_the_size_that_it_states() {
        assert_eq!([3, 200].map(|stated| read(&frame(stated))), [Some(b"abc".to_vec()), None]);
    }

    #[test]
    fn the_end_of_a_header_is_not_taken_for_a_skippable_frame() {
        let skippable = [0x50, 0x2A, 0x4D, 0x18, 1, 0, 0, 0, 0];
        assert_eq!(read(&[&skippable[..], &frame(3)].concat()), Some(b"abc".to_vec()));
        assert_eq!(read(&[&MAGIC[..], &[0x83], &skippable, &frame(3)].concat()), None);
    }
}
