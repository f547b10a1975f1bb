//! Keeps the directories of this node's replicas true in the metadata, and leads their repairs. `link::RepairOrder`
//! has the protocol with the data plane.
//!
//! Only a replica with a defect or with another directory has a `Case`. A case is decided again when its report, its
//! partition, a broker or a setting changes. All partitions are visited once for each registration.

mod case;
mod decision;
mod placements;
mod repair_log;
mod standing;

use crate::surroundings::Surroundings;
use base::{BrokerEpoch, Monotonic, NodeId, PartitionId};
use case::Case;
use decision::{Situation, Verdict};
use image::cluster::{DIRECTORY_REFILLING, DIRECTORY_WITHDRAWN};
use image::{BrokerRegistration, MetadataImage, Publication};
use link::{IMAGE_ITEMS_MAX, RepairOrder, RepairStep, ReplicaReport, ToDataplane};
use placements::{Placement, Placements};
use repair_log::RepairLog;
use standing::{Place, Standing};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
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
    cases: BTreeMap<PartitionId, Case>,
    undecided: BTreeSet<PartitionId>,
    timers: BTreeSet<(Monotonic, PartitionId)>,
    withheld: BTreeSet<PartitionId>,
    placements: Placements,
    /// They wait until the data plane has its assignments.
    orders: BTreeMap<PartitionId, RepairOrder>,
    last_round: u64,
    /// The registration under which all partitions were visited.
    surveyed: Option<BrokerEpoch>,
    wants_unclean_registration: bool,
    /// The node has never served from this data directory. It may have been wiped, and have its old directory id.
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

    pub fn on_reports(&mut self, reports: &[ReplicaReport], now: Monotonic) {
        for report in reports {
            self.open(report.partition).on_report(report, now);
        }
    }

    pub fn on_publication(&mut self, node: NodeId, publication: &Publication) {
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
                if self.cases.contains_key(&id) || standing(own, image, id).is_some_and(|it| it.is_misplaced()) {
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

    /// Decides what is due, and returns the request to send. `epoch` is that of the broker's registration.
    pub fn advance(&mut self, epoch: Option<i64>, node: &mut Surroundings<'_>) -> Option<AssignReplicasToDirsRequest> {
        let now = node.now.monotonic;
        self.is_first_start &= !node.link.is_initialized();
        self.placements.advance(now);
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            self.undecided.extend(self.timers.pop_first().map(|(_, id)| id));
        }
        let image = node.metadata.image();
        let own = image.cluster.broker(node.link.hello()?.node_id).filter(|own| Some(own.epoch.0) == epoch)?;
        if self.surveyed.replace(own.epoch) != Some(own.epoch) {
            self.survey(own, node);
        }
        let is_dispensable = LazyCell::new(|| {
            replicas(own, image).all(|(_, it)| it.is_only_replica() || !it.is_trusted() || it.successors() > 0)
        });
        while let Some(id) = self.undecided.pop_first() {
            // The response to the open request brings its partitions up again.
            if self.placements.take_back(id) {
                self.review(id, own, &|| *is_dispensable, node);
            }
        }
        while !self.orders.is_empty() && node.link.applied().assignments >= 0 {
            let orders = std::iter::from_fn(|| self.orders.pop_first()).take(IMAGE_ITEMS_MAX);
            node.link.send(ToDataplane::RepairOrders(orders.map(|(_, order)| order).collect()));
        }
        self.placements.next_request(own)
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
        Monotonic::earliest([self.timers.first().map(|(at, _)| *at), self.placements.next_deadline()])
    }

    pub fn statistics(&self) -> RepairStatistics {
        RepairStatistics {
            defective: self.cases.values().filter(|case| case.defect().is_some()).count(),
            repairing: self.cases.values().filter(|case| case.step() != RepairStep::Serve).count(),
            withheld: self.withheld.len(),
            completed: self.completed,
            postponed: self.postponed,
        }
    }

    fn open(&mut self, id: PartitionId) -> &mut Case {
        self.undecided.insert(id);
        self.cases.entry(id).or_default()
    }

    fn close(&mut self, id: PartitionId) {
        self.cases.remove(&id);
        self.log.forget(id);
    }

    /// Finds the replicas that an earlier run, device or broker has left in need of attention.
    fn survey(&mut self, own: &BrokerRegistration, node: &Surroundings<'_>) {
        self.undecided.extend(self.cases.keys());
        let is_new_device = node.link.hello().is_some_and(|hello| hello.view_offset.is_none());
        // Otherwise, a missing log was created just before a crash, and has never had a record. Once the data plane
        // serves, its list of stored logs is out of date.
        let has_lost_logs =
            self.is_first_start || (!node.link.is_initialized() && node.link.hello().is_some_and(|it| it.damaged));
        let mut foreign = 0;
        for (id, standing) in replicas(own, node.metadata.image()) {
            let is_missing = || standing.is_trusted() && node.link.stored().is_some_and(|all| !all.contains(id));
            let may_be_emptied = match standing.place() {
                Place::Foreign | Place::Refilling => true,
                Place::Unassigned => is_missing(),
                Place::Unsupported => is_new_device && is_missing(),
                Place::Own | Place::Withdrawn => has_lost_logs && is_missing(),
            };
            foreign += usize::from(standing.place() == Place::Foreign);
            if may_be_emptied {
                self.open(id).set_emptied(true);
            } else if standing.is_misplaced() || standing.awaits_election() {
                self.open(id);
            }
        }
        if foreign > 0 {
            tracing::info!(
                count = foreign,
                "replicas of this node were on another device; they fill again on this one"
            );
        }
    }

    fn review(
        &mut self,
        id: PartitionId,
        own: &BrokerRegistration,
        is_dispensable: &dyn Fn() -> bool,
        node: &Surroundings<'_>,
    ) {
        let image = node.metadata.image();
        let now = node.now.monotonic;
        self.withheld.remove(&id);
        let (Some(case), Some(standing)) = (self.cases.get_mut(&id), standing(own, image, id)) else {
            self.orders.remove(&id);
            return self.close(id);
        };
        if standing.is_judged_by_isr() {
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
            now,
        };
        let verdict = situation.decide();
        let topic = image.topics.get(id.topic).expect("it has the partition");
        self.log.note(&topic.name, id, &situation, verdict);
        self.carry_out(id, standing, verdict, now);
    }

    fn carry_out(&mut self, id: PartitionId, standing: Standing<'_>, verdict: Verdict, now: Monotonic) {
        let case = self.cases.get_mut(&id).expect("the case was just decided");
        let directory = match verdict {
            Verdict::Restore | Verdict::StepBack => standing.own.directories.first().copied(),
            Verdict::Withdraw => Some(DIRECTORY_WITHDRAWN),
            Verdict::MarkRefilling => Some(DIRECTORY_REFILLING),
            _ => None,
        };
        if let Some(directory) = directory {
            let partition_epoch = standing.partition.partition_epoch;
            self.placements.add(id, Placement { directory, partition_epoch, paused_round: case.paused_round() });
        }
        let is_pending = directory.is_some() || verdict == Verdict::LeaveElr;
        let step = match verdict {
            Verdict::Repair => RepairStep::Repair,
            Verdict::Drop => RepairStep::Drop { leader_epoch: standing.partition.leader_epoch },
            // A repair goes on until the metadata has changed, but a permit to drop records ends at once.
            _ if is_pending && case.step() != RepairStep::Serve => RepairStep::Repair,
            _ => RepairStep::Serve,
        };
        if step != case.step() {
            self.completed += u64::from(step == RepairStep::Serve && case.is_whole() && !case.is_blocked());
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

fn standing<'a>(own: &'a BrokerRegistration, image: &'a MetadataImage, id: PartitionId) -> Option<Standing<'a>> {
    Standing::of(own, &image.cluster, image.topics.partition(id)?)
}

fn replicas<'a>(
    own: &'a BrokerRegistration,
    image: &'a MetadataImage,
) -> impl Iterator<Item = (PartitionId, Standing<'a>)> {
    image.topics.iter().flat_map(move |topic| {
        topic.partitions.iter().filter_map(move |(index, partition)| {
            Some((PartitionId { topic: topic.id, index: *index }, Standing::of(own, &image.cluster, partition)?))
        })
    })
}
