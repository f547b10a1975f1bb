//! Reads gzip in short steps. A stream may consist of several members (RFC 1952, section 2.2). As in Java, other bytes
//! after a member are ignored, and so is a header that is incomplete.

use super::step::Step;
use flate2::bufread::GzDecoder;
use std::io::{self, BufRead, Read};

/// The magic, and the method deflate.
const MEMBER_START: [u8; 3] = [0x1F, 0x8B, 8];
/// A step reads and writes at most so many bytes. Deflate has no limit on the size of a block.
const STEP_INPUT_MAX: usize = 4 << 10;
const STEP_OUTPUT_MAX: usize = 32 << 10;

pub(super) struct GzipReader<B> {
    /// `None` after the last member.
    decoder: Option<Box<GzDecoder<Input<B>>>>,
    has_whole_member: bool,
}

/// The compressed bytes. Reading fails with `WouldBlock` when the step has had its share.
struct Input<B> {
    bytes: B,
    position: usize,
    step_end: usize,
}

impl<B: AsRef<[u8]>> GzipReader<B> {
    pub(super) fn new(bytes: B) -> GzipReader<B> {
        let decoder = GzDecoder::new(Input { bytes, position: 0, step_end: 0 });
        GzipReader { decoder: Some(Box::new(decoder)), has_whole_member: false }
    }

    pub(super) fn step(&mut self, out: &mut [u8]) -> io::Result<Step> {
        let Some(decoder) = &mut self.decoder else { return Ok(Step::End) };
        let input = decoder.get_mut();
        input.step_end = input.position + STEP_INPUT_MAX;
        let len = out.len().min(STEP_OUTPUT_MAX);
        match decoder.read(&mut out[..len]) {
            Ok(0) => {
                self.has_whole_member = true;
                let input = self.decoder.take().map(|decoder| decoder.into_inner());
                let next = input.filter(|input| input.bytes.as_ref()[input.position..].starts_with(&MEMBER_START));
                self.decoder = next.map(|input| Box::new(GzDecoder::new(input)));
                Ok(if self.decoder.is_some() { Step::Wrote(0) } else { Step::End })
            }
            Ok(count) => Ok(Step::Wrote(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Step::Wrote(0)),
            Err(error) => {
                let is_header_cut = error.kind() == io::ErrorKind::UnexpectedEof && decoder.header().is_none();
                if is_header_cut && self.has_whole_member { Ok(Step::End) } else { Err(error) }
            }
        }
    }
}

impl<B: AsRef<[u8]>> BufRead for Input<B> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.position == self.step_end {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let bytes = self.bytes.as_ref();
        Ok(&bytes[self.position..self.step_end.min(bytes.len())])
    }

    fn consume(&mut self, count: usize) {
        self.position += count;
    }
}

impl<B: AsRef<[u8]>> Read for Input<B> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}
