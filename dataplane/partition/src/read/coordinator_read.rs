//! Reads by the coordinators of this node's control plane, which load their state from the partitions that they own.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::whole_batches;
use crate::refusals::of_read;
use crate::replica::Replica;
use arena::{BufferRef, Parcel};
use base::Offset;
use handoff::{FetchError, InternalRead, InternalReadError, InternalSlice, Outcome};
use mistakes::Mistake;
use nvme_log::{Located, ReadError, Store};

/// Returns true when the read is done, and answers it then.
pub(crate) fn advance_coordinator_read(
    context: &mut Context<'_>,
    table: &PartitionTable,
    command: &InternalRead,
    read: &mut LogRead,
) -> bool {
    let Some(result) = read_slice(context, table, command, read).transpose() else { return false };
    context.effects.answer_coordinator(Outcome::InternalRead { id: command.id, result });
    true
}

fn read_slice(
    context: &mut Context<'_>,
    table: &PartitionTable,
    command: &InternalRead,
    read: &mut LogRead,
) -> Progress<InternalSlice, InternalReadError> {
    let leader = table.leader(command.partition, Some(command.expected_epoch));
    let (_, replica) = leader.map_err(|error| InternalReadError::Failed(FetchError::Partition(error)))?;
    let log_start = context.store.partition(replica.log()).log_start();
    let (log, offset, high_watermark) = (replica.log(), command.offset, replica.high_watermark());
    loop {
        if read.is_to_locate() {
            let bytes_max = command.bytes_max as usize;
            match context.store.locate(context.now, log, offset, high_watermark, bytes_max) {
                Located::OutOfRange => return Err(InternalReadError::OutOfRange { log_start }),
                Located::Nothing => read.read_parts(context, Vec::new()),
                Located::NeedsRead(plan) => read.read_index(context, plan),
                Located::Found(parts, ..) => read.read_batches(context, parts),
            }
        }
        let Some((bytes, failure)) = read.take() else { return Ok(None) };
        match failure {
            Some(ReadError::Gone) => {}
            Some(error) => return Err(InternalReadError::Failed(of_read(error))),
            None => {
                // Compaction may have left no batch between the offset and the high watermark.
                let without_batch = if bytes.is_empty() { high_watermark.max(offset) } else { offset };
                let (length, next) = whole_batches(&bytes).unwrap_or((0, without_batch));
                let pieces = first_bytes(bytes, length);
                let high_watermark = needed_high_watermark(context.store, replica);
                return Ok(Some(InternalSlice { pieces, high_watermark, log_start, next }));
            }
        }
    }
}

/// Where loading ends. Records above the high watermark may have been acknowledged by the previous leader, and this
/// leader will commit them in any case. So a coordinator must not serve before it has read them.
fn needed_high_watermark(store: &Store, replica: &Replica) -> Offset {
    let (leadership, end) = (replica.leadership(), store.partition(replica.log()).end());
    let lags = leadership.is_watermark_uncertain() || leadership.has_followers() && end > replica.high_watermark();
    if !lags || Mistake::CoordinatorLoadsToStaleWatermark.is_made() {
        return replica.high_watermark();
    }
    tracing::debug!(partition = %replica.id(), until = end.0, "a coordinator waits for the high watermark");
    end
}

/// The first `left` bytes of the pieces.
fn first_bytes(pieces: Vec<BufferRef>, mut left: usize) -> Vec<Parcel> {
    let mut first = Vec::with_capacity(pieces.len());
    for piece in pieces {
        let length = piece.len().min(left);
        left -= length;
        if length > 0 {
            first.push(piece.slice(0..length).into_parcel());
        }
    }
    first
}
