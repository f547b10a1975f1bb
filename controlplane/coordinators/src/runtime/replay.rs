//! Loads a slice of the log into a state machine.

use super::state_machine::{RecordPosition, StateMachine};
use crate::messages::LogSlice;
use crate::transaction_terms::ProducerIdentity;
use base::Offset;
use base::limits::INFLATE_BYTES_MAX;
use batch::{BatchHeader, BatchView, Batches, ControlKind, InflateLimits, Records, Walk, walk_records};
use std::collections::HashMap;

/// A load must not refuse a batch that its partition has accepted.
const INFLATE_LIMITS: InflateLimits = InflateLimits { batch_bytes_max: INFLATE_BYTES_MAX, record_bytes_max: u32::MAX };

/// Applies the records of a slice from `position` on. An error says what is wrong with the log.
pub(super) fn replay_slice<M: StateMachine>(machine: &mut M, position: Offset, slice: &LogSlice) -> Result<(), String> {
    let mut plain = PlainRecords::default();
    for view in Batches::new(&slice.batches) {
        let view = view.map_err(|error| error.to_string())?;
        if let Some(records) = view.records().filter(|_| !view.is_control() && !view.is_transactional()) {
            plain.add(position, &view.header(), records)?;
            continue;
        }
        plain.load_into(machine)?;
        if view.is_control() {
            replay_markers(machine, position, &view)?;
        } else {
            replay_records(machine, position, &view)?;
        }
    }
    plain.load_into(machine)
}

/// The records of consecutive batches that are neither compressed nor transactional. The active segment is never
/// cleaned, so most of its records are replaced by later ones. They are dropped here, before the state machine spends
/// time on them (controlplane/README.md rule 18).
#[derive(Default)]
struct PlainRecords<'a> {
    /// The offset and the value of the newest record of each key.
    newest: HashMap<&'a [u8], (Offset, &'a [u8])>,
    /// Tombstones are not dropped here. One may also delete what an open transaction has written, which a later plain
    /// record does not replace.
    tombstones: Vec<(Offset, &'a [u8])>,
}

impl<'a> PlainRecords<'a> {
    fn add(&mut self, position: Offset, header: &BatchHeader, records: Records<'a>) -> Result<(), String> {
        for record in records {
            let record = record.map_err(|error| format!("the batch at {}: {error}", header.base_offset))?;
            let offset = header.offset_at(record.offset_delta);
            match (record.key, record.value) {
                (Some(key), Some(value)) if offset >= position => drop(self.newest.insert(key, (offset, value))),
                (Some(key), None) if offset >= position => self.tombstones.push((offset, key)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Applies the records in the order of the log, and forgets them.
    fn load_into<M: StateMachine>(&mut self, machine: &mut M) -> Result<(), String> {
        let PlainRecords { newest, tombstones } = std::mem::take(self);
        let values = newest.into_iter().map(|(key, (offset, value))| (offset, key, Some(value)));
        let mut records: Vec<_> = values.chain(tombstones.into_iter().map(|(at, key)| (at, key, None))).collect();
        records.sort_unstable();
        records.into_iter().try_for_each(|(offset, key, value)| {
            let loaded = machine.load(RecordPosition { offset, transaction: None }, key, value);
            loaded.map_err(|error| format!("the record at {offset}: {error}"))
        })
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

fn replay_records<M: StateMachine>(machine: &mut M, position: Offset, view: &BatchView<'_>) -> Result<(), String> {
    let header = view.header();
    let transaction =
        view.is_transactional().then_some(ProducerIdentity { id: header.producer_id, epoch: header.producer_epoch });
    let mut failure = None;
    let walked = walk_records(view, INFLATE_LIMITS, |_, record| {
        let offset = header.offset_at(record.offset_delta);
        let Some(key) = record.key.filter(|_| offset >= position) else { return Walk::Continue };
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
