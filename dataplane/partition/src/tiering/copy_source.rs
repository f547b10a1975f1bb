//! Gives the tier process the segments that it copies. The store reads them in the background, and its buffers go to the
//! socket as they are. Nothing is held between two requests.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::remote::calls::LocalRequestId;
use crate::tiering::snapshot::to_snapshot;
use base::IdMap;
use nvme_log::{AbortedRange, LogSlot, ReadError, ReadTicket, SegmentAnswer, SegmentRequest, Store};
use tier_link::frame::PAYLOAD_BYTES_MAX;
use tier_link::{CopySource, IndexedAbort, LocalAnswer, LocalError, LocalRequest, PAGE_ITEMS_MAX, ProducersPage};

#[derive(Default)]
pub(crate) struct CopyReads {
    reading: IdMap<ReadTicket, (LocalRequestId, CopySource)>,
}

impl CopyReads {
    pub(crate) fn on_request(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        id: LocalRequestId,
        source: CopySource,
        request: LocalRequest,
    ) {
        let mut answer = |result| context.effects.tier.answer(id, result, Vec::new());
        let log = match log_to_copy(context.store, table, source) {
            Ok(log) => log,
            Err(error) => return answer(Err(error)),
        };
        let request = match request {
            LocalRequest::Probe => return answer(Ok(LocalAnswer::Present)),
            LocalRequest::Bytes { length, .. } if length as usize > PAYLOAD_BYTES_MAX => {
                return answer(Err(LocalError::Gone));
            }
            LocalRequest::Bytes { position, length } => {
                SegmentRequest::Bytes { position: position.into(), length: length as usize }
            }
            LocalRequest::Producers { from } => SegmentRequest::Producers { from, count_max: PAGE_ITEMS_MAX },
            LocalRequest::Aborted { from } => SegmentRequest::Aborted { from, count_max: PAGE_ITEMS_MAX },
        };
        self.reading.insert(context.store.read_segment(log, source.base..source.end, request), (id, source));
    }

    pub(crate) fn on_read(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        ticket: ReadTicket,
        result: Result<SegmentAnswer, ReadError>,
    ) {
        let Some((id, source)) = self.reading.remove(&ticket) else { return };
        let mut payload = Vec::new();
        // A replica that has ceased to lead during the read may have other records at these offsets now.
        let answer = log_to_copy(context.store, table, source).and_then(|_| match result {
            Ok(SegmentAnswer::Bytes(pieces)) => {
                payload = pieces;
                Ok(LocalAnswer::Bytes)
            }
            Ok(SegmentAnswer::Producers { states, next }) => {
                Ok(LocalAnswer::Producers(ProducersPage { producers: states.iter().map(to_snapshot).collect(), next }))
            }
            Ok(SegmentAnswer::Aborted { ranges, next }) => {
                Ok(LocalAnswer::Aborted { transactions: ranges.into_iter().map(aborted_transaction).collect(), next })
            }
            Err(ReadError::Gone) => Err(LocalError::Gone),
            Err(_) => Err(LocalError::Storage),
        });
        context.effects.tier.answer(id, answer, payload);
    }
}

fn log_to_copy(store: &Store, table: &PartitionTable, source: CopySource) -> Result<LogSlot, LocalError> {
    let (_, replica) = table.leader(source.partition, Some(source.leader_epoch)).map_err(|_| LocalError::NotLeader)?;
    let may_be_copied = replica.config().is_tiered()
        && source.end <= replica.last_stable_offset(store)
        && store.partition(replica.log()).rolled_segment(source.base..source.end).is_some();
    if may_be_copied { Ok(replica.log()) } else { Err(LocalError::Gone) }
}

fn aborted_transaction(AbortedRange { producer, first, last, last_stable }: AbortedRange) -> IndexedAbort {
    IndexedAbort { producer, first, marker: last, last_stable }
}
