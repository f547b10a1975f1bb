//! What the life cycle notes in the run file, beside the choice of a registration. A method that returns bytes returns
//! the new content of the file. Call `on_run_stored` when that is durable.

use super::{BrokerContext, LifeCycle, State};
use crate::broker::older_copies::older_drives;
use crate::broker::run_record::{RecordedDrive, RunRecord};
use base::{Offset, Uuid};
use bytes::Bytes;
use link::{DataplaneHello, Drive};

impl LifeCycle {
    /// For a start. The content must be durable before the log grows.
    pub fn record_load(&mut self, log_end: Offset) -> Option<Bytes> {
        let unserved = self.unserved;
        self.amend_and_wait(|record| {
            record.unserved = unserved;
            record.lineage.iter_mut().for_each(|lineage| lineage.on_load(log_end.0));
        })
    }

    /// A first start lasts until `end_first_start_if`, also across restarts.
    pub fn is_first_start(&self) -> bool {
        self.run_file.record().is_none_or(|record| record.is_first_start)
    }

    /// For the moment when the metadata keeps each replica without a log from leading. The broker goes on placing when
    /// the content is durable.
    pub fn end_first_start_if(&mut self, has_placed_all: impl FnOnce() -> bool) -> Option<Bytes> {
        let is_due = self.state == State::Placing && self.is_first_start() && has_placed_all();
        self.registration.as_mut().filter(|_| is_due)?.is_first_start = false;
        let chosen = self.registration.clone()?;
        self.amend_and_wait(|record| *record = chosen)
    }

    /// The data plane has made all records durable.
    pub fn record_flush(&mut self) -> Option<Bytes> {
        (self.state == State::Serving).then(|| self.run_file.amend(|record| record.is_unflushed = false))?
    }

    /// The drive has a new durable epoch.
    pub fn record_drive(&mut self, drive: Option<&Drive>) -> Option<Bytes> {
        let Drive { id, epoch, identity, .. } = drive?;
        self.run_file.amend(|record| _ = record.drives.insert(*id, RecordedDrive::new(*epoch, identity)))
    }

    /// The ids of the drives that are older copies. Empty until a registration is chosen.
    pub fn older_drives(&self, hello: &DataplaneHello) -> Vec<Uuid> {
        self.registration.iter().flat_map(|chosen| older_drives(chosen, hello)).map(|drive| drive.id).collect()
    }

    pub fn on_run_stored(&mut self) {
        self.run_file.on_stored();
        if self.is_leaving {
            self.heartbeats.hasten();
        }
        if self.state == State::StoringRun && self.run_file.is_durable() {
            self.state = if self.registration.is_some() { State::RunStored } else { State::New };
        }
    }

    /// A node that has always been alone has no replica to prefer to an older copy.
    pub(super) fn has_drive_epochs(&self, context: &BrokerContext<'_>) -> bool {
        context.has_other_nodes || self.run_file.record().is_some_and(|record| !record.drives.is_empty())
    }

    /// A copy of the file from before the stop lacks this note, though the controller knows of the stop.
    pub(super) fn record_stop(&mut self, context: &BrokerContext<'_>) -> Option<Bytes> {
        (self.is_leaving && self.has_drive_epochs(context))
            .then(|| self.run_file.amend(|record| record.is_stopping = true))?
    }

    /// The broker takes no further step before the content is durable.
    pub(super) fn amend_and_wait(&mut self, change: impl FnOnce(&mut RunRecord)) -> Option<Bytes> {
        self.run_file.amend(change).inspect(|_| self.state = State::StoringRun)
    }
}
