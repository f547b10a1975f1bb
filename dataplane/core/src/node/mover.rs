//! Core 0 surveys the loads of all cores, and leads one move of a partition at a time (dataplane/MOVES.md).

use crate::context::CoreContext;
use crate::mesh::message::{CoreLoad, CoreMessage, MoveMessage, MoveNews};
use crate::node::assignment_distributor::AssignmentDistributor;
use crate::node::core_balance::{CoreBalance, MovePolicy};
use base::{CoreId, Monotonic, PartitionId};
use net::Streams;
use offload::Offload;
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
}

impl Mover {
    pub(crate) fn new(policy: MovePolicy, cores: u16) -> Mover {
        let loads = vec![CoreLoad::default(); cores.into()];
        Mover { balance: CoreBalance::new(policy, cores), surveyed: None, loads, missing: 0, current: None }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.current.is_some()
    }

    /// Whether a partition may be on no core. No assignment and no report of partitions may begin meanwhile.
    pub(crate) fn is_in_transit(&self) -> bool {
        self.current.is_some_and(|current| !current.is_served)
    }

    /// The partition that the old core could bring back after a crash. It must not be deleted yet.
    pub(crate) fn unsettled(&self) -> Option<PartitionId> {
        self.current.map(|current| current.partition)
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let (last, _) = self.surveyed.filter(|_| self.missing == 0 && !self.is_busy())?;
        Some(last + self.balance.interval()?)
    }

    /// Begins a survey if one is due. The first call begins the schedule.
    pub(crate) fn poll(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let now = core.now.monotonic;
        let (last, _) = *self.surveyed.get_or_insert((now, now));
        if self.next_deadline().is_some_and(|due| due <= now) {
            self.surveyed = Some((now, last));
            self.missing = self.loads.len();
            core.mesh.send_all(|| CoreMessage::Move(MoveMessage::Survey { slot: 0, load: CoreLoad::default() }));
        }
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
                if self.missing == 0 && may_begin && assignments.is_idle() {
                    self.begin(core, assignments);
                }
            }
            (MoveNews::Stays, current) => *current = None,
            (MoveNews::Served, Some(Move { partition, from, to, began, is_served, .. })) => {
                *is_served = true;
                let paused_ms = core.now.monotonic.since(*began).as_millis() as u64;
                tracing::info!(%partition, from = from.0, to = to.0, paused_ms, "moved a partition to another core");
                assignments.on_moved(*partition, *from, *to);
                return Some(ViewUpdate::Place(MOVE_SET, vec![(*partition, Some(*to))]));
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

    pub(crate) fn on_placed(&mut self) {
        self.current.iter_mut().for_each(|current| current.is_placed = true);
        self.current.take_if(|current| current.is_forgotten);
    }

    fn begin(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, assignments: &AssignmentDistributor) {
        let (now, placements) = (core.now.monotonic, assignments.placements());
        let over = self.surveyed.map(|(last, before)| last.since(before)).unwrap_or_default();
        let Some((partition, to)) = self.balance.choose(now, &mut core.random, placements, (&self.loads, over)) else {
            return;
        };
        if let Some(from) = placements.core_of(partition).filter(|from| *from != to) {
            self.current =
                Some(Move { partition, from, to, began: now, is_served: false, is_placed: false, is_forgotten: false });
            core.mesh.send(from, CoreMessage::Move(MoveMessage::Leave { partition, to }));
        }
    }
}
