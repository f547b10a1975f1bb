//! Gives restored batches the leader epoch 0, and follows their transactions.
//!
//! The new cluster hands out the same producer ids again. So the snapshots have only producers with an open
//! transaction, and the last one, which followers load, is empty.

use base::{Offset, ProducerId, SortedMap, WallMillis};
use batch::{BatchView, Batches, EndTransaction, stamp_offset};
use bytes::Bytes;
use tier_format::PartitionHistory;
use tier_link::{EpochOffset, IndexedAbort, RESTORED_EPOCH, SnapshotProducer};

#[derive(Clone, Default)]
pub(super) struct Rewriter {
    open: SortedMap<ProducerId, SnapshotProducer>,
    /// Those with a marker in the present segment.
    aborted: Vec<IndexedAbort>,
}

impl Rewriter {
    /// Continues after a restored segment with this snapshot.
    pub fn after(producers: Vec<SnapshotProducer>) -> Rewriter {
        Rewriter { open: producers.into_iter().map(|producer| (producer.id, producer)).collect(), aborted: Vec::new() }
    }

    /// Each producer with the first offset of its transaction.
    pub fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.open.values().filter_map(|producer| Some((producer.id, producer.transaction?)))
    }

    pub fn has_aborts(&self) -> bool {
        !self.aborted.is_empty()
    }

    /// Takes whole batches, and returns those before `end`.
    pub fn rewrite(&mut self, batches: &[u8], end: Offset) -> Result<Bytes, String> {
        let mut out = Vec::with_capacity(batches.len());
        for batch in Batches::new(batches) {
            let batch = batch.map_err(|error| error.to_string())?;
            if batch.base_offset() >= end {
                break;
            }
            self.follow(&batch)?;
            let position = out.len();
            out.extend_from_slice(batch.bytes());
            stamp_offset(&mut out[position..], batch.base_offset(), RESTORED_EPOCH);
        }
        Ok(out.into())
    }

    fn follow(&mut self, batch: &BatchView<'_>) -> Result<(), String> {
        let Some(producer) = batch.producer().filter(|_| batch.is_transactional() && batch.records_count() > 0) else {
            return Ok(());
        };
        let offset = batch.base_offset();
        if !batch.is_control() {
            self.open.entry(producer.id).or_insert(SnapshotProducer {
                id: producer.id,
                epoch: producer.epoch,
                last_batch: None,
                last_timestamp: batch.max_timestamp().0,
                coordinator_epoch: -1,
                transaction: Some(offset),
            });
            return Ok(());
        }
        let marker = EndTransaction::from_batch(batch).map_err(|error| format!("at offset {offset}: {error}"))?;
        let Some(marker) = marker else { return Ok(()) };
        let first = self.open.remove(&producer.id).and_then(|open| open.transaction);
        if let Some(first) = first.filter(|_| !marker.committed) {
            let last_stable = self.open_transactions().map(|(_, first)| first).min().unwrap_or(batch.next_offset());
            self.aborted.push(IndexedAbort { producer: producer.id, first, marker: offset, last_stable });
        }
        Ok(())
    }

    /// One batch for each open transaction, from the offset `base` on.
    pub fn abort_markers(&self, base: Offset, timestamp: i64) -> Vec<u8> {
        let abort = EndTransaction { committed: false, coordinator_epoch: 0 };
        let mut out = Vec::new();
        for (number, producer) in (0..).zip(self.open.values()) {
            let mut marker = abort.build(producer.id, producer.epoch, WallMillis(timestamp));
            marker.base_offset(base.plus(number)).build_into(&mut out);
        }
        out
    }

    pub fn end_segment(&mut self, log_start: Offset) -> PartitionHistory {
        PartitionHistory {
            producers: self.open.values().copied().collect(),
            epochs: vec![EpochOffset { epoch: RESTORED_EPOCH, offset: log_start }],
            aborted: std::mem::take(&mut self.aborted),
        }
    }
}
