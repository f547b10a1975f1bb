//! The state with which a log continues after records that are only in an object store (dataplane/TIERED.md).

use super::Partition;
use super::epochs::EpochTable;
use super::producer_state::producers::ProducerTable;
use super::state_size::{EPOCH_BYTES, StateSize};
use base::Offset;
use nvme_format::blob::{EpochStart, ProducerState};
use nvme_format::record::Continued;

/// The caller builds it beside the log, over as many turns as it likes. The input comes from an object store, so
/// offsets that do not fit are corrected.
#[derive(Debug)]
pub struct RestartState {
    log_start: Offset,
    at: Offset,
    epochs: EpochTable,
    producers: ProducerTable,
    /// What the epochs and the producers add to a blob.
    blob_bytes: u64,
}

impl RestartState {
    /// The next record of the log gets the offset `at`.
    pub fn new(log_start: Offset, at: Offset, epochs: impl IntoIterator<Item = EpochStart>) -> RestartState {
        let log_start = log_start.min(at);
        let mut table = EpochTable::default();
        for start in epochs.into_iter().filter(|start| start.offset <= at) {
            table.start(start.epoch, start.offset);
        }
        table.delete_before(log_start);
        let blob_bytes = table.starts().len() as u64 * EPOCH_BYTES;
        RestartState { log_start, at, epochs: table, producers: ProducerTable::default(), blob_bytes }
    }

    /// Producers may come in any order. That of their ids is the fastest.
    pub fn add_producer(&mut self, mut state: ProducerState) {
        state.last_offset = state.last_offset.min(Offset(self.at.0.saturating_sub(1)));
        state.transaction = state.transaction.filter(|first| *first < self.at);
        self.producers.insert(state);
        self.blob_bytes += self.producers.pages_mut().take_blob_growth();
    }

    pub(crate) fn from_record(record: &Continued) -> RestartState {
        let mut state = RestartState::new(record.log_start, record.at, record.epochs.iter().copied());
        record.producers.iter().for_each(|producer| state.add_producer(producer.clone()));
        state
    }

    pub(crate) fn at(&self) -> Offset {
        self.at
    }

    /// The most that the state adds to the next checkpoint.
    pub(crate) fn size(&self) -> StateSize {
        StateSize { blob: self.blob_bytes, pages: self.producers.pages().unstored_bytes() }
    }

    /// Returns `None` if the epochs and the producers may have more than `bytes_max` bytes.
    pub(crate) fn to_record(&self, bytes_max: u64) -> Option<Continued> {
        let size = self.size();
        (size.blob + size.pages <= bytes_max).then(|| Continued {
            epochs: self.epochs.starts().iter().copied().collect(),
            producers: self.producers.iter().cloned().collect(),
            ..self.to_bare_record()
        })
    }

    /// The record without epochs and producers. No replay may apply it.
    pub(crate) fn to_bare_record(&self) -> Continued {
        Continued { log_start: self.log_start, at: self.at, epochs: Vec::new(), producers: Vec::new() }
    }

    pub(crate) fn move_into(&mut self, emptied: &mut Partition) {
        assert!(emptied.local_start == self.at && emptied.end == self.at, "the log is empty at {}", self.at);
        emptied.log_start = self.log_start;
        emptied.epochs = std::mem::take(&mut self.epochs);
        emptied.producers = std::mem::take(&mut self.producers);
        emptied.blob_size.add(std::mem::take(&mut self.blob_bytes));
        emptied.check_invariants();
    }
}
