//! Compresses and decompresses records in Kafka's codecs.
//!
//! Decompression never returns more bytes than its caller allows, and keeps no more in memory. Zstandard also has a
//! window of up to 128 MiB of address space, of which only the used part takes memory. A smaller window would refuse
//! producers that compress with level 22, which Kafka accepts.

mod frame_error;
mod gzip;
mod lz4;
mod snappy;
mod step;
mod zstandard;

use frame_error::FrameError;
use gzip::GzipReader;
use lz4::Lz4Reader;
use snappy::SnappyReader;
use std::io::Write;
use step::copy_next;
pub(crate) use step::{Step, Strictness};
use zstandard::ZstdReader;

/// The codec of a batch. The numbers are those of the attribute bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Codec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The attribute bits contain a number that no codec of Kafka has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("codec {0} does not exist")]
pub struct UnknownCodec(pub u8);

impl Codec {
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    pub const fn id(self) -> u8 {
        match self {
            Codec::None => 0,
            Codec::Gzip => 1,
            Codec::Snappy => 2,
            Codec::Lz4 => 3,
            Codec::Zstd => 4,
        }
    }

    #[inline]
    pub fn from_id(id: u8) -> Result<Codec, UnknownCodec> {
        Codec::ALL.into_iter().find(|codec| codec.id() == id).ok_or(UnknownCodec(id))
    }

    /// The name in `compression.type`. There, no compression is called `uncompressed`.
    pub const fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }
}

/// A codec and its compression level. None is the default level of the codec.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Compression {
    pub codec: Codec,
    pub level: Option<i32>,
}

/// The default level of gzip. In Kafka's settings, it is -1.
const GZIP_LEVEL_DEFAULT: u32 = 6;
const ZSTD_LEVEL_DEFAULT: i32 = 3;

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Compression {
        Compression { codec, level: None }
    }
}

impl Compression {
    pub const NONE: Compression = Compression { codec: Codec::None, level: None };

    /// Compresses `raw` and appends the result to `out`. The level of LZ4 has no effect, because lz4_flex has only one.
    pub fn compress(self, raw: &[u8], out: &mut Vec<u8>) {
        match self.codec {
            Codec::None => out.extend_from_slice(raw),
            Codec::Gzip => {
                let level = self.level.and_then(|l| u32::try_from(l).ok()).map_or(GZIP_LEVEL_DEFAULT, |l| l.min(9));
                let mut encoder = flate2::write::GzEncoder::new(out, flate2::Compression::new(level));
                encoder.write_all(raw).and_then(|()| encoder.finish()).expect("writing to memory does not fail");
            }
            Codec::Snappy => snappy::compress(raw, out),
            Codec::Lz4 => lz4::compress(raw, out),
            Codec::Zstd => {
                // Compress all at once. Then the frame contains its uncompressed size, and readers need less memory.
                let level = self.level.unwrap_or(ZSTD_LEVEL_DEFAULT);
                let packed = zstd::bulk::compress(raw, level).expect("the output is as large as it may have to be");
                out.extend_from_slice(&packed);
            }
        }
    }
}

/// Why bytes cannot be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InflateError {
    #[error("the batch inflates to more than {cap} bytes")]
    TooLarge { cap: usize },
    #[error("the bytes are not {}: {reason}", .codec.name())]
    Corrupt { codec: Codec, reason: String },
}

enum Source<B> {
    /// The bytes, and how many of them were read.
    Plain(B, usize),
    Gzip(GzipReader<B>),
    Snappy(SnappyReader<B>),
    Lz4(Lz4Reader<B>),
    Zstd(ZstdReader<B>),
    Finished,
}

/// A helper thread that decompresses more than `GIVES_WAY_FROM` bytes yields its CPU after each `GIVES_WAY_EVERY`
/// bytes. Otherwise it may keep the CPU for a time slice of the scheduler, which is several milliseconds. Then it delays
/// flushes to the device on the same CPU, and all acknowledgements that wait for them. Neither a lower priority nor a
/// longer slice prevents that. A loop takes single steps, which never yield.
const GIVES_WAY_FROM: usize = 1 << 20;
const GIVES_WAY_EVERY: usize = 128 << 10;

/// Decompresses a stream of at most `cap` uncompressed bytes. `B` has the compressed bytes.
pub struct Inflater<B> {
    codec: Codec,
    source: Source<B>,
    inflated: usize,
    cap: usize,
    strictness: Strictness,
}

impl<B: AsRef<[u8]>> Inflater<B> {
    pub fn new(codec: Codec, bytes: B, cap: usize) -> Result<Inflater<B>, InflateError> {
        let corrupt = |reason: &str| InflateError::Corrupt { codec, reason: reason.into() };
        let source = match codec {
            Codec::None => Source::Plain(bytes, 0),
            Codec::Gzip => Source::Gzip(GzipReader::new(bytes)),
            Codec::Snappy => Source::Snappy(SnappyReader::new(bytes).map_err(corrupt)?),
            Codec::Lz4 => Source::Lz4(Lz4Reader::new(bytes).map_err(corrupt)?),
            Codec::Zstd => Source::Zstd(ZstdReader::new(bytes)),
        };
        Ok(Inflater { codec, source, inflated: 0, cap, strictness: Strictness::Lenient })
    }

    pub(crate) fn with_strictness(self, strictness: Strictness) -> Inflater<B> {
        Inflater { strictness, ..self }
    }

    /// The number of bytes that were decompressed.
    pub fn given(&self) -> usize {
        self.inflated
    }

    /// Decompresses bytes into `out`, and returns their number. 0 means the end of the stream.
    pub fn read(&mut self, out: &mut [u8]) -> Result<usize, InflateError> {
        if out.is_empty() {
            return Ok(0);
        }
        let before = self.inflated;
        while self.step(out)? != Step::End && self.inflated == before {}
        if before >= GIVES_WAY_FROM && before / GIVES_WAY_EVERY != self.inflated / GIVES_WAY_EVERY {
            std::thread::yield_now();
        }
        Ok(self.inflated - before)
    }

    /// Decompresses at most one block of the codec into `out`, which is not empty. So a step is short whatever the
    /// bytes are, unless the one before has returned `BeforeLongBlock`.
    pub(crate) fn step(&mut self, out: &mut [u8]) -> Result<Step, InflateError> {
        debug_assert!(!out.is_empty());
        let (codec, cap) = (self.codec, self.cap);
        let allowed = cap - self.inflated;
        let corrupt = |reason: String| InflateError::Corrupt { codec, reason };
        let framed = |error| match error {
            FrameError::TooLarge => InflateError::TooLarge { cap },
            FrameError::Corrupt(reason) => corrupt(reason.into()),
        };
        let step = match &mut self.source {
            Source::Finished => Step::End,
            Source::Plain(bytes, position) => copy_next((*bytes).as_ref(), position, out).unwrap_or(Step::End),
            Source::Gzip(reader) => reader.step(out).map_err(|error| corrupt(error.to_string()))?,
            Source::Zstd(reader) => reader.step(out).map_err(framed)?,
            Source::Snappy(reader) => reader.step(out, allowed, self.strictness).map_err(framed)?,
            Source::Lz4(reader) => reader.step(out, allowed, self.strictness).map_err(framed)?,
        };
        match step {
            Step::Wrote(count) if count > allowed => return Err(InflateError::TooLarge { cap }),
            Step::Wrote(count) => self.inflated += count,
            Step::BeforeLongBlock => {}
            // As in Kafka, a second frame after the first one is ignored.
            Step::End => self.source = Source::Finished,
        }
        Ok(step)
    }

    /// About how many nanoseconds a step takes that writes so many bytes. A step without output may build tables.
    pub(crate) fn step_nanos(&self, bytes: usize) -> usize {
        match self.codec {
            Codec::None | Codec::Lz4 => 100 + bytes / 2,
            Codec::Snappy => 100 + bytes,
            Codec::Zstd => 3000 + bytes,
            Codec::Gzip => 20_000 + 2 * bytes,
        }
    }
}

/// The memory that is reserved first is this many times the compressed size. Most batches need less.
const USUAL_RATIO: usize = 4;
const CHUNK: usize = 16 * 1024;

/// Decompresses all of `bytes`. More than `cap` bytes are an error.
pub fn inflate(codec: Codec, bytes: &[u8], cap: usize) -> Result<Vec<u8>, InflateError> {
    if codec == Codec::None {
        return if bytes.len() > cap { Err(InflateError::TooLarge { cap }) } else { Ok(bytes.to_vec()) };
    }
    let mut inflater = Inflater::new(codec, bytes, cap)?;
    let mut out = Vec::with_capacity(bytes.len().saturating_mul(USUAL_RATIO).min(cap));
    loop {
        let start = out.len();
        grow(&mut out, cap);
        let read = inflater.read(&mut out[start..])?;
        out.truncate(start + read);
        if read == 0 {
            return Ok(out);
        }
    }
}

/// Extends a buffer for the next read. Its length never exceeds `cap` by more than one byte, which shows that the limit
/// is exceeded.
fn grow(buffer: &mut Vec<u8>, cap: usize) {
    let most = cap.saturating_add(1);
    let spare = buffer.capacity() - buffer.len();
    let step = if spare >= CHUNK { CHUNK } else { buffer.len().clamp(CHUNK, 1 << 20) };
    let target = (buffer.len() + step).min(most);
    if target > buffer.capacity() {
        // An allocator may copy the bytes, so a long buffer grows by a share of its length.
        let capacity = target.max(buffer.len() + buffer.len() / 4).min(most);
        buffer.reserve_exact(capacity - buffer.len());
    }
    buffer.resize(target, 0);
}

#[cfg(test)]
mod tests;
