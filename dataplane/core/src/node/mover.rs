//! Core 0 surveys the loads of all cores, and leads one move of a partition at a time: to another core of its drive
//! (dataplane/DRIVES.md#moves-between-cores), or to its future replica on another drive
//! (dataplane/DRIVES.md#moves-between-drives).

use crate::context::CoreContext;
use crate::mesh::message::{CoreLoad, CoreMessage, MoveMessage, MoveNews};
use crate::node::assignment_distributor::AssignmentDistributor;
use crate::node::core_balance::{CoreBalance, MovePolicy};
use crate::node::drives::moves::DriveMoves;
use base::{CoreId, Monotonic, PartitionId};
use link::{MoveOrder, MoveReport};
use net::Streams;
use offload::Offload;
use partition::CopyNews;
use view::{AssignmentSetId, ViewUpdate};

/// Stands for a move among the sets of assignments that change the view.
pub(crate) const MOVE_SET: AssignmentSetId = AssignmentSetId { number: u64::MAX, metadata_offset: 0 };

#[derive(Debug)]
pub(crate) struct Mover {
    balance: CoreBalance,
    /// When the last survey began, and the one before. `None` before the first `poll`.
    surveyed: Option<(Monotonic, Monotonic)>,
    loads: Vec<CoreLoad>,
    /// The cores that have not answered the survey.
    missing: usize,
    drive_moves: DriveMoves,
    /// The next `poll` could begin a switch to another drive.
    may_switch: bool,
    current: Option<Move>,
}

#[derive(Clone, Copy, Debug)]
struct Move {
    partition: PartitionId,
    from: CoreId,
    to: CoreId,
    began: Monotonic,
    is_served: bool,
    /// All cores get the view with the new core.
    is_placed: bool,
    is_forgotten: bool,
    /// What has come for the partition while it is in transit.
    order: Option<MoveOrder>,
    news: Option<CopyNews>,
}

impl Mover {
    pub(crate) fn new(policy: MovePolicy, cores: u16) -> Mover {
        Mover {
            balance: CoreBalance::new(policy, cores),
            surveyed: None,
            loads: vec![CoreLoad::default(); cores.into()],
            missing: 0,
            drive_moves: DriveMoves::default(),
            may_switch: false,
            current: None,
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.current.is_some()
    }

    /// The partition that may be on no core, and its old core. It gets no assignment, and no report of partitions may
    /// begin meanwhile.
    pub(crate) fn in_transit(&self) -> Option<(PartitionId, CoreId)> {
        self.current.filter(|current| !current.is_served).map(|current| (current.partition, current.from))
    }

    /// The partition that the old core could bring back after a crash. It must not be deleted yet.
    pub(crate) fn unsettled(&self) -> Option<PartitionId> {
        self.current.map(|current| current.partition)
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.next_survey(), self.drive_moves.next_deadline().filter(|_| self.may_switch)])
    }

    fn next_survey(&self) -> Option<Monotonic> {
        let (last, _) = self.surveyed.filter(|_| self.missing == 0 && !self.is_busy())?;
        Some(last + self.balance.interval()?)
    }

    /// Begins a survey or a switch to another drive if one is due. The first call begins the schedule. A move begins
    /// only if it `may_begin`.
    pub(crate) fn poll(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, may_begin: bool) {
        let now = core.now.monotonic;
        let (last, _) = *self.surveyed.get_or_insert((now, now));
        if self.next_survey().is_some_and(|due| due <= now) {
            self.surveyed = Some((now, last));
            self.missing = self.loads.len();
            core.mesh.send_all(|| CoreMessage::Move(MoveMessage::Survey { slot: 0, load: CoreLoad::default() }));
        }
        self.may_switch = may_begin && !self.is_busy();
        if let Some((copy, from, to)) = self.may_switch.then(|| self.drive_moves.take_due(now)).flatten() {
            self.begin(core, copy.partition, [from, to], MoveMessage::Switch { copy, to });
        }
    }

    pub(crate) fn on_order(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        order: MoveOrder,
    ) {
        match self.current.as_mut().filter(|current| current.partition == order.partition && !current.is_served) {
            Some(current) => current.order = Some(order),
            None => self.drive_moves.on_order(core, assignments, order),
        }
    }

    pub(crate) fn on_copy_news(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        news: CopyNews,
    ) {
        match (news, &mut self.current) {
            (CopyNews::Failed(copy, _), Some(current)) if current.partition == copy.partition && !current.is_served => {
                current.news = Some(news);
            }
            _ => self.drive_moves.on_news(core, assignments, news),
        }
    }

    pub(crate) fn on_drive_failed(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
    ) {
        let in_transit = self.in_transit().map(|(partition, _)| partition);
        self.drive_moves.end_on_failed_drives(core, assignments, in_transit);
    }

    pub(crate) fn on_removed(&mut self, partition: PartitionId) {
        self.drive_moves.on_removed(partition);
        self.current
            .iter_mut()
            .filter(|current| current.partition == partition)
            .for_each(|current| current.order = None);
    }

    pub(crate) fn on_link_down(&mut self) {
        self.drive_moves.on_link_down();
        self.current.iter_mut().for_each(|current| current.order = None);
    }

    pub(crate) fn take_reports(&mut self) -> Vec<MoveReport> {
        self.drive_moves.take_reports()
    }

    /// Returns the change of the view that follows from the news. A move begins only if it `may_begin`.
    pub(crate) fn on_news(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        may_begin: bool,
        news: MoveNews,
    ) -> Option<ViewUpdate> {
        match (news, &mut self.current) {
            (MoveNews::Load(from, load), _) => {
                self.loads[usize::from(from.0)] = load;
                self.missing -= 1;
                if self.missing == 0 && may_begin && !self.is_busy() {
                    self.begin_by_load(core, assignments);
                }
            }
            (MoveNews::Stays, current) => {
                let ended = current.take().expect("only core 0 begins a move");
                assignments.release_held(ended.from);
                self.catch_up(core, assignments, ended);
            }
            (MoveNews::Served, Some(current)) => {
                current.is_served = true;
                let served = *current;
                return Some(self.on_served(core, assignments, served));
            }
            (MoveNews::Forgotten, Some(current)) => {
                current.is_forgotten = true;
                core.mesh.send(current.to, CoreMessage::Move(MoveMessage::Forgotten));
            }
            (MoveNews::Served | MoveNews::Forgotten, None) => unreachable!("only core 0 begins a move"),
        }
        self.current.take_if(|current| current.is_placed && current.is_forgotten);
        None
    }

    fn on_served(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        mut served: Move,
    ) -> ViewUpdate {
        let Move { partition, from, to, began, .. } = served;
        let paused_ms = core.now.monotonic.since(began).as_millis() as u64;
        let (old, new) = (assignments.drives().of_core(from), assignments.drives().of_core(to));
        if old.id == new.id {
            tracing::info!(%partition, from = from.0, to = to.0, paused_ms, "moved a partition to another core");
        } else {
            tracing::info!(%partition, from = old.name, to = new.name, paused_ms, "moved a replica to another drive");
            self.drive_moves.on_switched(partition, new.id);
            // The control plane orders anew when the metadata names the new drive.
            served.order = None;
        }
        assignments.on_moved(partition, from, to);
        assignments.release_held(to);
        self.catch_up(core, assignments, served);
        ViewUpdate::Place(MOVE_SET, vec![(partition, Some(to))])
    }

    /// Handles what has happened while the partition was in transit.
    fn catch_up(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &mut AssignmentDistributor,
        ended: Move,
    ) {
        self.drive_moves.end_on_failed_drives(core, assignments, None);
        ended.news.into_iter().for_each(|news| self.drive_moves.on_news(core, assignments, news));
        ended.order.into_iter().for_each(|order| self.drive_moves.on_order(core, assignments, order));
    }

    pub(crate) fn on_placed(&mut self) {
        self.current.iter_mut().for_each(|current| current.is_placed = true);
        self.current.take_if(|current| current.is_forgotten);
    }

    fn begin_by_load(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        assignments: &AssignmentDistributor,
    ) {
        let (now, placements) = (core.now.monotonic, assignments.placements());
        let over = self.surveyed.map(|(last, before)| last.since(before)).unwrap_or_default();
        let Some((partition, to)) = self.balance.choose(now, &mut core.random, placements, (&self.loads, over)) else {
            return;
        };
        let from =
            assignments.serving_core(partition).filter(|from| *from != to && !self.drive_moves.contains(partition));
        if let Some(from) = from {
            self.begin(core, partition, [from, to], MoveMessage::Leave { partition, to });
        }
    }

    fn begin(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        partition: PartitionId,
        [from, to]: [CoreId; 2],
        message: MoveMessage,
    ) {
        self.may_switch = false;
        self.current = Some(Move {
            partition,
            from,
            to,
            began: core.now.monotonic,
            is_served: false,
            is_placed: false,
            is_forgotten: false,
            order: None,
            news: None,
        });
        core.mesh.send(from, CoreMessage::Move(message));
    }
}
