//! The changes of a partition that only a recovery makes.

use super::Partition;
use arena::BufferRef;
use base::Offset;
use batch::BatchHeader;
use nvme_format::decisions::Continuity;
use nvme_format::record::{AppendDirect, AppendFacts};

/// Takes the unused blocks from the extents of a recovered partition, without a journal record.
pub fn drop_unused_blocks(partition: &mut Partition) {
    let unused = partition.extents().filter(|extent| extent.unused_blocks() > 0);
    let unused: Vec<_> =
        unused.map(|it| (it.state().tenancy, it.state().blocks.count() - it.unused_blocks())).collect();
    for (tenancy, blocks) in unused {
        partition.blob_size.add(partition.parts.change_extent(tenancy, |extent| drop(extent.shrink(blocks))));
        partition.changed = true;
    }
    partition.largest_extent = partition.extents().map(|extent| extent.state().blocks.bytes()).max().unwrap_or(0);
}

/// Returns whether a replayed append continues the log.
pub fn is_continued_by(partition: &Partition, facts: &AppendFacts) -> bool {
    let active = partition.bytes().active_extent().filter(|extent| extent.state().tenancy == facts.tenancy);
    active.is_some_and(|extent| extent.end() == facts.position.0)
        && facts.position.0 == partition.bytes().end()
        && facts.previous_end == partition.end
}

/// Appends the batches of a replayed direct write. `remainder` holds the bytes that are not on the device. Returns
/// false if the write does not fit the extent.
pub fn append_replayed(
    partition: &mut Partition,
    headers: &[BatchHeader],
    facts: &AppendFacts,
    done: &AppendDirect<'_>,
    remainder: &BufferRef,
) -> bool {
    if !partition.bytes_mut().replay_direct(headers, done) {
        return false;
    }
    for (number, header) in headers.iter().enumerate() {
        partition.note_batch(header, facts.rolls && number == 0, facts.appended_at);
        partition.bytes_mut().replay_batch(header, done.direct_from.0 + done.direct_len, remainder);
    }
    partition.note_active_extent();
    true
}

/// Notes which records may be lost, as the recovery decided.
pub fn note_continuity(partition: &mut Partition, continuity: Continuity) {
    let suspect = match continuity {
        Continuity::Proven | Continuity::SuspectAsBefore => return,
        Continuity::SuspectFromEnd => partition.end,
        Continuity::SuspectFromStart => Offset::ZERO,
    };
    partition.suspect = Some(suspect);
    partition.changed = true;
}

/// Gives up all local records, because none of them can be trusted. The remote ones stay.
pub fn lose_everything(partition: &mut Partition) {
    let Partition { log_start, local_start, .. } = *partition;
    let epochs = std::mem::take(&mut partition.epochs);
    partition.restart(partition.end);
    if log_start < local_start {
        partition.log_start = log_start;
        partition.epochs = epochs;
    }
    partition.suspect = Some(local_start);
    partition.changed = true;
}
