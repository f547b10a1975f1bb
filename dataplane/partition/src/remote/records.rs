//! One read of remote records by offset, for a fetch, a share group or a coordinator. The tier process finds the
//! batches. The local log adds the aborted transactions that have ended after the local start.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::read::log_read::LogRead;
use crate::read::pieces::total;
use crate::refusals::{of_call, of_read};
use crate::remote::calls::{CallError, CallLimit, Reply, TierRequest};
use crate::remote::read_ahead::{PIECE_BYTES, RemoteRange};
use crate::replica::Replica;
use arena::BufferRef;
use base::{LeaderEpoch, Offset, PartitionId};
use handoff::{FetchError, PartitionError};
use nvme_log::{AbortedRange, LogSlot, Store};
use std::ops::Range;
use tier_link::{EpochOffset, IndexedAbort, Lineage, RecordsRequest, RemoteAnswer, RemoteRecords, RemoteRequest};

/// Whether only the object store has this offset of the log.
#[inline]
pub(crate) fn is_remote(store: &Store, log: LogSlot, offset: Offset) -> bool {
    let log = store.partition(log);
    offset < log.local_start() && offset >= log.log_start()
}

/// The remote offsets of a log from `from` on.
pub(crate) fn lineage_from(store: &Store, log: LogSlot, from: Offset) -> Lineage {
    let log = store.partition(log);
    let starts = log.epochs().starts();
    let first = starts.partition_point(|start| start.offset <= from).saturating_sub(1);
    let end = log.local_start();
    let epochs = starts.range(first..).take_while(|start| start.offset < end);
    Lineage {
        from,
        end,
        epochs: epochs.map(|start| EpochOffset { epoch: start.epoch, offset: start.offset }).collect(),
    }
}

#[derive(Clone, Debug)]
pub(crate) struct RemoteWanted {
    /// From the first wanted record to the end of what the reader may see.
    pub offsets: Range<Offset>,
    pub bytes_max: u32,
    /// The first batch may exceed `bytes_max`.
    pub at_least_one: bool,
    /// So many of the first bytes are read into memory.
    pub ready_max: u32,
    pub lists_aborted: bool,
    pub limit: CallLimit,
}

/// Whole batches of one remote segment. There are none if the first one does not fit or is not visible.
#[derive(Debug)]
pub(crate) struct RemoteBatches {
    pub range: RemoteRange,
    pub first_batch: u32,
    /// The first bytes of `range`.
    pub ready: Vec<BufferRef>,
    pub aborted: Vec<AbortedRange>,
}

pub(crate) enum RemoteStep {
    Waiting,
    Found(RemoteBatches),
    /// The reader has to begin again at this offset, which may be local.
    Restart(Offset),
    Failed(FetchError),
    /// A later try may succeed.
    Postponed(CallError),
}

#[derive(Debug)]
pub(crate) struct RemoteRead {
    partition: PartitionId,
    epoch: LeaderEpoch,
    wanted: RemoteWanted,
    /// The local start that the tier process was told.
    local_start: Offset,
    found: Option<RemoteBatches>,
    /// The offsets of `found` for which the local log has yet to list its aborted transactions.
    unlisted: Range<Offset>,
}

impl RemoteRead {
    pub(crate) fn begin(
        context: &mut Context<'_>,
        replica: &Replica,
        read: &mut LogRead,
        wanted: RemoteWanted,
    ) -> Box<RemoteRead> {
        debug_assert!(is_remote(context.store, replica.log(), wanted.offsets.start));
        let lineage = lineage_from(context.store, replica.log(), wanted.offsets.start);
        let local_start = lineage.end;
        let request = RemoteRequest::Records(RecordsRequest {
            lineage,
            visible_end: wanted.offsets.end,
            bytes_max: wanted.bytes_max,
            at_least_one: wanted.at_least_one,
            ready_max: wanted.ready_max.min(PIECE_BYTES),
            lists_aborted: wanted.lists_aborted,
        });
        let partition = replica.id();
        read.ask_tier(context, TierRequest { partition, request, limit: wanted.limit });
        let epoch = replica.leadership().epoch();
        Box::new(RemoteRead {
            partition,
            epoch,
            wanted,
            local_start,
            found: None,
            unlisted: Offset::ZERO..Offset::ZERO,
        })
    }

    /// Every step but `Waiting` ends the read.
    pub(crate) fn advance(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> RemoteStep {
        let reply = read.take_tier_reply();
        if !read.is_to_locate() {
            // The read still waits, or the device has failed to read a page of aborted transactions.
            let failure = read.take().and_then(|(_, failure)| failure);
            return failure.map_or(RemoteStep::Waiting, |error| RemoteStep::Failed(of_read(error)));
        }
        // The reader has checked the role, which lasts as long as the epoch.
        let is_unchanged = |replica: &&Replica| replica.leadership().epoch() == self.epoch && !replica.has_failed();
        let Some(replica) = table.replica(self.partition).filter(is_unchanged) else {
            return RemoteStep::Failed(FetchError::Partition(PartitionError::NotLeader));
        };
        match reply.map_or(Ok(()), |reply| self.take_reply(reply)) {
            Err(error) if error.is_transient() => return RemoteStep::Postponed(error),
            Err(error) => return RemoteStep::Failed(of_call(error)),
            Ok(()) => {}
        }
        if let Some(step) = self.list_local_aborts(context, replica.log(), read) {
            return step;
        }
        if let Some(piece) = self.next_piece() {
            read.ask_tier(context, piece.request(self.wanted.limit));
            return RemoteStep::Waiting;
        }
        // Without batches, a gap reaches up to the local start.
        self.found.take().map_or(RemoteStep::Restart(self.local_start), RemoteStep::Found)
    }

    fn take_reply(&mut self, reply: Reply) -> Result<(), CallError> {
        if let (Some(piece), Some(found)) = (self.next_piece(), &mut self.found) {
            found.ready.push(piece.bytes_of(reply)?);
            return Ok(());
        }
        match reply? {
            (RemoteAnswer::Gap, _) => Ok(()),
            (RemoteAnswer::Records(records), payload) => self.take_records(records, payload),
            _ => Err(CallError::MALFORMED),
        }
    }

    fn take_records(&mut self, records: RemoteRecords, payload: BufferRef) -> Result<(), CallError> {
        let RemoteRecords { segment, position, length, first_batch, next, aborted, may_end_locally } = records;
        let has_first_batch = length == 0 || (1..=length).contains(&first_batch);
        if !has_first_batch || payload.len() > length as usize || position.checked_add(length).is_none() {
            return Err(CallError::MALFORMED);
        }
        if self.wanted.lists_aborted && may_end_locally && length > 0 {
            self.unlisted = self.wanted.offsets.start..next;
        }
        let range_of = |IndexedAbort { producer, first, marker, last_stable }| AbortedRange {
            producer,
            first,
            last: marker,
            last_stable,
        };
        self.found = Some(RemoteBatches {
            range: RemoteRange { partition: self.partition, segment, position, length },
            first_batch,
            ready: if payload.is_empty() { Vec::new() } else { vec![payload] },
            aborted: aborted.into_iter().map(range_of).collect(),
        });
        Ok(())
    }

    /// Returns none when the list is complete.
    fn list_local_aborts(&mut self, context: &mut Context<'_>, log: LogSlot, read: &mut LogRead) -> Option<RemoteStep> {
        let found = self.found.as_mut()?;
        let from = self.wanted.offsets.start;
        while !self.unlisted.is_empty() {
            // Neither side lists the markers between the old local start and the new one.
            if context.store.partition(log).local_start() != self.local_start {
                return Some(RemoteStep::Restart(from));
            }
            let known = match context.store.aborted_known_until(log, self.unlisted.clone()) {
                Ok(until) => self.unlisted.start..until,
                Err(plan) => {
                    if let Err(error) = read.count_locate() {
                        return Some(RemoteStep::Failed(FetchError::Partition(error)));
                    }
                    read.read_index(context, plan);
                    return Some(RemoteStep::Waiting);
                }
            };
            let is_new = |range: &AbortedRange| range.last >= self.local_start && range.first.max(from) >= known.start;
            found.aborted.extend(context.store.aborted(log, known.clone()).into_iter().filter(is_new));
            self.unlisted.start = known.end;
        }
        None
    }

    /// The next bytes that the reader wants in memory.
    fn next_piece(&self) -> Option<RemoteRange> {
        let found = self.found.as_ref()?;
        let wanted = found.range.first(self.wanted.ready_max);
        let ready = total(&found.ready) as u32;
        (ready < wanted.length).then(|| wanted.after(ready).first(PIECE_BYTES))
    }
}
