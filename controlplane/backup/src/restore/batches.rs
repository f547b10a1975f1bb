//! Turns the batches of a backup into those of a restored log. It does no I/O.
//!
//! A restored log has the committed records and nothing of their producers: no producer id, no marker, and no record
//! of a transaction that was aborted or is left out. So no transaction is open in it, and no id can meet that of a new
//! producer. The leader stamps its own epoch.

use crate::format::log::Aborted;
use crate::format::point::Partition;
use base::{ProducerEpoch, ProducerId, Sequence, SortedMap};
use batch::{BATCH_HEADER_SIZE, BatchHeader, BatchView, update_crc};

/// The last offset of each dropped part, by its producer and its first offset.
pub(super) struct Dropped(SortedMap<(i64, i64), i64>);

impl Dropped {
    pub fn of(partition: &Partition) -> Dropped {
        let aborted = partition.aborted.iter().map(|Aborted(producer, first, marker)| ((*producer, *first), *marker));
        let left_out = partition.log.parts.iter().filter(|part| !part.included);
        let left_out = left_out.map(|part| ((part.producer, part.first), part.marker.map_or(i64::MAX, |it| it.offset)));
        Dropped(aborted.chain(left_out).collect())
    }

    pub fn has(&self, batch: &BatchView<'_>) -> bool {
        let producer = batch.producer_id().0;
        let offset = batch.base_offset().0;
        let part = || self.0.range((producer, i64::MIN)..=(producer, offset)).next_back();
        batch.is_control()
            || batch.records_count() == 0
            || (batch.is_transactional() && part().is_some_and(|(_, last)| offset <= *last))
    }
}

/// Appends the batch without its producer. Its records keep their bytes.
pub(super) fn append_anonymous(batch: &BatchView<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(batch.bytes());
    let header = batch.header();
    let anonymous = BatchHeader {
        attributes: header.attributes.with_transactional(false),
        producer_id: ProducerId(-1),
        producer_epoch: ProducerEpoch(-1),
        base_sequence: Sequence(-1),
        ..header
    };
    if anonymous != header {
        out[start..start + BATCH_HEADER_SIZE].copy_from_slice(&anonymous.to_bytes());
        update_crc(&mut out[start..]);
    }
}
