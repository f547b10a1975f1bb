//! Reads those parts of records that are needed to check a batch, or to find a record by its timestamp. A compressed
//! record may be as large as the whole uncompressed batch, so keys and values are skipped, and memory does not grow
//! with the record.

use crate::compression::{Codec, Strictness};
use crate::header::BatchView;
use crate::record::{RecordError, RecordView};
use crate::stream::{InflateLimits, RecordStream, StreamError, Walk, walk_plain};
use crate::varint;

/// Smaller records are read whole, which is faster.
const WHOLE_BYTES_MAX: u32 = 256 * 1024;
/// The longest encoding of a 64-bit number.
const NUMBER_SIZE_MAX: usize = 10;

/// A record without key, value and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordSummary {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub has_key: bool,
}

impl From<&RecordView<'_>> for RecordSummary {
    fn from(record: &RecordView<'_>) -> RecordSummary {
        RecordSummary {
            timestamp_delta: record.timestamp_delta,
            offset_delta: record.offset_delta,
            has_key: record.key.is_some(),
        }
    }
}

/// As `walk_records`, with the same checks, for visitors that do not need keys and values.
pub(crate) fn walk_record_summaries(
    batch: &BatchView<'_>,
    limits: InflateLimits,
    strictness: Strictness,
    mut visit: impl FnMut(u32, RecordSummary) -> Walk,
) -> Result<(), StreamError> {
    let codec = batch.codec().map_err(|unknown| StreamError::UnknownCodec(unknown.0))?;
    if codec == Codec::None {
        return walk_plain(batch, |index, record| visit(index, record.into()));
    }
    let mut stream = RecordStream::new(batch.body(), batch.records_count(), codec, limits, strictness)?;
    let mut index = 0;
    while let Some(record) = next_skimmed(&mut stream)? {
        if visit(index, record) == Walk::Stop {
            return Ok(());
        }
        index += 1;
    }
    Ok(())
}

/// Reads one record field by field. `left` counts the bytes of the record that are not read yet.
struct Fields<'s, B> {
    stream: &'s mut RecordStream<B>,
    left: usize,
}

/// Takes the next record if the window has all of it and it is well formed. Otherwise it takes nothing.
#[inline]
fn next_in_window<B: AsRef<[u8]>>(stream: &mut RecordStream<B>) -> Option<RecordSummary> {
    let (record, _) = RecordView::decode(stream.ready()).ok()?;
    if stream.is_at_end() || record.size > stream.record_bytes_max() as usize {
        return None;
    }
    let summary = RecordSummary::from(&record);
    stream.take(record.size);
    stream.on_skimmed();
    Some(summary)
}

#[inline]
pub(crate) fn next_skimmed<B: AsRef<[u8]>>(stream: &mut RecordStream<B>) -> Result<Option<RecordSummary>, StreamError> {
    match next_in_window(stream) {
        Some(record) => Ok(Some(record)),
        None => load_next(stream),
    }
}

/// Decompresses the next record. Returns `None` after the last record, and an error for a malformed one.
fn load_next<B: AsRef<[u8]>>(stream: &mut RecordStream<B>) -> Result<Option<RecordSummary>, StreamError> {
    if stream.is_at_end() {
        return stream.end().map(|()| None);
    }
    let length = stream.load_length()?;
    if length <= WHOLE_BYTES_MAX {
        return Ok(stream.next()?.map(|record| RecordSummary::from(&record)));
    }
    let mut fields = Fields { stream, left: NUMBER_SIZE_MAX };
    // The stream is still before the length field.
    fields.number()?;
    fields.left = length as usize;
    let skimmed = fields.skim()?;
    stream.on_skimmed();
    Ok(Some(skimmed))
}

impl<B: AsRef<[u8]>> Fields<'_, B> {
    fn skim(&mut self) -> Result<RecordSummary, StreamError> {
        self.skip(1)?;
        let timestamp_delta = self.number()?;
        let offset_delta = self.number()? as i32;
        let has_key = self.skip_nullable()?;
        self.skip_nullable()?;
        let Ok(headers) = u32::try_from(self.number()? as i32) else {
            return Err(self.wrong(RecordError::Headers));
        };
        if headers as usize > self.left {
            return Err(self.wrong(RecordError::Headers));
        }
        for _ in 0..headers {
            if !self.skip_nullable()? {
                return Err(self.wrong(RecordError::Headers));
            }
            self.skip_nullable()?;
        }
        match self.left {
            0 => Ok(RecordSummary { timestamp_delta, offset_delta, has_key }),
            _ => Err(self.wrong(RecordError::Length)),
        }
    }

    fn wrong(&self, error: RecordError) -> StreamError {
        self.stream.wrong(error)
    }

    fn number(&mut self) -> Result<i64, StreamError> {
        loop {
            let ready = self.stream.ready();
            let ready = &ready[..ready.len().min(self.left)];
            if let Ok((value, rest)) = varint::read_i64(ready) {
                let taken = ready.len() - rest.len();
                self.left -= taken;
                self.stream.take(taken);
                return Ok(value);
            }
            if ready.len() >= NUMBER_SIZE_MAX.min(self.left) || !self.stream.read_on()? {
                return Err(self.wrong(RecordError::Varint));
            }
        }
    }

    /// Skips a length and that many bytes. Returns false for null.
    fn skip_nullable(&mut self) -> Result<bool, StreamError> {
        let Ok(length) = usize::try_from(self.number()? as i32) else { return Ok(false) };
        self.skip(length).map(|()| true)
    }

    fn skip(&mut self, mut count: usize) -> Result<(), StreamError> {
        if count > self.left {
            return Err(self.wrong(RecordError::Short));
        }
        self.left -= count;
        while count > 0 {
            let taken = self.stream.ready().len().min(count);
            self.stream.take(taken);
            count -= taken;
            if count > 0 && !self.stream.read_on()? {
                return Err(self.wrong(RecordError::Short));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::record::HeaderView;
    use crate::stream::walk_records;
    use base::WallMillis;

    const LIMITS: InflateLimits = InflateLimits { batch_bytes_max: 64 << 20, record_bytes_max: u32::MAX };

    fn skimmed(bytes: &[u8], limits: InflateLimits) -> Result<Vec<RecordSummary>, StreamError> {
        let (view, _) = BatchView::parse(bytes).expect("a framed batch");
        let mut all = Vec::new();
        walk_record_summaries(&view, limits, Strictness::Strict, |_, record| {
            all.push(record);
            Walk::Continue
        })?;
        Ok(all)
    }

    #[test]
    fn summaries_equal_the_records_in_every_codec() {
        for codec in Codec::ALL {
            let mut builder = BatchBuilder::new();
            builder.compression(codec.into());
            let long = vec![7; 300_000];
            let header = [HeaderView { key: b"a key", value: Some(&long) }];
            for (number, size) in [3, 300_000, 5_000_000, 262_143, 262_144, 1, 700_000].into_iter().enumerate() {
                let key = vec![1; if number == 4 { 400_000 } else { number }];
                let key = (number % 3 != 0).then_some(&key[..]);
                let value = vec![9; size];
                let value = (number != 5).then_some(&value[..]);
                builder.append(WallMillis(number as i64 * 70_000), key, value, &header[..number % 2]);
            }
            let bytes = builder.build();
            let mut read = Vec::new();
            let (view, _) = BatchView::parse(&bytes).expect("a framed batch");
            walk_records(&view, LIMITS, |_, record| {
                read.push(RecordSummary::from(record));
                Walk::Continue
            })
            .expect("good records");
            assert_eq!(skimmed(&bytes, LIMITS).as_ref(), Ok(&read), "{codec:?}");
            if codec != Codec::None {
                let small = InflateLimits { batch_bytes_max: 4 << 20, ..LIMITS };
                assert!(matches!(skimmed(&bytes, small), Err(StreamError::Inflate(_))), "{codec:?}");
                let small = InflateLimits { record_bytes_max: 1 << 20, ..LIMITS };
                let found = skimmed(&bytes, small);
                assert!(matches!(found, Err(StreamError::RecordTooLarge { index: 2, .. })), "{found:?}");
            }
        }
    }

    #[test]
    fn a_large_invalid_record_is_refused_like_a_small_one() {
        // A batch with these uncompressed bytes: a length, then fields.
        let batch = |fields: &[u8], length: usize| {
            let mut raw = Vec::new();
            varint::write_i32(&mut raw, length as i32);
            raw.extend_from_slice(fields);
            let mut packed = Vec::new();
            crate::compression::Compression::from(Codec::Zstd).compress(&raw, &mut packed);
            let mut builder = BatchBuilder::new();
            builder.append(WallMillis(1), None, Some(b"x"), &[]);
            let mut bytes = builder.build();
            bytes.truncate(crate::BATCH_HEADER_SIZE);
            bytes[22] = 4;
            bytes.extend_from_slice(&packed);
            let size = (bytes.len() - 12) as i32;
            bytes[8..12].copy_from_slice(&size.to_be_bytes());
            bytes
        };
        let fields = |value: usize, tail: &[u8]| {
            let mut fields = vec![0, 2, 0, 1];
            varint::write_i32(&mut fields, value as i32);
            fields.resize(fields.len() + value, 5);
            fields.extend_from_slice(tail);
            fields
        };
        for (value, tail, missing, wanted) in [
            (400_000, &[0u8][..], 0, None),
            (400_000, &[0, 0], 0, Some(RecordError::Length)),
            (400_000, &[1], 0, Some(RecordError::Headers)),
            (400_000, &[2, 1, 1], 0, Some(RecordError::Headers)),
            (400_000, &[], 0, Some(RecordError::Varint)),
            (400_000, &[0], 300_000, Some(RecordError::Short)),
        ] {
            let all = fields(value, tail);
            let bytes = batch(&all[..all.len() - missing], all.len());
            let found = skimmed(&bytes, LIMITS).map(|all| all.len());
            match wanted {
                None => assert_eq!(found, Ok(1)),
                Some(wanted) => {
                    assert!(matches!(found, Err(StreamError::Record { error, .. }) if error == wanted), "{found:?}");
                }
            }
        }
    }
}
