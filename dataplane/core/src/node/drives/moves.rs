//! The future replicas of the node, as core 0 sees them (dataplane/DRIVES.md#moves-between-drives). It begins and ends
//! their copies, and decides when a future replica may replace the current one.

use crate::context::CoreContext;
use crate::mesh::message::{CoreMessage, StorageMessage};
use crate::node::assignment_distributor::AssignmentDistributor;
use base::{CoreId, Monotonic, PartitionId, SortedMap, SortedSet, Uuid};
use link::{MoveOrder, MoveReport};
use net::Streams;
use offload::Offload;
use partition::{CopyId, CopyMessage, CopyNews};
use std::time::Duration;

/// The pause after a partition was held in vain. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(16);

#[derive(Debug, Default)]
pub(crate) struct DriveMoves {
    all: SortedMap<PartitionId, DriveMove>,
    /// Those that have caught up, each with the time from which on it may switch.
    due: SortedSet<(Monotonic, PartitionId)>,
    last_number: u64,
    /// For the control plane.
    reports: Vec<MoveReport>,
}

#[derive(Debug)]
struct DriveMove {
    copy: CopyId,
    source: CoreId,
    target: CoreId,
    to: Uuid,
    /// The connected control plane has ordered it. Only that one knows what the metadata says.
    is_ordered: bool,
    has_caught_up: bool,
    not_before: Monotonic,
    pause: Duration,
}

impl DriveMoves {
    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.all.contains_key(&partition)
    }

    pub(crate) fn take_reports(&mut self) -> Vec<MoveReport> {
        std::mem::take(&mut self.reports)
    }

    pub(crate) fn on_link_down(&mut self) {
        self.all.values_mut().for_each(|it| it.is_ordered = false);
        self.due.clear();
    }

    /// The partition must not be in transit.
    pub(crate) fn on_order(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        MoveOrder { partition, to, metadata_offset }: MoveOrder,
    ) {
        let Some(source) = assignments.serving_core(partition) else {
            return to.into_iter().for_each(|to| self.report(partition, to, Some("the replica is offline")));
        };
        let to = to.filter(|to| *to != assignments.drives().of_core(source).id);
        if let Some(running) = self.all.get_mut(&partition).filter(|it| Some(it.to) == to && it.source == source) {
            running.is_ordered = true;
            self.due.extend(running.has_caught_up.then_some((running.not_before, partition)));
            return;
        }
        self.forget(partition);
        let drive = to.and_then(|to| assignments.drives().working(to));
        let mut target = None;
        for spare in assignments.spares().take(partition, |_| true) {
            if Some(assignments.drives().layout().drive_of(spare)) == drive {
                target = Some(spare);
            } else {
                send(core, spare, CopyMessage::Discard(partition));
            }
        }
        let Some(to) = to else { return };
        let Some(drive) = drive else { return self.report(partition, to, Some("the drive has failed")) };
        let target = target.unwrap_or_else(|| assignments.placements().least_used(drive, partition.topic, false));
        assignments.spares().add(partition, target);
        self.last_number += 1;
        let copy = CopyId { partition, number: self.last_number };
        send(core, target, CopyMessage::Begin { copy, source, created_at: metadata_offset });
        let (not_before, pause) = (Monotonic::ZERO, FIRST_PAUSE);
        self.all.insert(
            partition,
            DriveMove { copy, source, target, to, is_ordered: true, has_caught_up: false, not_before, pause },
        );
    }

    /// A failure must not concern a partition that is in transit.
    pub(crate) fn on_news(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        news: CopyNews,
    ) {
        let (CopyNews::CaughtUp(copy) | CopyNews::Failed(copy, _)) = news;
        let Some(running) = self.all.get_mut(&copy.partition).filter(|it| it.copy == copy) else { return };
        match news {
            CopyNews::CaughtUp(_) => {
                running.has_caught_up = true;
                self.due.extend(running.is_ordered.then_some((running.not_before, copy.partition)));
            }
            CopyNews::Failed(_, reason) => self.fail(core, assignments, copy.partition, reason),
        }
    }

    /// Ends the moves from and to drives that have failed, apart from the one that is `in_transit`.
    pub(crate) fn end_on_failed_drives(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        in_transit: Option<PartitionId>,
    ) {
        let is_lost = |core| assignments.drives().is_lost(core);
        let ended =
            self.all.iter().filter(|(id, it)| Some(**id) != in_transit && (is_lost(it.source) || is_lost(it.target)));
        for partition in Vec::from_iter(ended.map(|(id, _)| *id)) {
            self.fail(core, assignments, partition, "one of the two drives has failed");
        }
    }

    /// A copy whose source has failed stays, because it may have the only records. It is asked for no further ones.
    fn fail(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        partition: PartitionId,
        reason: &str,
    ) {
        let Some(DriveMove { source, target, to, .. }) = self.forget(partition) else { return };
        if assignments.drives().is_lost(source) {
            send(core, target, CopyMessage::Abandon(partition));
        } else if !assignments.spares().take(partition, |spare| spare == target).is_empty() {
            send(core, target, CopyMessage::Discard(partition));
        }
        self.report(partition, to, Some(reason));
    }

    /// The removal of the partition deletes its future replica too.
    pub(crate) fn on_removed(&mut self, partition: PartitionId) {
        self.forget(partition);
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.due.first().map(|(at, _)| *at)
    }

    /// The next copy that may take the place of its log, with the old and the new core.
    pub(crate) fn take_due(&mut self, now: Monotonic) -> Option<(CopyId, CoreId, CoreId)> {
        self.next_deadline().filter(|at| *at <= now)?;
        let (_, partition) = self.due.pop_first()?;
        let running = self.all.get_mut(&partition).expect("a move that is due exists");
        running.has_caught_up = false;
        running.not_before = now + running.pause;
        running.pause = PAUSE_MAX.min(2 * running.pause);
        Some((running.copy, running.source, running.target))
    }

    pub(crate) fn on_switched(&mut self, partition: PartitionId, to: Uuid) {
        self.forget(partition);
        self.report(partition, to, None);
    }

    fn forget(&mut self, partition: PartitionId) -> Option<DriveMove> {
        let ended = self.all.remove(&partition)?;
        self.due.remove(&(ended.not_before, partition));
        Some(ended)
    }

    fn report(&mut self, partition: PartitionId, to: Uuid, failure: Option<&str>) {
        self.reports.push(MoveReport { partition, to, failure: failure.map(str::to_owned) });
    }
}

fn send(core: &mut CoreContext<impl Streams, impl Offload>, to: CoreId, message: CopyMessage) {
    core.mesh.send(to, CoreMessage::Storage(StorageMessage::Copy(Box::new(message))));
}
