//! Finds the drives that are older copies of those which the broker used last (dataplane/DRIVES.md#older-copies).

use crate::broker::run_record::{RecordedDrive, RunRecord};
use base::{NodeId, SortedMap, Uuid};
use image::{BrokerRegistration, MetadataImage};
use link::{DataplaneHello, Drive, DriveState};
use mistakes::Mistake;

/// What is known of the broker's last run.
#[derive(Clone, Copy)]
pub(crate) struct LastRun<'a> {
    pub registered: Option<&'a BrokerRegistration>,
    pub record: Option<&'a RunRecord>,
}

impl LastRun<'_> {
    /// The drives for the next run file. An older copy stays below its epoch there until it has served.
    pub fn recorded_drives(&self, hello: &DataplaneHello) -> SortedMap<Uuid, RecordedDrive> {
        let has_served = hello.assignments_offset.is_some();
        let record = |drive: &Drive| {
            if drive.state == DriveState::Absent {
                return self.recorded(drive).cloned();
            }
            let epoch = if has_served { drive.epoch } else { self.expected_epoch(drive).max(drive.epoch) };
            (epoch > 0).then(|| RecordedDrive::new(epoch, &drive.identity))
        };
        hello.drives.iter().filter_map(|drive| Some((drive.id, record(drive)?))).collect()
    }

    /// Whether the node has one drive, and that is an older copy. For one of several, `Custody` decides.
    pub fn is_only_drive_older(&self, hello: &DataplaneHello) -> bool {
        matches!(&hello.drives[..], [drive] if is_below(drive, self.expected_epoch(drive)))
    }

    /// Whether the last run has crashed, and a drive is another file or device now. No epoch shows when such a copy was
    /// made, so it may be whole or not.
    pub fn has_copy_of_crashed_run(&self, hello: &DataplaneHello) -> bool {
        let is_copy = |drive: &Drive| self.recorded(drive).is_some_and(|recorded| recorded.is_other_than(drive));
        self.record.is_some_and(|record| !record.is_stopping) && hello.drives.iter().any(is_copy)
    }

    fn recorded(&self, drive: &Drive) -> Option<&RecordedDrive> {
        self.record?.drives.get(&drive.id)
    }

    /// The drive of the last run has at least this epoch. If the run file is as old as the drive, only the controller
    /// knows of the time after both.
    fn expected_epoch(&self, drive: &Drive) -> u64 {
        let recorded = self.recorded(drive).map_or(0, |recorded| recorded.epoch);
        // A recovery of the quorum raises all broker epochs.
        let is_comparable = drive.epoch > 0 && self.record.is_none_or(|record| !record.is_first_start);
        let Some(registered) = self.registered.filter(|it| is_comparable && it.directories.contains(&drive.id)) else {
            return recorded;
        };
        match self.record.filter(|record| record.has_chosen(registered.incarnation)) {
            None => recorded.max(u64::try_from(registered.epoch.0).unwrap_or(0)),
            Some(record) if record.has_missed_stop(registered) => recorded + 1,
            Some(_) => recorded,
        }
    }
}

/// Whether the whole node has crashed, and can leave its partitions to brokers that have stopped cleanly. A rollback in place
/// to a snapshot of the crashed run looks like the crash itself, so those brokers are the safer choice.
///
/// The answer holds for all partitions. So the node has to be the last leader of each, which the controller elects if the
/// others lose their copies. And none may have to wait for a broker that has crashed too, and may never return.
pub(crate) fn may_be_rolled_back(inherited: Option<&RunRecord>, hello: &DataplaneHello, image: &MetadataImage) -> bool {
    if inherited.is_none_or(|last| last.run == hello.run_id || last.is_stopping || last.is_first_start) {
        return false;
    }
    let own = hello.node_id;
    let has_stopped = |node: &NodeId| image.cluster.broker(*node).is_some_and(|it| it.in_controlled_shutdown);
    let mut has_safer_choice = false;
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
    for partition in partitions.filter(|it| it.isr.contains(&own) || it.eligible_leader_replicas.contains(&own)) {
        let is_last_leader =
            *partition.isr == [own] || (partition.isr.is_empty() && *partition.last_known_elr == [own]);
        let others = || partition.eligible_leader_replicas.iter().filter(|node| **node != own);
        let has_stopped_peer = others().any(has_stopped);
        if !is_last_leader || (!has_stopped_peer && others().next().is_some()) {
            return false;
        }
        has_safer_choice |= has_stopped_peer;
    }
    has_safer_choice
}

/// The older copies among the drives. `chosen` is the record of the run that has sent this hello.
pub(crate) fn older_drives<'a>(chosen: &'a RunRecord, hello: &'a DataplaneHello) -> impl Iterator<Item = &'a Drive> {
    let is_older = |drive: &&Drive| chosen.drives.get(&drive.id).is_some_and(|it| is_below(drive, it.epoch));
    hello.drives.iter().filter(is_older)
}

fn is_below(drive: &Drive, epoch: u64) -> bool {
    drive.state == DriveState::Working && drive.epoch < epoch && !Mistake::OlderDriveTrusted.is_made()
}
