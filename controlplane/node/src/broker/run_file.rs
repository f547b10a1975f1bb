//! The content of the file `dataplane-run`, and its writes that have not ended.

use crate::broker::run_record::RunRecord;
use bytes::Bytes;

#[derive(Debug)]
pub(super) struct RunFile {
    /// It includes the writes that have not ended.
    record: Option<RunRecord>,
    open_writes: usize,
    /// This control plane has not chosen a registration yet.
    is_inherited: bool,
}

impl RunFile {
    pub fn new(record: Option<RunRecord>) -> RunFile {
        RunFile { record, open_writes: 0, is_inherited: true }
    }

    pub fn record(&self) -> Option<&RunRecord> {
        self.record.as_ref()
    }

    /// The record, if an earlier control plane has chosen it.
    pub fn inherited_record(&self) -> Option<&RunRecord> {
        self.record().filter(|_| self.is_inherited)
    }

    /// Returns the content that the caller has to write, if it is new.
    pub fn replace(&mut self, record: RunRecord) -> Option<Bytes> {
        self.is_inherited = false;
        self.write(record)
    }

    fn write(&mut self, record: RunRecord) -> Option<Bytes> {
        if self.record.as_ref() == Some(&record) {
            return None;
        }
        self.open_writes += 1;
        Some(self.record.insert(record).encode())
    }

    /// As `replace`, for a file that exists.
    pub fn amend(&mut self, change: impl FnOnce(&mut RunRecord)) -> Option<Bytes> {
        let mut record = self.record.clone()?;
        change(&mut record);
        self.write(record)
    }

    pub fn on_stored(&mut self) {
        debug_assert!(self.open_writes > 0, "each write ends once");
        self.open_writes = self.open_writes.saturating_sub(1);
    }

    pub fn is_durable(&self) -> bool {
        self.open_writes == 0
    }
}
