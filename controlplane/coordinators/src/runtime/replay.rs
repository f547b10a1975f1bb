//! Loads a slice of the log into a state machine, in short steps.

use super::budget::EventBudget;
use super::state_machine::{RecordPosition, StateMachine};
use crate::messages::LogSlice;
use crate::transaction_terms::ProducerIdentity;
use base::Offset;
use base::limits::INFLATE_BYTES_MAX;
use batch::{BatchHeader, BatchView, Batches, ControlKind, InflateLimits, Records, Walk, walk_records};
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::task::Poll;

/// A load must not refuse a batch that its partition has accepted.
const INFLATE_LIMITS: InflateLimits = InflateLimits { batch_bytes_max: INFLATE_BYTES_MAX, record_bytes_max: u32::MAX };

/// So many plain records are sorted at once. That takes about a millisecond.
const PLAIN_RECORDS_MAX: usize = 16 << 10;

/// A slice whose records from `position` on are being applied.
pub(super) struct SliceReplay {
    position: Offset,
    slice: LogSlice,
    /// The bytes of the batches that were looked at.
    scanned: usize,
    plain: PlainRecords,
    /// The records to apply before the next batch is looked at. The oldest one is last.
    sorted: Vec<PlainRecord>,
}

impl SliceReplay {
    pub fn new(position: Offset, slice: LogSlice) -> SliceReplay {
        SliceReplay { position, slice, scanned: 0, plain: PlainRecords::default(), sorted: Vec::new() }
    }

    pub fn position(&self) -> Offset {
        self.position
    }

    pub fn slice(&self) -> &LogSlice {
        &self.slice
    }

    /// Applies records until the budget is spent. An error says what is wrong with the log.
    pub fn poll<M: StateMachine>(&mut self, machine: &mut M, budget: &mut EventBudget) -> Poll<Result<(), String>> {
        while !budget.is_spent() {
            if let Some(PlainRecord { offset, key, value }) = self.sorted.pop() {
                budget.spend_record(value.as_ref().map_or(0, Bytes::len));
                let loaded = machine.load(RecordPosition { offset, transaction: None }, &key, value.as_deref());
                loaded.map_err(|error| format!("the record at {offset}: {error}"))?;
                continue;
            }
            let next = Batches::new(&self.slice.batches[self.scanned..]).next();
            let next = next.transpose().map_err(|error| error.to_string())?;
            let plain = next.as_ref().filter(|view| !view.is_control() && !view.is_transactional());
            let records = plain.filter(|_| !M::NEEDS_EVERY_RECORD).and_then(BatchView::records);
            if self.plain.len() >= PLAIN_RECORDS_MAX || (records.is_none() && self.plain.len() > 0) {
                budget.spend_items(self.plain.len());
                self.sorted = self.plain.take_sorted();
                continue;
            }
            let Some(view) = next else { return Poll::Ready(Ok(())) };
            self.scanned += view.bytes().len();
            budget.spend_items(usize::try_from(view.records_count()).unwrap_or(0));
            match records {
                Some(records) => self.plain.add(&self.slice.batches, self.position, &view.header(), records)?,
                None if view.is_control() => replay_markers(machine, self.position, &view)?,
                None => replay_records(machine, self.position, &view, budget)?,
            }
        }
        Poll::Pending
    }
}

impl fmt::Debug for SliceReplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offsets {} to {}", self.position, self.slice.next)
    }
}

struct PlainRecord {
    offset: Offset,
    key: Bytes,
    value: Option<Bytes>,
}

/// The records of consecutive batches that are neither compressed nor transactional. The active segment is never
/// cleaned, so most of its records are replaced by later ones. They are dropped here, before the state machine spends
/// time on them (controlplane/README.md rule 18).
#[derive(Default)]
struct PlainRecords {
    /// The offset and the value of the newest record of each key.
    newest: HashMap<Bytes, (Offset, Bytes)>,
    /// Tombstones are not dropped here. One may also delete what an open transaction has written, which a later plain
    /// record does not replace.
    tombstones: Vec<PlainRecord>,
}

impl PlainRecords {
    fn len(&self) -> usize {
        self.newest.len() + self.tombstones.len()
    }

    /// The records are a part of `slice`.
    fn add(
        &mut self,
        slice: &Bytes,
        position: Offset,
        header: &BatchHeader,
        records: Records<'_>,
    ) -> Result<(), String> {
        for record in records {
            let record = record.map_err(|error| format!("the batch at {}: {error}", header.base_offset))?;
            let offset = header.offset_at(record.offset_delta);
            let Some(key) = record.key.filter(|_| offset >= position) else { continue };
            match (record.value, self.newest.get_mut(key)) {
                (Some(value), Some(newest)) => *newest = (offset, slice.slice_ref(value)),
                (Some(value), None) => drop(self.newest.insert(slice.slice_ref(key), (offset, slice.slice_ref(value)))),
                (None, _) => self.tombstones.push(PlainRecord { offset, key: slice.slice_ref(key), value: None }),
            }
        }
        Ok(())
    }

    /// The newest record comes first.
    fn take_sorted(&mut self) -> Vec<PlainRecord> {
        let PlainRecords { newest, tombstones: mut records } = std::mem::take(self);
        records.extend(newest.into_iter().map(|(key, (offset, value))| PlainRecord {
            offset,
            key,
            value: Some(value),
        }));
        records.sort_unstable_by_key(|record| Reverse(record.offset));
        records
    }
}

fn replay_markers<M: StateMachine>(machine: &mut M, position: Offset, view: &BatchView<'_>) -> Result<(), String> {
    for record in batch::control::control_records(view).map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        let committed = record.kind == ControlKind::Commit;
        if record.offset >= position && (committed || record.kind == ControlKind::Abort) {
            machine.load_marker(view.producer_id(), committed);
        }
    }
    Ok(())
}

fn replay_records<M: StateMachine>(
    machine: &mut M,
    position: Offset,
    view: &BatchView<'_>,
    budget: &mut EventBudget,
) -> Result<(), String> {
    let header = view.header();
    let transaction =
        view.is_transactional().then_some(ProducerIdentity { id: header.producer_id, epoch: header.producer_epoch });
    let mut failure = None;
    let walked = walk_records(view, INFLATE_LIMITS, |_, record| {
        let offset = header.offset_at(record.offset_delta);
        let Some(key) = record.key.filter(|_| offset >= position) else { return Walk::Continue };
        budget.spend_record(record.value.map_or(0, <[u8]>::len));
        match machine.load(RecordPosition { offset, transaction }, key, record.value) {
            Ok(()) => Walk::Continue,
            Err(error) => {
                failure = Some(format!("the record at {offset}: {error}"));
                Walk::Stop
            }
        }
    });
    if let Some(failure) = failure {
        return Err(failure);
    }
    walked.map_err(|error| format!("the batch at {}: {error}", view.base_offset()))
}
