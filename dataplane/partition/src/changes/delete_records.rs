//! DeleteRecords: moves the start of logs, at most up to their high watermarks. An entry is answered when the new start
//! is durable, and all unfenced followers have reported it.

use crate::changes::retries::Retry;
use crate::effects::{Context, Effects, Timer};
use crate::partition_table::{Partition, PartitionTable, WaitingDeletion};
use crate::replica::peers::Peers;
use crate::tokens::RequestToken;
use base::{Offset, PartitionId, Slots, TimerToken};
use handoff::{
    DeleteRecords, DeleteRecordsEntry, DeleteRecordsError, EntryIndex, Outcome, PartitionError, PendingRequestId,
};
use nvme_log::{ChangeError, Store};

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    requests: Slots<DeleteRequest>,
}

#[derive(Debug)]
struct DeleteRequest {
    request_id: PendingRequestId,
    answers: Vec<(EntryIndex, Result<Offset, DeleteRecordsError>)>,
    /// Entries without an answer.
    unanswered: usize,
    /// Entries whose log start has to be moved. The store may have no room for them yet.
    to_delete: Vec<DeleteRecordsEntry>,
    partitions: Vec<PartitionId>,
    /// `None` after the deadline.
    deadline: Option<TimerToken>,
}

impl Deletions {
    /// Requests without an answer.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn on_delete_records(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        command: DeleteRecords,
    ) {
        let DeleteRecords { request_id, deadline, entries } = command;
        if entries.is_empty() {
            let outcome = Outcome::RecordsDeleted { request_id, entries: Vec::new() };
            return context.effects.answer(request_id.core, outcome);
        }
        let (answers, unanswered) = (Vec::with_capacity(entries.len()), entries.len());
        let partitions = entries.iter().map(|entry| entry.partition).collect();
        let request = DeleteRequest { request_id, answers, unanswered, to_delete: entries, partitions, deadline: None };
        let token = self.requests.insert(request);
        self.delete(context, table, token);
        if let Some(request) = self.requests.get_mut(token) {
            request.deadline = Some(context.effects.set_timer(deadline, Timer::DeleteRecordsDeadline(token)));
        }
    }

    /// Moves the log starts that a request asks for, as far as the store has room. For the others, this has to be
    /// called again when the store has room.
    pub(crate) fn delete(&mut self, context: &mut Context<'_>, table: &mut PartitionTable, token: RequestToken) {
        let Some(request) = self.requests.get_mut(token) else { return };
        for entry in std::mem::take(&mut request.to_delete) {
            match move_log_start(context.store, table, token, &entry) {
                Ok(true) => {}
                Ok(false) => {
                    let Some(request) = self.requests.get_mut(token) else { return };
                    if request.to_delete.is_empty() {
                        context.effects.retries.push(Retry::DeleteRecords(token));
                    }
                    request.to_delete.push(entry);
                }
                Err(error) => self.answer_entry(context.effects, token, entry.index, Err(error)),
            }
        }
    }

    /// The time that the request gives replicas is over. Entries that the store refused get an error, and so do those that
    /// wait for followers. The time of this node's device does not count: Kafka answers without writing the log start.
    pub(crate) fn on_deadline(
        &mut self,
        effects: &mut Effects,
        table: &mut PartitionTable,
        peers: &Peers,
        token: RequestToken,
    ) {
        let Some(request) = self.requests.get_mut(token) else { return };
        request.deadline = None;
        let partitions = std::mem::take(&mut request.partitions);
        for entry in std::mem::take(&mut request.to_delete) {
            self.answer_entry(effects, token, entry.index, Err(DeleteRecordsError::TimedOut));
        }
        for id in partitions {
            if let Some((_, partition)) = table.find_mut(id) {
                self.answer_due(effects, partition, peers);
            }
        }
    }

    /// The log starts at `log_start` now, and that is durable.
    pub(crate) fn on_log_start_moved(
        &mut self,
        effects: &mut Effects,
        partition: &mut Partition,
        peers: &Peers,
        log_start: Offset,
    ) {
        for waiting in partition.deletions.iter_mut().filter(|waiting| waiting.log_start <= log_start) {
            waiting.log_start = log_start;
            waiting.is_durable = true;
        }
        self.answer_due(effects, partition, peers);
    }

    /// Answers the durable entries that the followers have reached, or whose time is over.
    pub(crate) fn answer_due(&mut self, effects: &mut Effects, partition: &mut Partition, peers: &Peers) {
        let followers = partition.replica.leadership().followers();
        partition.deletions.retain(|waiting| {
            let own = waiting.log_start;
            let low_watermark = followers.map_or(Some(own), |followers| followers.smallest_start(own, peers));
            let reached = low_watermark.filter(|start| *start >= waiting.wanted);
            let is_late = self.requests.get(waiting.request).is_none_or(|request| request.deadline.is_none());
            let is_due = waiting.is_durable && (reached.is_some() || is_late);
            if is_due {
                self.answer_entry(effects, waiting.request, waiting.index, reached.ok_or(DeleteRecordsError::TimedOut));
            }
            !is_due
        });
    }

    /// Answers all entries that wait for a partition with an error.
    pub(crate) fn refuse_waiting(&mut self, effects: &mut Effects, partition: &mut Partition, error: PartitionError) {
        for waiting in std::mem::take(&mut partition.deletions) {
            self.answer_entry(effects, waiting.request, waiting.index, Err(DeleteRecordsError::Partition(error)));
        }
    }

    /// Notes the answer of one entry. With the last one, the request is answered.
    fn answer_entry(
        &mut self,
        effects: &mut Effects,
        token: RequestToken,
        index: EntryIndex,
        result: Result<Offset, DeleteRecordsError>,
    ) {
        let Some(request) = self.requests.get_mut(token) else { return };
        request.answers.push((index, result));
        request.unanswered -= 1;
        if request.unanswered == 0
            && let Some(DeleteRequest { request_id, answers, deadline, .. }) = self.requests.remove(token)
        {
            effects.cancel_timer(deadline);
            effects.answer(request_id.core, Outcome::RecordsDeleted { request_id, entries: answers });
        }
    }
}

/// Moves the start of one log. Returns false if the store has no room for the change.
fn move_log_start(
    store: &mut Store,
    table: &mut PartitionTable,
    request: RequestToken,
    entry: &DeleteRecordsEntry,
) -> Result<bool, DeleteRecordsError> {
    let (token, replica) = table.leader(entry.partition, None).map_err(DeleteRecordsError::Partition)?;
    if !replica.config().deletes_records() {
        return Err(DeleteRecordsError::PolicyViolation);
    }
    let to = entry.before.unwrap_or(replica.high_watermark());
    if to < Offset::ZERO || to > replica.high_watermark() {
        return Err(DeleteRecordsError::OutOfRange);
    }
    let log = replica.log();
    // The log may start behind `to` already. The store tells when that start is durable.
    let log_start = to.max(store.partition(log).log_start());
    match store.set_log_start(log, to) {
        Ok(()) => {
            let partition = table.get_mut(token).expect("it was just found");
            partition.deletions.push(WaitingDeletion {
                log_start,
                wanted: to,
                is_durable: false,
                request,
                index: entry.index,
            });
            Ok(true)
        }
        Err(ChangeError::Pressure) => Ok(false),
        Err(ChangeError::OutOfRange) => Err(DeleteRecordsError::OutOfRange),
        Err(ChangeError::Stopped | ChangeError::Full) => Err(DeleteRecordsError::Partition(PartitionError::Storage)),
        Err(ChangeError::Unknown | ChangeError::Exists | ChangeError::StaleEpoch) => {
            Err(DeleteRecordsError::Partition(PartitionError::Unknown))
        }
    }
}
