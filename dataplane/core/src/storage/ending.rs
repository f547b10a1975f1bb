//! How the storage of a core ends: by a clean stop, or because the node has no drive left.

use crate::context::CoreContext;
use crate::drives::CoreDrive;
use crate::mesh::message::{CoreMessage, NodeMessage, StorageMessage};
use base::Monotonic;
use counters::Counter;
use net::Streams;
use nvme_log::StopReason;
use nvme_plan::DeviceError;
use offload::Offload;
use std::time::Duration;

/// How long a core still runs after the last drive has failed. In this time it answers waiting requests, tells the
/// control plane, and withdraws commits that were not flushed.
const FAILED_ANSWERS_FOR: Duration = Duration::from_millis(500);
/// The time is shorter if the device is gone: no commit can be withdrawn, and the next process should connect soon.
const GONE_ANSWERS_FOR: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Ending {
    is_stopping: bool,
    /// The store has made everything durable.
    has_store_stopped: bool,
    /// When core 0 was told of the stop.
    stopped_at: Option<Monotonic>,
    /// No drive is left: when this core ends, and the first reason.
    failed: Option<(Monotonic, StopReason)>,
}

impl Ending {
    pub(crate) fn stopped_at(&self) -> Option<Monotonic> {
        self.stopped_at
    }

    pub(crate) fn failed(&self) -> Option<(Monotonic, StopReason)> {
        self.failed
    }

    pub(super) fn begin_stop(&mut self) {
        self.is_stopping = true;
    }

    pub(super) fn on_store_stopped(&mut self) {
        self.has_store_stopped = true;
    }

    /// Tells core 0 once that this core has stopped, and that the copies of its superblock agree. A failed drive does
    /// not keep the others from their clean stop.
    pub(super) fn report(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        is_updating: bool,
        is_lost: bool,
    ) {
        let is_settled = self.has_store_stopped && !is_updating;
        if self.is_stopping && (is_settled || is_lost) && self.stopped_at.is_none() {
            self.stopped_at = Some(core.now.monotonic);
            core.send_to_node(NodeMessage::Stopped);
        }
    }

    /// The namespace has failed, here or on another core.
    pub(super) fn on_namespace_stopped(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        drive: &CoreDrive,
        reason: StopReason,
    ) {
        core.counters.set(Counter::NamespaceStopped, 1);
        if drive.has_others {
            core.counters.set(Counter::NamespaceCapacity, 0);
            core.counters.set(Counter::NamespaceTaken, 0);
        } else {
            tracing::error!(core = core.id.0, %reason, "the namespace stopped; its partitions are offline");
            self.on_no_drive_left(core.now.monotonic, reason);
        }
        // nvme/README.md rule 6: all lanes stop, since one flush covers the writes of all of them.
        for to in drive.cores.iter() {
            core.mesh.send(*to, CoreMessage::Storage(StorageMessage::NamespaceStopped { reason }));
        }
        core.send_to_node(NodeMessage::DriveFailed { core: core.id, reason });
    }

    pub(super) fn on_no_drive_left(&mut self, now: Monotonic, reason: StopReason) {
        let answers_for = if reason.error() == DeviceError::Gone { GONE_ANSWERS_FOR } else { FAILED_ANSWERS_FOR };
        self.failed.get_or_insert((now + answers_for, reason));
    }
}
