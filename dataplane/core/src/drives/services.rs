//! What the first core of a drive does for all its cores: it gives them free blocks, and writes the superblock.

use crate::context::CoreContext;
use crate::drives::calibration::{FlushCalibration, Measurement};
use crate::mesh::message::{CoreMessage, NodeMessage, StorageMessage};
use arena::Arena;
use base::{CoreId, Monotonic, Work};
use counters::Counter;
use link::DriveSpace;
use net::Streams;
use nvme_format::Superblock;
use nvme_log::{NamespaceSpace, SlabPool, SlabPoolRequest, SpaceLevel, StopReason, SuperblockWriter};
use nvme_plan::{Completion, Plan, Token};
use offload::Offload;
use std::sync::Arc;
use std::time::Duration;

/// The pause after an update of the superblock has found no buffers.
const MEMORY_RETRY: Duration = Duration::from_millis(10);

/// What the opening hands to the thread of the first core.
pub(crate) struct ServicesSeed {
    pub(crate) superblock: Superblock,
    pub(crate) slab_pool: SlabPool,
    pub(crate) calibration: Option<Box<Measurement>>,
}

pub(crate) struct DriveServices {
    cores: Arc<[CoreId]>,
    superblock: SuperblockWriter,
    /// The epoch that the drive has to get. `None` until the control plane asks for one.
    wanted_epoch: Option<u64>,
    /// The epoch that core 0 knows to be durable.
    reported_epoch: u64,
    is_stopping: bool,
    slab_pool: SlabPool,
    calibration: FlushCalibration,
    /// The node serves, so the measurement delays no start.
    may_calibrate: bool,
    /// What core 0 was told last.
    is_short: bool,
    /// When `poll` has something to do. Every turn asks for it, and few change it.
    next_poll: Option<Monotonic>,
}

impl DriveServices {
    pub(crate) fn new(
        cores: Arc<[CoreId]>,
        ServicesSeed { superblock, slab_pool, calibration }: ServicesSeed,
    ) -> DriveServices {
        DriveServices {
            cores,
            wanted_epoch: None,
            reported_epoch: superblock.epoch(),
            is_stopping: false,
            superblock: SuperblockWriter::new(superblock),
            slab_pool,
            calibration: FlushCalibration::new(calibration),
            may_calibrate: false,
            is_short: false,
            next_poll: Some(Monotonic::ZERO),
        }
    }

    pub(crate) fn space(&self) -> DriveSpace {
        space_of(&self.slab_pool)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.slab_pool.level() == SpaceLevel::Exhausted
    }

    /// The copies of the superblock may differ, or an update is due.
    pub(crate) fn is_updating(&self) -> bool {
        self.superblock.is_updating() || self.due_epoch().is_some()
    }

    /// The first order of a run always raises the epoch. Another control plane repeats it for the same registration.
    pub(crate) fn raise_epoch(&mut self, broker_epoch: u64) {
        if !self.is_stopping {
            self.wanted_epoch = Some(broker_epoch.max(self.wanted_epoch.unwrap_or(self.superblock.epoch() + 1)));
            self.hasten();
        }
    }

    /// After this, a copy that was made during the run has a lower epoch.
    pub(crate) fn begin_stop(&mut self) {
        self.is_stopping = true;
        self.wanted_epoch = self.wanted_epoch.map(|epoch| epoch + 1);
        self.hasten();
    }

    fn due_epoch(&self) -> Option<u64> {
        self.wanted_epoch.filter(|epoch| *epoch > self.superblock.epoch())
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.next_poll
    }

    fn hasten(&mut self) {
        self.next_poll = Some(Monotonic::ZERO);
    }

    pub(crate) fn allow_calibration(&mut self) {
        if !std::mem::replace(&mut self.may_calibrate, true) {
            self.hasten();
        }
    }

    /// A helper has measured a piece of the calibration.
    pub(crate) fn on_job(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, work: Box<dyn Work>) {
        self.hasten();
        if let Some(durable_writes) = self.calibration.on_job(work) {
            let message = || CoreMessage::Storage(StorageMessage::FlushMethod { durable_writes });
            self.cores.iter().for_each(|to| core.mesh.send(*to, message()));
        }
    }

    pub(crate) fn on_request(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, request: SlabPoolRequest) {
        self.hasten();
        self.slab_pool.on_request(core.now, request);
        self.send_slabs(core);
    }

    /// The file system may have space for a growth that it refused. Called from time to time, and sometimes with the
    /// blocks for which it has `room`.
    pub(crate) fn look_for_space(&mut self, room: Option<u64>) {
        room.into_iter().for_each(|blocks| self.slab_pool.set_room_to_grow(blocks));
        self.hasten();
    }

    /// Puts requests of the superblock and of the slab pool into the plan. `memory` is for writes to the device.
    /// After the core `has_stopped`, the process may end at any time, so no update of the superblock begins.
    #[inline(never)]
    pub(crate) fn poll(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        memory: &Arena,
        plan: &mut Plan,
        has_stopped: bool,
    ) {
        if self.may_calibrate && !has_stopped {
            self.calibration.poll(core, &mut self.superblock, memory);
        }
        if let Some(epoch) = self.due_epoch()
            && self.superblock.store_epoch(epoch, memory)
        {
            // The superblock has no room for an absurd epoch.
            self.wanted_epoch = Some(self.superblock.epoch());
        }
        self.superblock.poll(core.now, plan);
        self.slab_pool.poll(core.now, plan);
        self.send_slabs(core);
        let lacks_memory = self.due_epoch().is_some() && !self.superblock.is_updating();
        let retry_at = lacks_memory.then(|| core.now.monotonic + MEMORY_RETRY);
        self.next_poll = Monotonic::earliest([self.slab_pool.next_deadline(), retry_at]);
    }

    /// Sends the cores the slabs that they have asked for, and tells the cleaner and the gauges what is left.
    fn send_slabs(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        while let Some((to, reply)) = self.slab_pool.take_reply() {
            core.mesh.send(self.cores[usize::from(to.0)], CoreMessage::Storage(StorageMessage::Slabs(reply)));
        }
        let is_short = self.slab_pool.level() != SpaceLevel::Plenty;
        if std::mem::replace(&mut self.is_short, is_short) != is_short {
            core.send_to_node(NodeMessage::DriveShort { core: core.id, is_short });
        }
        let NamespaceSpace { capacity, free, .. } = self.slab_pool.space();
        core.counters.set(Counter::NamespaceCapacity, capacity);
        core.counters.set(Counter::NamespaceTaken, capacity.saturating_sub(free));
    }

    /// Returns whether the superblock writer or the slab pool sent the request with this token.
    #[inline]
    pub(crate) fn owns(token: Token) -> bool {
        SuperblockWriter::owns(token) || SlabPool::owns(token)
    }

    /// Such a request has completed. An error is the reason for which the namespace must stop.
    pub(crate) fn on_completion(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        completion: &Completion,
    ) -> Result<(), StopReason> {
        self.hasten();
        if SlabPool::owns(completion.token) {
            self.slab_pool.on_completion(core.now, completion);
            return Ok(());
        }
        self.superblock.on_completion(completion).map_err(StopReason::Superblock)?;
        if !self.superblock.is_updating() && self.reported_epoch < self.superblock.epoch() {
            self.reported_epoch = self.superblock.epoch();
            core.send_to_node(NodeMessage::DriveEpochRaised { core: core.id, epoch: self.reported_epoch });
        }
        Ok(())
    }
}

pub(super) fn space_of(slab_pool: &SlabPool) -> DriveSpace {
    let NamespaceSpace { capacity, usable, .. } = slab_pool.space();
    DriveSpace { capacity, usable }
}
