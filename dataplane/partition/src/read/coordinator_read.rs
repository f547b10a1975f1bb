//! Reads by the coordinators of this node's control plane, which load their state from the partitions that they own.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::whole_batches;
use crate::refusals::of_read;
use crate::remote::calls::CallLimit;
use crate::remote::records::{RemoteRead, RemoteStep, RemoteWanted, is_remote};
use crate::replica::Replica;
use arena::{BufferRef, Parcel};
use base::Offset;
use handoff::{FetchError, InternalRead, InternalReadError, InternalSlice, Outcome};
use mistakes::Mistake;
use nvme_log::{Located, ReadError, Store};
use std::time::Duration;

/// Only dead letters need remote records. A share partition waits 10 s for them.
const REMOTE_TIME_MAX: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct CoordinatorRead {
    command: InternalRead,
    remote: Option<Box<RemoteRead>>,
}

impl From<InternalRead> for CoordinatorRead {
    fn from(command: InternalRead) -> CoordinatorRead {
        CoordinatorRead { command, remote: None }
    }
}

impl CoordinatorRead {
    /// Returns true when the read is done, and answers it then.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, table: &PartitionTable, read: &mut LogRead) -> bool {
        let Some(result) = self.read_slice(context, table, read).transpose() else { return false };
        context.effects.answer_coordinator(Outcome::InternalRead { id: self.command.id, result });
        true
    }

    fn read_slice(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Progress<InternalSlice, InternalReadError> {
        let leader = table.leader(self.command.partition, Some(self.command.expected_epoch));
        let (_, replica) = leader.map_err(|error| InternalReadError::Failed(FetchError::Partition(error)))?;
        let log_start = context.store.partition(replica.log()).log_start();
        let (bytes, is_postponed) = match self.read_bytes(context, table, replica, read) {
            Ok(None) => return Ok(None),
            Ok(Some(bytes)) => (bytes, false),
            // The records are not damaged, so the reader gets an empty slice and asks again.
            Err(FetchError::RemoteTimedOut) => (Vec::new(), true),
            Err(FetchError::OutOfRange) => return Err(InternalReadError::OutOfRange { log_start }),
            Err(error) => return Err(InternalReadError::Failed(error)),
        };
        let offset = self.command.offset;
        // Compaction may have left no batch between the offset and the high watermark.
        let is_gap = bytes.is_empty() && !is_postponed;
        let without_batch = if is_gap { replica.high_watermark().max(offset) } else { offset };
        let (length, next) = whole_batches(&bytes).unwrap_or((0, without_batch));
        let pieces = first_bytes(bytes, length);
        let high_watermark = needed_high_watermark(context.store, replica);
        Ok(Some(InternalSlice { pieces, high_watermark, log_start, next }))
    }

    fn read_bytes(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        replica: &Replica,
        read: &mut LogRead,
    ) -> Progress<Vec<BufferRef>> {
        if let Some(remote) = &mut self.remote {
            self.command.offset = match remote.advance(context, table, read) {
                RemoteStep::Waiting => return Ok(None),
                RemoteStep::Found(batches) => return Ok(Some(batches.ready)),
                RemoteStep::Restart(from) => from,
                RemoteStep::Failed(error) => return Err(error),
                RemoteStep::Postponed(_) => return Err(FetchError::RemoteTimedOut),
            };
            self.remote = None;
        }
        loop {
            if read.is_to_locate() {
                self.locate(context, replica, read)?;
            }
            match read.take() {
                None => return Ok(None),
                Some((bytes, None)) => return Ok(Some(bytes)),
                Some((_, Some(ReadError::Gone))) => {}
                Some((_, Some(error))) => return Err(of_read(error)),
            }
        }
    }

    fn locate(&mut self, context: &mut Context<'_>, replica: &Replica, read: &mut LogRead) -> Result<(), FetchError> {
        let InternalRead { offset, bytes_max, .. } = self.command;
        if is_remote(context.store, replica.log(), offset) {
            let wanted = RemoteWanted {
                offsets: offset..replica.high_watermark(),
                bytes_max,
                at_least_one: true,
                ready_max: u32::MAX,
                lists_aborted: false,
                limit: CallLimit::with_retries(context.now.monotonic + REMOTE_TIME_MAX),
            };
            self.remote = Some(RemoteRead::begin(context, replica, read, wanted));
            return Ok(());
        }
        match context.store.locate(context.now, replica.log(), offset, replica.high_watermark(), bytes_max as usize) {
            Located::OutOfRange => return Err(FetchError::OutOfRange),
            Located::Nothing => read.read_parts(context, Vec::new()),
            Located::NeedsRead(plan) => read.read_index(context, plan),
            Located::Found(parts, ..) => read.read_batches(context, parts),
        }
        Ok(())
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
