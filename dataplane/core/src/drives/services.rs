//! What the first core of a drive does for all its cores: it gives them free blocks, and writes the superblock.

use crate::context::CoreContext;
use crate::mesh::message::{CoreMessage, NodeMessage, StorageMessage};
use crate::startup::calibration::{FlushCalibration, Measurement};
use arena::Arena;
use base::{CoreId, Monotonic, Now, Work};
use counters::Counter;
use link::DriveSpace;
use net::Streams;
use nvme_format::Superblock;
use nvme_log::{NamespaceSpace, SlabPool, SlabPoolRequest, SpaceLevel, StopReason, SuperblockWriter};
use nvme_plan::{Completion, Plan, Token};
use offload::Offload;
use std::sync::Arc;

/// What the opening hands to the thread of the first core.
pub(crate) struct ServicesSeed {
    pub(crate) superblock: Superblock,
    pub(crate) slab_pool: SlabPool,
    pub(crate) calibration: Option<Box<Measurement>>,
}

pub(crate) struct DriveServices {
    cores: Arc<[CoreId]>,
    superblock: SuperblockWriter,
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

    /// The copies of the superblock may differ.
    pub(crate) fn is_updating(&self) -> bool {
        self.superblock.is_updating()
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
        self.superblock.poll(core.now, plan);
        self.slab_pool.poll(core.now, plan);
        self.send_slabs(core);
        self.next_poll = self.slab_pool.next_deadline();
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
    pub(crate) fn on_completion(&mut self, now: Now, completion: &Completion) -> Result<(), StopReason> {
        self.hasten();
        if SlabPool::owns(completion.token) {
            self.slab_pool.on_completion(now, completion);
            return Ok(());
        }
        self.superblock.on_completion(completion).map_err(StopReason::Superblock)
    }
}

pub(super) fn space_of(slab_pool: &SlabPool) -> DriveSpace {
    let NamespaceSpace { capacity, usable, .. } = slab_pool.space();
    DriveSpace { capacity, usable }
}
