//! This core's part in the move of a partition between two cores (dataplane/DRIVES.md#moves-between-cores): it drains a
//! partition that leaves, keeps its commands meanwhile, and returns them to their senders with the new core. On another
//! drive, the new core has a future replica (dataplane/DRIVES.md#moves-between-drives).

use crate::context::CoreContext;
use crate::mesh::message::{CoreLoad, CoreMessage, MoveMessage, MoveNews, NodeMessage, StorageMessage};
use base::{CoreId, IdMap, Monotonic, PartitionId};
use counters::Counter;
use handoff::{Command, Division, Outcome, ShareCommand, divide};
use net::Streams;
use nvme_log::{AwaitedCheckpoint, AwaitedFlush, LogCopies, LogMoves, LogSlot, Store};
use offload::Offload;
use partition::{CopyId, EarlierReads, MovingPartition, PartitionCopies, PartitionMoves, Partitions};
use std::time::Duration;

/// A partition that is not drained within this time stays.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(100);
/// The same for a move to another drive. It includes the last records of the copy, and their flush.
const SWITCH_TIME_MAX: Duration = Duration::from_millis(500);
/// Requests wait so long for the deletion of an old log. Then they are refused, because they may name other partitions too.
const DELETION_WAIT_MAX: Duration = Duration::from_millis(500);
/// A core looks so often whether the deletion of an old log is flushed.
const FLUSH_LOOK: Duration = Duration::from_millis(1);
/// A core passes on commands for so long after their partition has left. A response may take as long to be read.
const FORWARDS_FOR: Duration = Duration::from_secs(600);
/// Partitions that a survey names.
const HOTTEST: usize = 16;

#[derive(Default)]
pub(crate) struct Moves {
    step: Option<Step>,
    /// What has come for the leaving partition, in order.
    parked: Vec<Parked>,
    left: IdMap<PartitionId, Departure>,
}

/// A partition that has left.
#[derive(Clone, Copy)]
struct Departure {
    to: CoreId,
    /// The new core has a copy, in which the stored ranges of responses mean nothing.
    is_to_other_drive: bool,
    /// This core remembers it until then.
    until: Monotonic,
}

enum Step {
    /// Commands that change the log wait. With `reads`, all others wait too.
    Draining {
        partition: PartitionId,
        to: CoreId,
        until: Monotonic,
        reads: Option<EarlierReads>,
        /// The copy that is to take the place of the log.
        copy: Option<CopyId>,
    },
    /// The copy is complete. Nobody serves it before the old log is deleted for good.
    Deleting {
        id: PartitionId,
        to: CoreId,
        partition: Box<MovingPartition>,
        flush: Option<AwaitedFlush>,
        next_look: Monotonic,
        /// `None` once commands no longer wait.
        waits_until: Option<Monotonic>,
    },
    /// The new core writes its checkpoints, or takes its future replica into service.
    Left {
        partition: PartitionId,
        to: CoreId,
        is_to_other_drive: bool,
    },
    Forgetting(AwaitedCheckpoint),
    Arriving {
        from: CoreId,
        partition: Box<MovingPartition>,
        log: LogSlot,
        checkpoint: AwaitedCheckpoint,
    },
}

/// How far the old core is with the end of a move to another drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchStep {
    Held,
    Deleting,
}

/// Something for the partitions of a core.
pub(crate) enum Parked {
    Command(Command),
    Message(StorageMessage),
}

/// The partitions of a core and their log.
pub(crate) struct Stored<'a> {
    pub(crate) partitions: &'a mut Partitions,
    pub(crate) store: &'a mut Store,
}

impl Moves {
    /// Whether commands need no look.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.step.is_none() && self.left.is_empty()
    }

    #[inline]
    pub(crate) fn is_moving(&self) -> bool {
        self.step.is_some()
    }

    /// Whether a partition waits for its appends to end.
    pub(crate) fn is_draining(&self) -> bool {
        matches!(self.step, Some(Step::Draining { .. }))
    }

    /// The partition that has left this core, until its new core serves it.
    pub(crate) fn in_transit(&self) -> Option<PartitionId> {
        match self.step {
            Some(Step::Left { partition, .. } | Step::Deleting { id: partition, .. }) => Some(partition),
            _ => None,
        }
    }

    pub(crate) fn switch(&self) -> Option<(PartitionId, SwitchStep)> {
        match self.step {
            Some(Step::Draining { partition, copy: Some(_), .. }) => Some((partition, SwitchStep::Held)),
            Some(Step::Deleting { id, .. }) => Some((id, SwitchStep::Deleting)),
            _ => None,
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        match self.step {
            Some(Step::Draining { until, .. } | Step::Deleting { next_look: until, .. }) => Some(until),
            _ => None,
        }
    }

    /// The partition for which this has to wait.
    fn awaited(&self, changes_logs: bool) -> Option<PartitionId> {
        match &self.step {
            Some(Step::Draining { partition, reads, .. }) if changes_logs || reads.is_some() => Some(*partition),
            _ => self.in_transit(),
        }
    }

    /// Deals with the two commands that neither wait for a moving partition nor follow it.
    fn amend(&mut self, command: &mut Command) {
        match command {
            // A `Cancel` overtakes the parked Fetch of its request. That Fetch must not begin to wait afterwards.
            Command::Cancel(id) => {
                for parked in &mut self.parked {
                    if let Parked::Command(Command::Fetch(fetch)) = parked {
                        fetch.wait &= fetch.request_id != *id;
                    }
                }
            }
            // The request gets no records of such a partition and no error. After the new view, requests ask the new core.
            Command::Share(ShareCommand::Watch { entries, .. }) => {
                entries.retain(|(_, id)| !self.left.contains_key(id) && self.in_transit() != Some(*id));
            }
            _ => {}
        }
    }

    /// Returns the part of the command that this core carries out now.
    #[inline(never)]
    pub(crate) fn screen(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        mut command: Command,
    ) -> Option<Command> {
        self.amend(&mut command);
        let is_overdue = matches!(self.step, Some(Step::Deleting { waits_until: None, .. }));
        let awaited = self.awaited(command.changes_logs()).filter(|_| !is_overdue);
        loop {
            let moving = command.find_partition(|id| Some(*id) == awaited || self.left.contains_key(id));
            let Some(partition) = moving else { return Some(command) };
            if matches!(command, Command::ReadWindow(_))
                && self.left.get(&partition).is_some_and(|it| it.is_to_other_drive)
            {
                return Some(command);
            }
            let (stays, goes) = match divide(command, partition) {
                Division::Stays(command) => return Some(command),
                Division::Goes(goes) => (None, goes),
                Division::Both(stays, goes) => {
                    let request_id = goes.request_id().expect("only the commands of clients are divided");
                    core.mesh.send(request_id.core, CoreMessage::Outcome(Outcome::Divided { request_id }));
                    (Some(stays), goes)
                }
            };
            match self.left.get(&partition) {
                Some(left) => reroute(core, partition, left.to, goes),
                None => self.parked.push(Parked::Command(goes)),
            }
            command = stays?;
        }
    }

    /// The same for a message of core 0.
    #[inline(never)]
    pub(crate) fn screen_message(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        message: StorageMessage,
    ) -> Option<StorageMessage> {
        let partition = match &message {
            StorageMessage::TierCall(call) => call.partition,
            StorageMessage::RepairOrder(order) => order.partition,
            StorageMessage::Assign(set) => {
                set.assignments.iter().for_each(|assignment| _ = self.left.remove(&assignment.partition));
                return Some(message);
            }
            _ => return Some(message),
        };
        match self.left.get(&partition) {
            Some(left) => core.mesh.send(left.to, CoreMessage::Storage(message)),
            None if self.awaited(true) == Some(partition) => self.parked.push(Parked::Message(message)),
            None => return Some(message),
        }
        None
    }

    /// Returns what has waited, for another look.
    pub(crate) fn on_message(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        Stored { partitions, store }: Stored<'_>,
        message: MoveMessage,
    ) -> Vec<Parked> {
        let now = core.now.monotonic;
        match message {
            MoveMessage::Survey { slot, load } => {
                self.left.retain(|_, left| now < left.until);
                survey(core, partitions, slot, load);
            }
            MoveMessage::Leave { partition, to } => {
                assert!(self.step.is_none(), "one partition of a node moves at a time");
                if PartitionMoves::of(partitions)
                    .movable_log(partition)
                    .is_some_and(|log| LogMoves::of(store).is_movable(log))
                {
                    PartitionMoves::of(partitions).pause(partition);
                    LogMoves::of(store).hold_off_checkpoints(true);
                    let until = now + DRAIN_TIME_MAX;
                    self.step = Some(Step::Draining { partition, to, until, reads: None, copy: None });
                } else {
                    core.send_to_node(NodeMessage::Move(MoveNews::Stays));
                }
            }
            MoveMessage::Switch { copy, to } => {
                assert!(self.step.is_none(), "one partition of a node moves at a time");
                let CopyId { partition, .. } = copy;
                PartitionMoves::of(partitions).pause(partition);
                let until = now + SWITCH_TIME_MAX;
                self.step = Some(Step::Draining { partition, to, until, reads: None, copy: Some(copy) });
            }
            MoveMessage::Promote { from, id, partition } => {
                self.left.remove(&id);
                PartitionMoves::of(partitions).promote(core.now, store, id, *partition);
                tell_served(core, from);
            }
            MoveMessage::Arrive { from, partition } => {
                let (partition, log) = *partition;
                let (log, checkpoint) = LogMoves::of(store).arrive(log);
                self.step = Some(Step::Arriving { from, partition: Box::new(partition), log, checkpoint });
            }
            MoveMessage::Served => {
                let Some(Step::Left { partition, to, is_to_other_drive }) = self.step.take() else {
                    panic!("a partition has left")
                };
                self.left.insert(partition, Departure { to, is_to_other_drive, until: now + FORWARDS_FOR });
                if is_to_other_drive {
                    core.send_to_node(NodeMessage::Move(MoveNews::Forgotten));
                } else {
                    self.step = Some(Step::Forgetting(LogMoves::of(store).forget_left()));
                }
                return std::mem::take(&mut self.parked);
            }
            MoveMessage::Forgotten => LogMoves::of(store).release_arrived(),
            MoveMessage::Owns(partition) => _ = self.left.remove(&partition),
        }
        Vec::new()
    }

    /// Takes the next step if it is due. Returns `None` if none was, and otherwise the commands that
    /// need another look.
    pub(crate) fn advance(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        Stored { partitions, store }: Stored<'_>,
    ) -> Option<Vec<Parked>> {
        match self.step.take()? {
            Step::Draining { partition, to, until, mut reads, copy } => {
                let moves = PartitionMoves::of(partitions);
                let log = if copy.is_some() { moves.replaceable_log(partition) } else { moves.movable_log(partition) };
                let Some(log) = log.filter(|_| core.now.monotonic < until) else {
                    PartitionMoves::of(partitions).resume(store, partition);
                    copy.into_iter()
                        .for_each(|copy| PartitionCopies::of(partitions).continue_copy(core.now, store, copy));
                    return Some(self.stay(core, store));
                };
                let is_prepared = match copy {
                    Some(copy) => {
                        PartitionCopies::of(partitions).finish_copy(core.now, store, copy)
                            && store.partition(log).is_durable()
                    }
                    None => LogMoves::of(store).prepare(log),
                };
                let mut moves = PartitionMoves::of(partitions);
                // Followers have to fetch until the last batch is acknowledged.
                let is_ready = is_prepared && moves.is_drained(partition);
                if !is_ready || !moves.have_ended(reads.get_or_insert_with(|| moves.present_reads())) {
                    self.step = Some(Step::Draining { partition, to, until, reads, copy });
                    return None;
                }
                let moving = moves.leave(core.now, store, partition);
                if copy.is_some() {
                    PartitionCopies::of(partitions).discard(core.now, store, partition);
                    let (moving, next_look) = (Box::new(moving), core.now.monotonic);
                    let (flush, waits_until) = (None, Some(next_look + DELETION_WAIT_MAX));
                    self.step =
                        Some(Step::Deleting { id: partition, to, partition: moving, flush, next_look, waits_until });
                } else {
                    let moving = Box::new((moving, LogMoves::of(store).leave(log)));
                    core.mesh.send(to, CoreMessage::Move(MoveMessage::Arrive { from: core.id, partition: moving }));
                    self.step = Some(Step::Left { partition, to, is_to_other_drive: false });
                }
            }
            // The failed drive may still have the old log, so the copy must not get records that the log lacks.
            Step::Deleting { .. } if store.stop_reason().is_some() => return Some(self.stay(core, store)),
            Step::Deleting { id, to, partition, flush, mut waits_until, .. } => {
                let flush = flush.or_else(|| store.find(id).is_none().then(|| LogCopies::of(store).next_flush()));
                if !flush.is_some_and(|flush| LogCopies::of(store).poll_flush(flush)) {
                    let next_look = core.now.monotonic + FLUSH_LOOK;
                    let passed = waits_until.take_if(|until| *until <= core.now.monotonic);
                    self.step = Some(Step::Deleting { id, to, partition, flush, next_look, waits_until });
                    return passed.map(|_| std::mem::take(&mut self.parked));
                }
                core.mesh.send(to, CoreMessage::Move(MoveMessage::Promote { from: core.id, id, partition }));
                self.step = Some(Step::Left { partition: id, to, is_to_other_drive: true });
            }
            Step::Arriving { from, partition, log, checkpoint } if LogMoves::of(store).is_complete(checkpoint) => {
                self.left.remove(&store.partition(log).id());
                PartitionMoves::of(partitions).arrive(core.now, store, log, *partition);
                core.counters.add(Counter::PartitionsMoved, 1);
                tell_served(core, from);
            }
            Step::Forgetting(checkpoint) if LogMoves::of(store).is_complete(checkpoint) => {
                core.send_to_node(NodeMessage::Move(MoveNews::Forgotten));
            }
            waiting => {
                self.step = Some(waiting);
                return None;
            }
        }
        Some(Vec::new())
    }

    /// Ends a move that has not succeeded. Returns what has waited.
    fn stay(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, store: &mut Store) -> Vec<Parked> {
        LogMoves::of(store).hold_off_checkpoints(false);
        core.send_to_node(NodeMessage::Move(MoveNews::Stays));
        std::mem::take(&mut self.parked)
    }
}

fn tell_served(core: &mut CoreContext<impl Streams, impl Offload>, old_core: CoreId) {
    core.mesh.send(old_core, CoreMessage::Move(MoveMessage::Served));
    core.send_to_node(NodeMessage::Move(MoveNews::Served));
}

/// The command goes through its sender, which has to learn of the new core before that one answers.
fn reroute(core: &mut CoreContext<impl Streams, impl Offload>, partition: PartitionId, to: CoreId, command: Command) {
    let (sender, command) = (command.request_id(), Box::new(command));
    match sender {
        Some(request) => core.mesh.send(request.core, CoreMessage::Outcome(Outcome::Rerouted { to, command })),
        None => core.send_to_node(NodeMessage::Rerouted { partition, to, from: core.id, command }),
    }
}

fn survey(
    core: &mut CoreContext<impl Streams, impl Offload>,
    partitions: &mut Partitions,
    slot: usize,
    mut load: CoreLoad,
) {
    let next = PartitionMoves::of(partitions).take_loads(slot, |partition, units, may_move| {
        load.total += units;
        let rank = load.hottest.partition_point(|(_, more)| *more >= units);
        if may_move && rank < HOTTEST {
            load.hottest.truncate(HOTTEST - 1);
            load.hottest.insert(rank, (partition, units));
        }
    });
    match next {
        Some(slot) => core.mesh.send(core.id, CoreMessage::Move(MoveMessage::Survey { slot, load })),
        None => core.send_to_node(NodeMessage::Move(MoveNews::Load(core.id, load))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::PartitionIndex;
    use handoff::{EntryIndex, Fetch, PendingRequestId, ReadFrom, ReaderKind, ShareConsumer, ShareSessionNumber};
    use settings::{DeliverySettings, ShareOffsetReset};
    use std::sync::Arc;

    fn partition(index: i32) -> PartitionId {
        PartitionId { index: PartitionIndex(index), ..PartitionId::default() }
    }

    fn request(generation: u32) -> PendingRequestId {
        PendingRequestId { core: CoreId(1), slot: 2, generation }
    }

    fn waiting_fetch(request_id: PendingRequestId) -> Parked {
        Parked::Command(Command::Fetch(Fetch {
            request_id,
            reader: ReaderKind::Debugging,
            read_from: ReadFrom::Leader,
            follower: None,
            bytes_max: 1,
            ready_max: 1,
            ranges_max: 1,
            has_bytes: false,
            wait: true,
            bytes_min: 1,
            delayed_since: None,
            entries: Vec::new(),
        }))
    }

    fn share_consumer() -> Arc<ShareConsumer> {
        Arc::new(ShareConsumer {
            connection: request(1),
            group: "group".into(),
            member: "member".into(),
            session: ShareSessionNumber(1),
            settings: DeliverySettings {
                lock_duration: Duration::from_secs(30),
                delivery_limit: 5,
                record_locks_max: 100,
                reads_committed: false,
                allows_renew: true,
                offset_reset: ShareOffsetReset::Latest,
                has_dead_letters: false,
            },
            adds_partitions: true,
        })
    }

    #[test]
    fn a_cancel_ends_the_wait_of_its_parked_fetch() {
        let mut moves =
            Moves { parked: vec![waiting_fetch(request(1)), waiting_fetch(request(2))], ..Moves::default() };
        moves.amend(&mut Command::Cancel(request(2)));
        let waits = |parked: &Parked| matches!(parked, Parked::Command(Command::Fetch(fetch)) if fetch.wait);
        assert_eq!(Vec::from_iter(moves.parked.iter().map(waits)), [true, false]);
    }

    #[test]
    fn a_share_fetch_skips_the_partitions_that_have_left() {
        let step = Some(Step::Left { partition: partition(0), to: CoreId(2), is_to_other_drive: false });
        let mut moves = Moves { step, ..Moves::default() };
        let until = Monotonic::ZERO + FORWARDS_FOR;
        moves.left.insert(partition(2), Departure { to: CoreId(2), is_to_other_drive: false, until });
        let entries = Vec::from_iter((0..3).map(|index| (EntryIndex(index as u32), partition(index))));
        let mut command = Command::Share(ShareCommand::Watch { consumer: share_consumer(), bytes_min: 1, entries });
        moves.amend(&mut command);
        let Command::Share(ShareCommand::Watch { entries, .. }) = command else { unreachable!() };
        assert_eq!(entries, [(EntryIndex(1), partition(1))]);
    }
}
