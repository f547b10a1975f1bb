//! Keeps the directories of this node's replicas true in the metadata, and leads their repairs. `link::RepairOrder`
//! has the protocol with the data plane.
//!
//! Only a replica with a defect, another directory or a troubled drive has a `Case`. A case is decided again when its
//! report, its partition, its drive, a broker or a setting changes. All partitions are visited once for each registration.

mod case;
mod decision;
mod placements;
mod refills;
mod repair_log;
mod standing;
mod survey;

use crate::drives::Drives;
use crate::surroundings::Surroundings;
use base::health::{Illness, in_sync_to_keep};
use base::{BrokerEpoch, Monotonic, NodeId, PartitionId, SortedMap, SortedSet, Uuid};
use case::Case;
use decision::{DriveTrouble, Situation, Verdict};
use image::cluster::{DIRECTORY_REFILLING, DIRECTORY_WITHDRAWN};
use image::{BrokerRegistration, MetadataImage, Publication};
use link::{DefectKind, IMAGE_ITEMS_MAX, MoveOrder, RepairOrder, RepairStep, ReplicaReport, ToDataplane};
use placements::{Placement, Placements};
use refills::Refills;
use repair_log::RepairLog;
use standing::{Place, Standing, replicas, standing};
use std::cell::LazyCell;
use wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStatistics {
    /// Replicas that are damaged, suspect or stale.
    pub defective: usize,
    /// Replicas that patch or refill.
    pub repairing: usize,
    /// Replicas that may lack records, and therefore do not lead a partition that has no leader.
    pub withheld: usize,
    pub completed: u64,
    pub postponed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Custody {
    cases: SortedMap<PartitionId, Case>,
    undecided: SortedSet<PartitionId>,
    timers: SortedSet<(Monotonic, PartitionId)>,
    withheld: SortedSet<PartitionId>,
    placements: Placements,
    /// They wait until the data plane has its assignments.
    orders: SortedMap<PartitionId, RepairOrder>,
    moves: Vec<MoveOrder>,
    /// Each with its drive. They wait until the current copies are known.
    reports: Vec<(Uuid, ReplicaReport)>,
    refills: Refills,
    last_round: u64,
    /// The registration under which all partitions were visited.
    surveyed: Option<BrokerEpoch>,
    wants_unclean_registration: bool,
    /// The broker has registered as unclean for the drives of this connection.
    has_confessed: bool,
    /// The node has never served this quorum from this data directory. It may lack logs that the metadata places there.
    is_first_start: bool,
    log: RepairLog,
    completed: u64,
    postponed: u64,
}

impl Custody {
    pub fn new(is_first_start: bool) -> Custody {
        Custody { is_first_start, ..Custody::default() }
    }

    pub fn on_link_lost(&mut self) {
        *self = Custody { completed: self.completed, postponed: self.postponed, ..Custody::new(self.is_first_start) };
    }

    pub fn on_reports(&mut self, directory: Uuid, reports: Vec<ReplicaReport>) {
        self.reports.extend(reports.into_iter().map(|report| (directory, report)));
    }

    /// A report about a spare copy says nothing about the replica.
    fn take_reports(&mut self, node: &mut Surroundings<'_>) {
        let (image, drives) = (node.metadata.image(), node.link.drives_mut());
        for (directory, report) in std::mem::take(&mut self.reports) {
            drives.settle(report.partition, image, false);
            if drives.home(report.partition, image).is_none_or(|home| home.id == directory) {
                self.open(report.partition).on_report(&report, node.now.monotonic);
            }
        }
    }

    pub fn on_publication(&mut self, node: NodeId, publication: &Publication, drives: &Drives) {
        let Publication { before, image, delta } = publication;
        let Some(own) = image.cluster.broker(node).filter(|_| self.surveyed.is_some()) else { return };
        if before.cluster.broker(node).is_none_or(|old| old.directories != own.directories) {
            self.surveyed = None;
        }
        if delta.features || !delta.brokers.is_empty() || !delta.configs.is_empty() || !delta.removed_topics.is_empty()
        {
            self.undecided.extend(self.cases.keys());
        }
        for (topic, indexes) in &delta.partitions {
            for id in indexes.keys().map(|index| PartitionId { topic: *topic, index: *index }) {
                let needs_case = |it: Standing<'_>| it.is_misplaced() || drives.needs_attention(id);
                if self.cases.contains_key(&id) || standing(own, image, drives, id).is_some_and(needs_case) {
                    self.open(id);
                }
            }
        }
    }

    /// The image has the records of the response.
    pub fn on_response(&mut self, response: Option<&AssignReplicasToDirsResponse>, node: &Surroundings<'_>) {
        for (id, accepted) in self.placements.on_response(response, &node.metadata.image().topics, node.now.monotonic) {
            let exclusion = accepted.filter(|placement| placement.directory == DIRECTORY_REFILLING);
            self.open(id).on_excluded(exclusion.and_then(|placement| placement.paused_round));
        }
    }

    /// Decides what is due, and returns the request to send. `epoch` is that of the broker's registration, and
    /// `older` are the drives that are older copies.
    pub fn advance(
        &mut self,
        epoch: Option<i64>,
        older: &[Uuid],
        node: &mut Surroundings<'_>,
    ) -> Option<AssignReplicasToDirsRequest> {
        let now = node.now.monotonic;
        self.is_first_start &= !node.link.is_initialized();
        self.placements.advance(now);
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            self.undecided.extend(self.timers.pop_first().map(|(_, id)| id));
        }
        self.undecided.extend(self.refills.take_due(now));
        // A lagging image may name an earlier drive.
        if !node.link.drives().has_several() {
            self.take_reports(node);
        }
        let own = own_registration(node.metadata.image(), node, epoch)?.epoch;
        self.take_reports(node);
        if self.surveyed.replace(own) != Some(own) {
            self.survey(older, node);
        }
        // No replica may get its directory back while it is eligible without its records.
        if self.wants_unclean_registration {
            self.surveyed = None;
            return None;
        }
        node.link.drives_mut().take_changed().into_iter().for_each(|id| _ = self.open(id));
        if !self.undecided.is_empty() {
            self.review_undecided(node);
        }
        while !self.orders.is_empty() && node.link.applied().assignments >= 0 {
            let orders = std::iter::from_fn(|| self.orders.pop_first()).take(IMAGE_ITEMS_MAX);
            node.link.send(ToDataplane::RepairOrders(orders.map(|(_, order)| order).collect()));
        }
        if node.link.applied().assignments >= 0 {
            let moves = std::mem::take(&mut self.moves);
            moves.chunks(IMAGE_ITEMS_MAX).for_each(|orders| node.link.send(ToDataplane::MoveOrders(orders.to_vec())));
        }
        self.placements.next_request(own_registration(node.metadata.image(), node, epoch)?)
    }

    fn survey(&mut self, older: &[Uuid], node: &mut Surroundings<'_>) {
        self.undecided.extend(self.cases.keys());
        let found = survey::survey(self.is_first_start, older, node);
        found.older.into_iter().for_each(|id| self.open(id).set_older_copy());
        found.emptied.into_iter().for_each(|id| self.open(id).set_emptied(true));
        found.others.into_iter().for_each(|id| _ = self.open(id));
        self.wants_unclean_registration |= found.is_wrongly_trusted && !self.has_confessed;
        self.has_confessed |= found.is_wrongly_trusted;
    }

    fn review_undecided(&mut self, node: &mut Surroundings<'_>) {
        let image = node.metadata.image().clone();
        let Some(own) = own_registration(&image, node, self.surveyed.map(|epoch| epoch.0)) else { return };
        let is_dispensable = LazyCell::new(|| {
            let single = Drives::default();
            replicas(own, &image, &single)
                .all(|(_, it)| it.is_only_replica() || !it.is_trusted() || it.successors() > 0)
        });
        while let Some(id) = self.undecided.pop_first() {
            // The response to the open request brings its partitions up again.
            if self.placements.take_back(id) {
                self.review(id, own, &image, &|| *is_dispensable, node);
            }
        }
    }

    /// The broker may be unfenced: the controller would elect no replica that lacks records.
    pub fn has_placed_all(&self, own: &BrokerRegistration) -> bool {
        let is_emptied = |id| self.cases.get(id).is_some_and(Case::may_be_emptied);
        let needs_fence = own.directories.is_empty() && self.withheld.iter().any(is_emptied);
        self.surveyed == Some(own.epoch) && self.undecided.is_empty() && self.placements.is_empty() && !needs_fence
    }

    pub fn take_wish_for_unclean_registration(&mut self) -> bool {
        std::mem::take(&mut self.wants_unclean_registration)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.timers.first().map(|(at, _)| *at),
            self.placements.next_deadline(),
            self.refills.next_deadline(),
        ])
    }

    pub fn statistics(&self) -> RepairStatistics {
        RepairStatistics {
            defective: self.cases.values().filter(|case| case.defect().is_some()).count(),
            repairing: self
                .cases
                .values()
                .filter(|case| case.step() != RepairStep::Serve && !case.has_rested())
                .count(),
            withheld: self.withheld.len(),
            completed: self.completed,
            postponed: self.postponed,
        }
    }

    pub fn defects(&self) -> impl Iterator<Item = (PartitionId, DefectKind)> {
        self.cases.iter().filter_map(|(id, case)| Some((*id, case.defect()?.kind)))
    }

    fn open(&mut self, id: PartitionId) -> &mut Case {
        self.undecided.insert(id);
        self.cases.entry(id).or_default()
    }

    fn close(&mut self, id: PartitionId) {
        self.cases.remove(&id);
        self.refills.end(id);
        self.log.forget(id);
    }

    fn review(
        &mut self,
        id: PartitionId,
        own: &BrokerRegistration,
        image: &MetadataImage,
        is_dispensable: &dyn Fn() -> bool,
        node: &mut Surroundings<'_>,
    ) {
        let now = node.now.monotonic;
        self.withheld.remove(&id);
        node.link.drives_mut().settle(id, image, false);
        let Some(standing) = standing(own, image, node.link.drives(), id).filter(|_| self.cases.contains_key(&id))
        else {
            self.orders.remove(&id);
            return self.close(id);
        };
        let drive = self.drive_trouble(id, standing, image, node);
        let case = self.cases.get_mut(&id).expect("it was just found");
        let stays_marked = case.is_older_copy() && !standing.is_trusted();
        if standing.is_judged_by_isr() && !standing.has_failed_drive() && !stays_marked {
            case.set_emptied(false);
        }
        let has_permit = matches!(case.step(), RepairStep::Drop { .. });
        case.set_waiting(has_permit || case.is_blocked() || (standing.is_misplaced() && standing.is_in_elr()), now);
        let has_elr = image.features.has_eligible_leader_replicas();
        let situation = Situation {
            case,
            standing,
            min_isr: if has_elr { controller::min_isr(image, node.settings, id.topic) } else { 0 },
            allows_unclean_election: controller::allows_unclean_election(image, node.settings, id.topic),
            is_broker_dispensable: is_dispensable,
            drive,
            now,
        };
        let verdict = situation.decide();
        let topic = image.topics.get(id.topic).expect("it has the partition");
        self.log.note(&topic.name, id, &situation, verdict);
        let is_settled = verdict == Verdict::Serve && situation.case.is_whole() && standing.place() == Place::Own;
        let is_resting = situation.is_resting();
        case.note_rest(is_resting);
        self.carry_out(id, standing, verdict, now);
        match verdict {
            Verdict::Refill => {
                node.link.drives_mut().begin_refill(id);
                node.link.assign_again(id, image);
                self.begin_anew(id);
            }
            Verdict::GiveUp => {
                node.link.give_up_refill(id);
                self.refills.give_up(id, now);
                self.begin_anew(id);
            }
            _ if is_settled && node.link.drives_mut().end_refill(id) => node.link.assign_again(id, image),
            _ => {}
        }
        self.moves.extend(node.link.drives_mut().next_order(id, is_settled, image.provenance.offset));
    }

    /// The replica has another log now, so nothing that was said about the old one holds.
    fn begin_anew(&mut self, id: PartitionId) {
        self.orders.remove(&id);
        self.cases.remove(&id);
        self.open(id).set_emptied(true);
    }

    fn drive_trouble(
        &mut self,
        id: PartitionId,
        standing: Standing<'_>,
        image: &MetadataImage,
        node: &Surroundings<'_>,
    ) -> DriveTrouble {
        let (now, drives) = (node.now.monotonic, node.link.drives());
        let Some(home) = standing.home else { return DriveTrouble::default() };
        // A move takes the replica off a drive that is only slow or full.
        let is_ill = home.illness.is_some_and(|illness| illness == Illness::HungDrive || !drives.is_moving(id));
        let to_keep = in_sync_to_keep(controller::min_isr(image, node.settings, id.topic));
        let due = drives.failed_at(id).zip(node.settings.refill_after()).map(|(failed, grace)| failed + grace);
        self.timers.extend(due.filter(|due| *due > now).map(|due| (due, id)));
        let is_due = due.is_some_and(|due| due <= now) && standing.follows() && !standing.is_in_isr();
        if !standing.follows() || (home.has_failed && !is_due) {
            self.refills.end(id);
        }
        let has_room = node.link.is_initialized() && drives.has_room_for_refill();
        DriveTrouble {
            should_rest: is_ill && standing.successors() >= to_keep,
            may_refill: is_due && self.refills.ask(id, has_room, now),
            is_cramped: drives.is_refill_cramped(id),
        }
    }

    fn carry_out(&mut self, id: PartitionId, standing: Standing<'_>, verdict: Verdict, now: Monotonic) {
        let case = self.cases.get_mut(&id).expect("the case was just decided");
        let directory = match verdict {
            Verdict::Restore | Verdict::StepBack => standing.directory(),
            Verdict::Withdraw => Some(DIRECTORY_WITHDRAWN),
            Verdict::MarkRefilling => Some(DIRECTORY_REFILLING),
            _ => None,
        };
        if let Some(directory) = directory {
            let partition_epoch = standing.partition.partition_epoch;
            self.placements.add(id, Placement { directory, partition_epoch, paused_round: case.paused_round() });
        }
        let is_pending = directory.is_some() || verdict == Verdict::LeaveElr;
        let is_owed_all = case.may_be_emptied() && !case.needs_drop() && standing.is_trusted();
        let repair = if is_owed_all { RepairStep::FillToEnd } else { RepairStep::Repair };
        let step = match verdict {
            Verdict::Repair => repair,
            Verdict::Drop => RepairStep::Drop { leader_epoch: standing.partition.leader_epoch },
            // A repair goes on until the metadata has changed, but a permit to drop records ends at once.
            _ if is_pending && case.step() != RepairStep::Serve => repair,
            _ => RepairStep::Serve,
        };
        if step != case.step() {
            self.completed +=
                u64::from(step == RepairStep::Serve && case.is_whole() && !case.is_blocked() && !case.has_rested());
            self.last_round += 1;
            self.orders.insert(id, case.order(id, step, self.last_round));
        }
        match verdict {
            Verdict::Serve if case.is_whole() => return self.close(id),
            Verdict::StepBack => self.postponed += u64::from(case.postpone(now)),
            Verdict::Hold => self.withheld.extend([id]),
            Verdict::LeaveElr => {
                case.set_waiting(false, now);
                self.wants_unclean_registration = true;
            }
            _ => {}
        }
        self.timers.extend(case.next_deadline(now).map(|at| (at, id)));
    }
}

/// `None` unless the image has the registration with this epoch.
fn own_registration<'a>(
    image: &'a MetadataImage,
    node: &Surroundings<'_>,
    epoch: Option<i64>,
) -> Option<&'a BrokerRegistration> {
    image.cluster.broker(node.link.hello()?.node_id).filter(|own| Some(own.epoch.0) == epoch)
}
