//! Kafka's producer snapshot, transaction index and leader epoch checkpoint.

use crate::error::{ObjectError, damaged, ensure, unknown_version};
use base::crc32c::crc32c;
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use bytes::{Buf, BufMut};
use tier_link::{EpochOffset, IndexedAbort, SnapshotBatch, SnapshotProducer};

const SNAPSHOT_VERSION: i16 = 1;
const ABORTED_VERSION: i16 = 0;
const EPOCHS_VERSION: &str = "0";
const NO_BATCH: SnapshotBatch = SnapshotBatch { last_sequence: Sequence(-1), last_offset: Offset(-1), offset_delta: 0 };

pub(crate) fn encode_producers(producers: &[SnapshotProducer]) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u32(producers.len() as u32);
    for producer in producers {
        let batch = producer.last_batch.unwrap_or(NO_BATCH);
        body.put_i64(producer.id.0);
        body.put_i16(producer.epoch.0);
        body.put_i32(batch.last_sequence.0);
        body.put_i64(batch.last_offset.0);
        body.put_i32(batch.offset_delta);
        body.put_i64(producer.last_timestamp);
        body.put_i32(producer.coordinator_epoch);
        body.put_i64(producer.transaction.map_or(-1, |first| first.0));
    }
    [&SNAPSHOT_VERSION.to_be_bytes()[..], &crc32c(&body).to_be_bytes(), &body].concat()
}

/// Returns the producers in the order of their ids.
pub fn parse_producers(mut bytes: &[u8]) -> Result<Vec<SnapshotProducer>, ObjectError> {
    expect_version(&mut bytes, SNAPSHOT_VERSION)?;
    ensure(bytes.try_get_u32()? == crc32c(bytes), "the producer snapshot fails its checksum")?;
    let mut producers = Vec::new();
    for _ in 0..bytes.try_get_u32()? {
        let id = ProducerId(bytes.try_get_i64()?);
        let epoch = ProducerEpoch(bytes.try_get_i16()?);
        let batch = SnapshotBatch {
            last_sequence: Sequence(bytes.try_get_i32()?),
            last_offset: Offset(bytes.try_get_i64()?),
            offset_delta: bytes.try_get_i32()?,
        };
        producers.push(SnapshotProducer {
            id,
            epoch,
            last_batch: (batch.last_offset >= Offset::ZERO).then_some(batch),
            last_timestamp: bytes.try_get_i64()?,
            coordinator_epoch: bytes.try_get_i32()?,
            transaction: Some(Offset(bytes.try_get_i64()?)).filter(|first| *first >= Offset::ZERO),
        });
    }
    ensure(bytes.is_empty(), "the producer snapshot has bytes after its last entry")?;
    producers.sort_unstable_by_key(|producer| producer.id);
    ensure(producers.is_sorted_by(|a, b| a.id < b.id), "the producer snapshot has a producer twice")?;
    Ok(producers)
}

pub(crate) fn encode_aborted(transactions: &[IndexedAbort]) -> Vec<u8> {
    let mut out = Vec::new();
    for transaction in transactions {
        out.put_i16(ABORTED_VERSION);
        out.put_i64(transaction.producer.0);
        out.put_i64(transaction.first.0);
        out.put_i64(transaction.marker.0);
        out.put_i64(transaction.last_stable.0);
    }
    out
}

/// Returns the transactions in the order of their markers.
pub fn parse_aborted(mut bytes: &[u8]) -> Result<Vec<IndexedAbort>, ObjectError> {
    let mut transactions = Vec::new();
    while !bytes.is_empty() {
        expect_version(&mut bytes, ABORTED_VERSION)?;
        let transaction = IndexedAbort {
            producer: ProducerId(bytes.try_get_i64()?),
            first: Offset(bytes.try_get_i64()?),
            marker: Offset(bytes.try_get_i64()?),
            last_stable: Offset(bytes.try_get_i64()?),
        };
        let is_possible = (Offset::ZERO..=transaction.marker).contains(&transaction.first);
        ensure(is_possible, "the transaction index has an entry with impossible offsets")?;
        transactions.push(transaction);
    }
    ensure(transactions.is_sorted_by(|a, b| a.marker < b.marker), "the transaction index is out of order")?;
    Ok(transactions)
}

pub(crate) fn encode_epochs(epochs: &[EpochOffset]) -> Vec<u8> {
    let lines: String = epochs.iter().map(|entry| format!("{} {}\n", entry.epoch, entry.offset)).collect();
    format!("{EPOCHS_VERSION}\n{}\n{lines}", epochs.len()).into_bytes()
}

/// Returns rising epochs. One without records has the same offset as the next.
pub fn parse_epochs(bytes: &[u8]) -> Result<Vec<EpochOffset>, ObjectError> {
    let epochs = parse_epoch_lines(bytes).ok_or_else(|| damaged("the leader epoch checkpoint is malformed"))?;
    let is_ordered = epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.offset <= b.offset);
    ensure(is_ordered, "the leader epoch checkpoint is out of order")?;
    Ok(epochs)
}

fn parse_epoch_lines(bytes: &[u8]) -> Option<Vec<EpochOffset>> {
    let mut lines = str::from_utf8(bytes).ok().filter(|text| text.ends_with('\n'))?.lines();
    lines.next().filter(|version| *version == EPOCHS_VERSION)?;
    let count: usize = lines.next()?.parse().ok()?;
    let mut epochs = Vec::new();
    for line in lines {
        let (epoch, offset) = line.split_once(' ')?;
        epochs.push(EpochOffset {
            epoch: LeaderEpoch(epoch.parse().ok().filter(|epoch| *epoch >= 0)?),
            offset: Offset(offset.parse().ok().filter(|offset| *offset >= 0)?),
        });
    }
    (epochs.len() == count).then_some(epochs)
}

pub(crate) fn expect_version(bytes: &mut &[u8], known: i16) -> Result<(), ObjectError> {
    match bytes.try_get_i16()? {
        version if version == known => Ok(()),
        version => Err(unknown_version(&version.to_string())),
    }
}
