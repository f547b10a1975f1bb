//! Compares the stored batches of two replicas.

use crate::{Checked, Violation};
use base::{Offset, SortedMap};
use batch::{BatchView, Batches};

/// Fails unless `other` has each batch of `one` from `start` on. In a compacted log, the cleaner may have removed that
/// batch or some of its records. Returns the number of these batches.
pub fn compare_replicas(one: &[u8], other: &[u8], start: Offset, is_compacted: bool) -> Checked<u64> {
    let twins: SortedMap<_, _> = batches_from(start, other).map(|batch| (batch.base_offset(), batch)).collect();
    let mut compared = 0;
    for batch in batches_from(start, one) {
        let is_equal = twins.get(&batch.base_offset()).map_or(is_compacted, |twin| {
            batch.bytes() == twin.bytes() || (is_compacted && have_same_origin(&batch, twin))
        });
        if !is_equal {
            return Err(Violation(format!("the batch at {} differs", batch.base_offset())));
        }
        compared += 1;
    }
    Ok(compared)
}

fn batches_from(start: Offset, bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    let batches = Batches::new(bytes).map(|batch| batch.expect("an export has whole batches"));
    batches.filter(move |batch| batch.last_offset() >= start)
}

/// Returns whether two cleaners can have made these from one batch.
fn have_same_origin(one: &BatchView<'_>, other: &BatchView<'_>) -> bool {
    let agree = one.records().into_iter().flatten().flatten().all(|record| {
        let twin =
            other.records().into_iter().flatten().flatten().find(|twin| twin.offset_delta == record.offset_delta);
        twin.is_none_or(|twin| twin.key == record.key && twin.value == record.value)
    });
    agree
        && one.last_offset() == other.last_offset()
        && one.partition_leader_epoch() == other.partition_leader_epoch()
        && one.producer() == other.producer()
}
