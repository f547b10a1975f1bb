//! Reads the records of a batch one by one, in any codec. Memory does not grow with the uncompressed size of the batch:
//! a window holds the present record, and the bytes that were decompressed with it.

use crate::compression::{Codec, InflateError, Inflater, Step, Strictness};
use crate::header::BatchView;
use crate::record::{RecordError, RecordView};
use crate::varint;
use crate::window::Window;

/// Limits for decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InflateLimits {
    /// The most bytes that one batch may inflate to. Kafka has no such limit.
    pub batch_bytes_max: usize,
    /// `max.decompressed.message.bytes` of the topic.
    pub record_bytes_max: u32,
}

/// Why the records of a batch cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    #[error("codec {0} does not exist")]
    UnknownCodec(u8),
    #[error("record {index}: {error}")]
    Record { index: u32, error: RecordError },
    #[error("record {index} has {size} bytes, more than max.decompressed.message.bytes ({most})")]
    RecordTooLarge { index: u32, size: u32, most: u32 },
    #[error(transparent)]
    Inflate(#[from] InflateError),
}

/// What a visitor returns for each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Walk {
    Continue,
    Stop,
}

/// Calls `visit` for the records of a batch, in order. If it never returns `Stop`, the batch has no bytes after its
/// last record, and its compressed stream is complete. An uncompressed batch causes no allocation.
pub fn walk_records(
    batch: &BatchView<'_>,
    limits: InflateLimits,
    mut visit: impl FnMut(u32, &RecordView<'_>) -> Walk,
) -> Result<(), StreamError> {
    let codec = batch.codec().map_err(|unknown| StreamError::UnknownCodec(unknown.0))?;
    if codec == Codec::None {
        return walk_plain(batch, visit);
    }
    let mut stream = RecordStream::new(batch.body(), batch.records_count(), codec, limits, Strictness::Lenient)?;
    let mut index = 0;
    while let Some(record) = stream.next()? {
        if visit(index, &record) == Walk::Stop {
            return Ok(());
        }
        index += 1;
    }
    Ok(())
}

/// Visits uncompressed records. This does the same as iterating over `Records`, but takes 20 ns for a record instead of
/// 28.
#[inline(always)]
pub(crate) fn walk_plain(
    batch: &BatchView<'_>,
    mut visit: impl FnMut(u32, &RecordView<'_>) -> Walk,
) -> Result<(), StreamError> {
    let wrong = |index, error| Err(StreamError::Record { index, error });
    let Ok(count) = u32::try_from(batch.records_count()) else { return wrong(0, RecordError::NegativeCount) };
    let mut rest = batch.body();
    for index in 0..count {
        match RecordView::decode(rest) {
            Ok((record, after)) => {
                rest = after;
                if index + 1 == count && !rest.is_empty() {
                    return wrong(index, RecordError::Trailing);
                }
                if visit(index, &record) == Walk::Stop {
                    return Ok(());
                }
            }
            Err(error) => return wrong(index, error),
        }
    }
    if count == 0 && !rest.is_empty() { wrong(0, RecordError::Trailing) } else { Ok(()) }
}

/// Reads compressed records. It is no iterator, because each record borrows the window until the next one is read.
pub(crate) struct RecordStream<B> {
    inflater: Inflater<B>,
    /// Begins with the next record.
    window: Window,
    ended: bool,
    count: u32,
    index: u32,
    limits: InflateLimits,
}

impl<B: AsRef<[u8]>> RecordStream<B> {
    /// `body` is that of a batch with `count` records.
    pub(crate) fn new(
        body: B,
        count: i32,
        codec: Codec,
        limits: InflateLimits,
        strictness: Strictness,
    ) -> Result<RecordStream<B>, StreamError> {
        let count =
            u32::try_from(count).map_err(|_| StreamError::Record { index: 0, error: RecordError::NegativeCount })?;
        let inflater = Inflater::new(codec, body, limits.batch_bytes_max)?.with_strictness(strictness);
        Ok(RecordStream { inflater, window: Window::new(), ended: false, count, index: 0, limits })
    }

    pub(crate) fn next(&mut self) -> Result<Option<RecordView<'_>>, StreamError> {
        if self.index == self.count {
            return self.end().map(|()| None);
        }
        let size = self.load_record()?;
        let index = self.index;
        self.index += 1;
        let bytes = self.window.take(size);
        let (record, _) = RecordView::decode(bytes).map_err(|error| StreamError::Record { index, error })?;
        Ok(Some(record))
    }

    /// Checks that no bytes follow the last record.
    pub(crate) fn end(&mut self) -> Result<(), StreamError> {
        if self.ready().is_empty() && !self.ended {
            self.fill()?;
        }
        if self.ready().is_empty() { Ok(()) } else { Err(self.wrong(RecordError::Trailing)) }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.index == self.count
    }

    pub(crate) fn record_bytes_max(&self) -> u32 {
        self.limits.record_bytes_max
    }

    /// Decompressed bytes that were not taken yet.
    pub(crate) fn ready(&self) -> &[u8] {
        self.window.ready()
    }

    pub(crate) fn take(&mut self, count: usize) {
        self.window.take(count);
    }

    /// Decompresses more bytes. Returns false at the end.
    pub(crate) fn read_on(&mut self) -> Result<bool, StreamError> {
        if !self.ended {
            self.fill()?;
        }
        Ok(!self.ended)
    }

    /// All bytes of a record were taken.
    pub(crate) fn on_skimmed(&mut self) {
        self.index += 1;
    }

    /// Reads the length of the next record. The record stays in the window.
    pub(crate) fn load_length(&mut self) -> Result<u32, StreamError> {
        loop {
            match varint::read_i32(self.ready()) {
                Ok((length, _)) => {
                    let length = u32::try_from(length).map_err(|_| self.wrong(RecordError::NegativeLength))?;
                    let most = self.limits.record_bytes_max;
                    return match length > most {
                        true => Err(StreamError::RecordTooLarge { index: self.index, size: length, most }),
                        false => Ok(length),
                    };
                }
                Err(_) if self.ended || self.ready().len() >= LENGTH_SIZE_MAX => {
                    return Err(self.wrong(RecordError::Varint));
                }
                Err(_) => self.fill()?,
            }
        }
    }

    /// Brings the whole next record into the window and returns its size, its length field included.
    fn load_record(&mut self) -> Result<usize, StreamError> {
        let length = self.load_length()? as usize;
        loop {
            let ready = self.ready();
            let after = varint::read_i32(ready).map_or(0, |(_, rest)| rest.len());
            let size = (ready.len() - after).saturating_add(length);
            if size <= ready.len() {
                return Ok(size);
            }
            if self.ended {
                return Err(self.wrong(RecordError::Short));
            }
            self.fill()?;
        }
    }

    fn fill(&mut self) -> Result<(), StreamError> {
        let read = self.inflater.read(self.window.room())?;
        self.window.on_filled(read);
        self.ended = read == 0;
        Ok(())
    }

    /// Whether the next record, its error or the end of the batch can be read without further decompression.
    pub(crate) fn has_next(&self) -> bool {
        let ready = self.ready();
        match varint::read_i32(ready) {
            _ if self.ended => true,
            _ if self.is_at_end() => !ready.is_empty(),
            Ok((length, rest)) => usize::try_from(length).ok().is_none_or(|length| length <= rest.len()),
            Err(_) => ready.len() >= LENGTH_SIZE_MAX,
        }
    }

    /// Takes one short step of decompression. Returns about how many nanoseconds it took, or `None` if the next step may
    /// take long.
    pub(crate) fn step(&mut self) -> Result<Option<usize>, StreamError> {
        let count = match self.inflater.step(self.window.room())? {
            Step::Wrote(count) => count,
            Step::BeforeLongBlock => return Ok(None),
            Step::End => {
                self.ended = true;
                return Ok(Some(0));
            }
        };
        self.window.on_filled(count);
        Ok(Some(self.inflater.step_nanos(count)))
    }

    /// The bytes that were decompressed so far.
    pub(crate) fn inflated(&self) -> usize {
        self.inflater.given()
    }

    /// The number of records that were read.
    pub(crate) fn index(&self) -> u32 {
        self.index
    }

    pub(crate) fn wrong(&self, error: RecordError) -> StreamError {
        StreamError::Record { index: self.index, error }
    }
}

/// A record's length is a varint of at most five bytes.
const LENGTH_SIZE_MAX: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use base::WallMillis;

    const LIMITS: InflateLimits = InflateLimits { batch_bytes_max: 8 << 20, record_bytes_max: u32::MAX };

    fn batch(codec: Codec, values: &[usize]) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.compression(codec.into());
        for (i, size) in values.iter().enumerate() {
            builder.append(WallMillis(i as i64), None, Some(&vec![i as u8; *size]), &[]);
        }
        builder.build()
    }

    fn sizes(bytes: &[u8], limits: InflateLimits) -> Result<Vec<usize>, StreamError> {
        let (view, _) = BatchView::parse(bytes).expect("a framed batch");
        let mut sizes = Vec::new();
        walk_records(&view, limits, |index, record| {
            assert_eq!(index as usize, sizes.len());
            sizes.push(record.value.expect("a value").len());
            Walk::Continue
        })?;
        Ok(sizes)
    }

    #[test]
    fn records_smaller_and_larger_than_the_window_are_visited() {
        for codec in Codec::ALL {
            let values = [0, 1, 200_000, 3, 16 * 1024, 70_000, 1, 1];
            assert_eq!(sizes(&batch(codec, &values), LIMITS).as_deref(), Ok(&values[..]), "{codec:?}");
            assert_eq!(sizes(&batch(codec, &[]), LIMITS).as_deref(), Ok(&[][..]), "{codec:?}");
        }
    }

    #[test]
    fn a_wrong_count_is_found_in_every_codec() {
        for codec in Codec::ALL {
            let mut bytes = batch(codec, &[5, 6]);
            for (count, wanted) in [(1u8, RecordError::Trailing), (3, RecordError::Varint)] {
                bytes[60] = count;
                let found = sizes(&bytes, LIMITS);
                let Err(StreamError::Record { error, index }) = found else { panic!("{codec:?}: {found:?}") };
                assert_eq!(error, wanted, "{codec:?}");
                // Without compression the last record is refused, in a stream what is found after it.
                let last = u32::from(count - 1);
                assert!(index == last || index == last + 1, "{codec:?}: {index}");
            }
        }
    }

    #[test]
    fn a_batch_and_a_record_have_limits() {
        for codec in Codec::ALL.into_iter().filter(|codec| *codec != Codec::None) {
            let bytes = batch(codec, &[1000, 2_000_000]);
            let cap = InflateLimits { batch_bytes_max: 1 << 20, ..LIMITS };
            assert_eq!(sizes(&bytes, cap), Err(InflateError::TooLarge { cap: 1 << 20 }.into()), "{codec:?}");
            let small = InflateLimits { record_bytes_max: 1_500_000, ..LIMITS };
            let found = sizes(&bytes, small);
            assert!(matches!(found, Err(StreamError::RecordTooLarge { index: 1, .. })), "{found:?}");
        }
    }

    #[test]
    fn a_visitor_may_stop() {
        let bytes = batch(Codec::Zstd, &[1, 2, 3]);
        let (view, _) = BatchView::parse(&bytes).expect("a framed batch");
        let mut seen = 0;
        let walked = walk_records(&view, LIMITS, |index, _| {
            seen += 1;
            if index == 1 { Walk::Stop } else { Walk::Continue }
        });
        assert_eq!((walked, seen), (Ok(()), 2));
    }
}
