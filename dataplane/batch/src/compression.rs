//! Compresses and decompresses records in Kafka's codecs.
//!
//! Decompression never returns more bytes than its caller allows, and keeps no more in memory. Zstandard also has a
//! window of up to 128 MiB of address space, of which only the used part takes memory. A smaller window would refuse
//! producers that compress with level 22, which Kafka accepts.

mod frame_error;
mod lz4;
mod snappy;

use flate2::bufread::GzDecoder;
use frame_error::FrameError;
use lz4::Lz4Reader;
use snappy::SnappyReader;
use std::io::{Read, Write};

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

/// The largest Zstandard window that is accepted. It is the default of the library, and of Kafka.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

enum Source<'a> {
    Plain(&'a [u8]),
    Gzip(Box<GzDecoder<&'a [u8]>>),
    Snappy(SnappyReader<'a>),
    Lz4(Lz4Reader<'a>),
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>),
    Finished,
}

/// A helper thread that decompresses more than `GIVES_WAY_FROM` bytes yields its CPU after each `GIVES_WAY_EVERY`
/// bytes. Otherwise it may keep the CPU for a time slice of the scheduler, which is several milliseconds. Then it delays
/// flushes to the device on the same CPU, and all acknowledgements that wait for them. Neither a lower priority nor a
/// longer slice prevents that. No loop ever decompresses so much.
const GIVES_WAY_FROM: usize = 1 << 20;
const GIVES_WAY_EVERY: usize = 128 << 10;

/// Decompresses a stream of at most `cap` uncompressed bytes.
pub struct Inflater<'a> {
    codec: Codec,
    source: Source<'a>,
    inflated: usize,
    cap: usize,
}

impl<'a> Inflater<'a> {
    pub fn new(codec: Codec, bytes: &'a [u8], cap: usize) -> Result<Inflater<'a>, InflateError> {
        let corrupt = |reason: String| InflateError::Corrupt { codec, reason };
        let source = match codec {
            Codec::None => Source::Plain(bytes),
            Codec::Gzip => Source::Gzip(Box::new(GzDecoder::new(bytes))),
            Codec::Snappy => Source::Snappy(SnappyReader::new(bytes).map_err(|reason| corrupt(reason.into()))?),
            Codec::Lz4 => Source::Lz4(Lz4Reader::new(bytes).map_err(|reason| corrupt(reason.into()))?),
            // As in Kafka, no bytes are an empty stream.
            Codec::Zstd if bytes.is_empty() => Source::Finished,
            Codec::Zstd => {
                let mut decoder =
                    zstd::stream::read::Decoder::with_buffer(bytes).map_err(|error| corrupt(error.to_string()))?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|error| corrupt(error.to_string()))?;
                Source::Zstd(decoder)
            }
        };
        Ok(Inflater { codec, source, inflated: 0, cap })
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
        let (codec, cap) = (self.codec, self.cap);
        let allowed = cap - self.inflated;
        let corrupt = |reason: String| InflateError::Corrupt { codec, reason };
        let framed = |error| match error {
            FrameError::TooLarge => InflateError::TooLarge { cap },
            FrameError::Corrupt(reason) => corrupt(reason.into()),
        };
        let read = match &mut self.source {
            Source::Finished => Ok(0),
            Source::Plain(bytes) => bytes.read(out),
            Source::Gzip(decoder) => read_gzip(decoder, out),
            Source::Zstd(decoder) => decoder.read(out),
            Source::Snappy(reader) => Ok(reader.read(out, allowed).map_err(framed)?),
            Source::Lz4(reader) => Ok(reader.read(out, allowed).map_err(framed)?),
        };
        let count = read.map_err(|error| corrupt(error.to_string()))?;
        if count > allowed {
            return Err(InflateError::TooLarge { cap });
        }
        if count == 0 {
            // As in Kafka, a second frame after the first one is ignored.
            self.source = Source::Finished;
        }
        if self.inflated >= GIVES_WAY_FROM
            && self.inflated / GIVES_WAY_EVERY != (self.inflated + count) / GIVES_WAY_EVERY
        {
            std::thread::yield_now();
        }
        self.inflated += count;
        Ok(count)
    }
}

/// A gzip stream may consist of several members (RFC 1952, section 2.2). As in Java, other bytes after a member are
/// ignored.
fn read_gzip(decoder: &mut GzDecoder<&[u8]>, out: &mut [u8]) -> std::io::Result<usize> {
    loop {
        let read = decoder.read(out)?;
        let rest: &[u8] = decoder.get_ref();
        if read > 0 || !rest.starts_with(&[0x1F, 0x8B]) {
            return Ok(read);
        }
        let rest = *decoder.get_ref();
        *decoder = GzDecoder::new(rest);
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
pub(crate) fn grow(buffer: &mut Vec<u8>, cap: usize) {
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
