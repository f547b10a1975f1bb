//! After the control plane has connected, every core reports which partitions it stores. A core reports some of them in
//! each turn, and core 0 passes the parts on to the control plane.

use crate::context::CoreContext;
use crate::mesh::message::NodeMessage;
use base::{CoreId, SortedSet, Uuid};
use link::{IMAGE_ITEMS_MAX, ReplicaReport, StoredPartition};
use net::Streams;
use nvme_log::{LogSlot, Store};
use offload::Offload;
use partition::Partitions;

/// The part of a core's report that is still to be sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionReport {
    number: u64,
    /// Where the next part begins. `None` is the first partition.
    from: Option<LogSlot>,
}

impl PartitionReport {
    pub(crate) fn new(number: u64) -> PartitionReport {
        PartitionReport { number, from: None }
    }

    /// The next part of the report, and the rest of it.
    pub(crate) fn next_part(
        self,
        core: CoreId,
        directory: Uuid,
        store: &Store,
        partitions: &Partitions,
    ) -> (NodeMessage, Option<PartitionReport>) {
        let number = self.number;
        let mut slots = store.slots_from(self.from);
        let part = slots.by_ref().take(IMAGE_ITEMS_MAX).map(|(slot, partition)| StoredPartition {
            partition,
            directory,
            is_served: partitions.has_replica(partition),
            created_at: store.partition(slot).created_at(),
            leader_epoch: store.partition(slot).epochs().latest().map(|entry| entry.epoch),
            log_start: store.partition(slot).log_start(),
            end: store.partition(slot).end(),
        });
        let partitions = part.collect();
        let rest = slots.next().map(|(slot, _)| PartitionReport { number, from: Some(slot) });
        (NodeMessage::StoredPartitions { core, number, partitions, last: rest.is_none() }, rest)
    }
}

/// Sends changes of defects and repairs for the control plane whose request had this number.
#[cold]
pub(crate) fn send_replica_reports(
    core: &mut CoreContext<impl Streams, impl Offload>,
    number: u64,
    directory: Uuid,
    reports: &mut Vec<ReplicaReport>,
) {
    for part in std::mem::take(reports).chunks(IMAGE_ITEMS_MAX) {
        core.send_to_node(NodeMessage::ReplicaReports { number, directory, reports: part.to_vec() });
    }
}

/// On core 0: the cores whose reports are not complete.
#[derive(Debug, Default)]
pub(crate) struct PartitionReportCollector {
    missing: SortedSet<CoreId>,
    /// The number of the last request for reports.
    number: u64,
    is_unsent: bool,
}

impl PartitionReportCollector {
    /// Starts to collect reports from all cores. Returns the number that they have to carry.
    pub(crate) fn begin(&mut self, cores: u16) -> u64 {
        self.missing = (0..cores).map(CoreId).collect();
        self.number += 1;
        self.is_unsent = true;
        self.number
    }

    pub(crate) fn is_collecting(&self) -> bool {
        !self.missing.is_empty()
    }

    /// The number of a request that has not gone to the cores yet.
    pub(crate) fn take_unsent(&mut self) -> Option<u64> {
        std::mem::take(&mut self.is_unsent).then_some(self.number)
    }

    /// Whether this is the number of the present control plane's request.
    pub(crate) fn is_current(&self, number: u64) -> bool {
        number == self.number
    }

    pub(crate) fn on_link_down(&mut self) {
        self.missing.clear();
    }

    /// Takes note of a part of a core's report. Returns whether it completes the reports of all cores, and `None` if an
    /// earlier control plane had asked for it.
    pub(crate) fn on_part(&mut self, core: CoreId, number: u64, last: bool) -> Option<bool> {
        if !self.is_current(number) || !self.missing.contains(&core) {
            return None;
        }
        if last {
            self.missing.remove(&core);
        }
        Some(self.missing.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_complete_once_every_core_has_sent_its_last_part() {
        let mut reports = PartitionReportCollector::default();
        let first = reports.begin(2);
        assert_eq!(reports.on_part(CoreId(0), first, false), Some(false));
        let second = reports.begin(2);
        assert_eq!(reports.on_part(CoreId(0), first, true), None, "an earlier control plane asked");
        assert_eq!(reports.on_part(CoreId(0), second, true), Some(false));
        assert_eq!(reports.on_part(CoreId(1), second, false), Some(false));
        assert_eq!(reports.on_part(CoreId(1), second, true), Some(true));
        assert_eq!(reports.on_part(CoreId(1), second, true), None, "its report was complete");
    }
}
