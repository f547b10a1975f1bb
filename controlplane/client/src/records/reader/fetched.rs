//! Turns the fetched bytes of one partition into records. It does no I/O, and decompresses one batch at a time.

use super::cursor::Cursor;
use crate::records::record::{Header, Record};
use base::SortedSet;
use batch::{BatchHeader, BatchView, Batches, Codec, EndTransaction, RecordError, RecordView, inflate};
use bytes::{Buf, Bytes};
use std::cmp::Reverse;
use wire::messages::fetch_response::AbortedTransaction;

type Unreadable = Box<dyn std::error::Error>;

pub(super) struct Fetched {
    /// The batches after the open one. A broker may cut the last one short.
    batches: Bytes,
    open: Option<OpenBatch>,
    /// The aborted transactions that begin in later batches. The first to begin is the last here.
    later_aborts: Vec<AbortedTransaction>,
    /// The producers whose present transaction was aborted.
    aborting: SortedSet<i64>,
    batch_bytes_max: usize,
}

struct OpenBatch {
    header: BatchHeader,
    records: Bytes,
    records_left: i32,
}

impl Fetched {
    pub fn new(batches: Bytes, mut aborted: Vec<AbortedTransaction>, batch_bytes_max: usize) -> Fetched {
        aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
        Fetched { batches, open: None, later_aborts: aborted, aborting: SortedSet::new(), batch_bytes_max }
    }

    /// The first record from the cursor on. The cursor also moves over offsets that have no record to show.
    pub fn take(&mut self, cursor: &mut Cursor) -> Result<Option<Record>, Unreadable> {
        while !cursor.is_done() {
            match &mut self.open {
                Some(open) if open.records_left > 0 => {
                    let record = open.take(cursor)?;
                    cursor.advance(record.offset);
                    if record.offset == cursor.next && !cursor.is_done() {
                        cursor.advance(record.offset + 1);
                        return Ok(Some(record));
                    }
                }
                Some(open) if !open.records.is_empty() => return Err(RecordError::Trailing.into()),
                Some(open) => {
                    cursor.advance(open.header.next_offset().0);
                    self.open = None;
                }
                None => {
                    let batches = self.batches.clone();
                    let Some(batch) = Batches::new(&batches).next().transpose()? else { break };
                    self.open = Some(self.open_batch(&batch)?);
                    self.batches.advance(batch.size());
                }
            }
        }
        Ok(None)
    }

    fn open_batch(&mut self, batch: &BatchView<'_>) -> Result<OpenBatch, Unreadable> {
        batch.check()?;
        let header = batch.header();
        while let Some(begun) = self.later_aborts.pop_if(|aborted| aborted.first_offset <= batch.last_offset().0) {
            self.aborting.insert(begun.producer_id);
        }
        let is_aborted = batch.is_transactional() && self.aborting.contains(&header.producer_id.0);
        if is_aborted && batch.is_control() && EndTransaction::from_batch(batch)?.is_some_and(|end| !end.committed) {
            self.aborting.remove(&header.producer_id.0);
        }
        if is_aborted || batch.is_control() || header.records_count == 0 {
            return Ok(OpenBatch { header, records: Bytes::new(), records_left: 0 });
        }
        let records = match batch.codec()? {
            Codec::None => self.batches.slice_ref(batch.body()),
            codec => inflate(codec, batch.body(), self.batch_bytes_max)?.into(),
        };
        Ok(OpenBatch { header, records, records_left: header.records_count })
    }
}

impl OpenBatch {
    fn take(&mut self, cursor: &Cursor) -> Result<Record, Unreadable> {
        let (view, _) = RecordView::decode(&self.records)?;
        if !(0..=self.header.last_offset_delta).contains(&view.offset_delta) {
            return Err("the offset of a record lies outside its batch".into());
        }
        let share = |part: &[u8]| self.records.slice_ref(part);
        let record = Record {
            topic: cursor.topic.clone(),
            partition: cursor.partition,
            offset: self.header.offset_at(view.offset_delta).0,
            timestamp: self.header.timestamp_at(view.timestamp_delta).0,
            key: view.key.map(share),
            value: view.value.map(share),
            headers: view.headers().map(|it| Header { key: share(it.key), value: it.value.map(share) }).collect(),
        };
        self.records.advance(view.size);
        self.records_left -= 1;
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, ProducerEpoch, ProducerId, WallMillis};
    use batch::{BatchBuilder, BatchProducer, empty_batch};

    const BATCH_BYTES_MAX: usize = 1000;

    fn batch(base: i64, deltas: &[i32]) -> BatchBuilder {
        let sample = BatchBuilder::new().append(WallMillis(5), None, Some(b"value"), &[]).build();
        let (record, _) = RecordView::decode(&sample[batch::BATCH_HEADER_SIZE..]).expect("a record");
        let mut builder = BatchBuilder::new();
        builder.base_offset(Offset(base));
        for delta in deltas {
            builder.append_view_at(WallMillis(5), *delta, &record);
        }
        builder
    }

    /// The offsets of the records, and the next offset to fetch.
    fn read(bytes: &[u8], range: std::ops::Range<i64>, aborted: &[(i64, i64)]) -> Result<(Vec<i64>, i64), String> {
        let abort =
            |&(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset, ..Default::default() };
        let mut fetched = Fetched::new(bytes.to_vec().into(), aborted.iter().map(abort).collect(), BATCH_BYTES_MAX);
        let mut cursor =
            Cursor { topic: "t".into(), partition: 0, next: range.start, until: Some(range.end), end: None };
        let mut offsets = Vec::new();
        while let Some(record) = fetched.take(&mut cursor).map_err(|error| error.to_string())? {
            assert_eq!(record.value.as_deref(), Some(&b"value"[..]));
            offsets.push(record.offset);
        }
        Ok((offsets, cursor.next))
    }

    #[test]
    fn the_cursor_passes_the_gaps_of_compaction_and_stops_before_a_cut_batch() {
        for codec in Codec::ALL {
            let mut bytes = batch(10, &[0, 2, 5]).last_offset_delta(7).compression(codec.into()).build();
            assert_eq!(read(&bytes, 11..99, &[]), Ok((vec![12, 15], 18)));
            assert_eq!(read(&bytes, 0..14, &[]), Ok((vec![10, 12], 14)));
            assert_eq!(read(&bytes, 0..15, &[]), Ok((vec![10, 12], 15)));
            bytes.extend(empty_batch(&BatchView::parse_whole(&batch(20, &[3]).build()).expect("a batch").header()));
            for byte in batch(30, &[0]).build() {
                assert_eq!(read(&bytes, 15..99, &[]), Ok((vec![15], 24)));
                bytes.push(byte);
            }
            assert_eq!(read(&bytes, 15..99, &[]), Ok((vec![15, 30], 31)));
        }
    }

    #[test]
    fn only_the_aborted_transactions_of_a_producer_are_hidden() {
        let data = |offset, id| {
            let producer = BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: None };
            batch(offset, &[0]).producer(producer).transactional(true).build()
        };
        let end = |offset, id, committed| {
            let marker = EndTransaction { committed, coordinator_epoch: 0 };
            marker.build(ProducerId(id), ProducerEpoch(0), WallMillis(5)).base_offset(Offset(offset)).build()
        };
        let first = [data(0, 1), data(1, 2), end(2, 1, false), data(3, 1), end(4, 1, true)];
        let bytes = [first.concat(), data(5, 1), end(6, 2, true), end(7, 1, false)].concat();
        assert_eq!(read(&bytes, 0..99, &[(1, 0), (1, 5)]), Ok((vec![1, 3], 8)));
        assert_eq!(read(&bytes, 0..99, &[]), Ok((vec![0, 1, 3, 5], 8)));
    }

    #[test]
    fn a_damaged_or_huge_batch_is_an_error() {
        let error = |bytes: &[u8]| read(bytes, 0..999, &[]).expect_err("a bad batch");
        let mut damaged = batch(0, &[0]).build();
        *damaged.last_mut().expect("a byte") ^= 1;
        assert!(error(&damaged).contains("CRC"));
        assert!(error(&batch(0, &[4]).last_offset_delta(1).build()).contains("outside its batch"));
        let huge = batch(0, &Vec::from_iter(0..200)).compression(Codec::Zstd.into()).build();
        assert!(error(&huge).contains("more than 1000 bytes"));
    }
}
