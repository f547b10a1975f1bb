//! Reads Zstandard frames, one block in each step. As in Kafka, no bytes are an empty stream.

use super::frame_error::FrameError;
use super::step::Step;
use std::cell::Cell;
use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name};

/// The largest window that is accepted. It is the default of the library, and of Kafka.
const WINDOW_LOG_MAX: u32 = 27;
/// The library asks for more when it has so many bytes of a frame. They cannot hold a whole block, so it never
/// decompresses a frame in one call.
const FIRST_BYTES: usize = 5;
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
        ZstdReader { bytes, position: 0, wanted: 0, decoder: Some(decoder) }
    }

    pub(super) fn step(&mut self, out: &mut [u8]) -> Result<Step, FrameError> {
        let rest = &self.bytes.as_ref()[self.position..];
        if rest.is_empty() && self.wanted == 0 {
            return Ok(Step::End);
        }
        let offered = if self.wanted == 0 { FIRST_BYTES } else { self.wanted };
        let mut input = InBuffer::around(&rest[..offered.min(rest.len())]);
        let mut output = OutBuffer::around(out);
        let decoder = self.decoder.as_mut().expect("the reader has a decoder");
        let wanted = decoder.decompress_stream(&mut output, &mut input);
        self.wanted = wanted.map_err(|code| FrameError::Corrupt(get_error_name(code)))?;
        self.position += input.pos();
        if rest.is_empty() && self.wanted > 0 && output.pos() == 0 {
            return Err(FrameError::Corrupt("incomplete frame"));
        }
        Ok(Step::Wrote(output.pos()))
    }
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
