//! What the namespaces of one controller share: the lock, the queue pairs, the health and the fate.
//!
//! A controller on PCIe serves all its namespaces that the process opens. Over TCP, each namespace has its own.

use crate::spdk_options::NvmeOpenError;
use base::{SortedMap, TransportId};
use nvme_plan::DeviceError;
use spdk_sys::{NvmeController, NvmeHealth};
use std::fmt;
use std::os::unix::net::UnixDatagram;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

#[derive(Debug)]
pub(super) struct SharedController {
    /// With the namespace that was opened first.
    nvme: Arc<NvmeController>,
    name: String,
    /// Why the use of the controller has ended (nvme/SPDK.md rule 1).
    failure: OnceLock<DeviceError>,
    health: Mutex<HealthAnswers>,
    /// For each open namespace, the queue pairs that it will use.
    queues: Mutex<SortedMap<u32, u16>>,
    /// The last field, so that the next user finds the controller shut down.
    _locks: Vec<UnixDatagram>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HealthAnswers {
    pub(super) count: u64,
    pub(super) newest: NvmeHealth,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}

impl SharedController {
    pub(super) fn new(nvme: Arc<NvmeController>, transport: &TransportId, locks: Vec<UnixDatagram>) -> Arc<Self> {
        Arc::new(SharedController {
            nvme,
            name: transport.pci_address().map_or_else(|| transport.to_string(), |_| transport.controller().to_owned()),
            failure: OnceLock::new(),
            health: Mutex::default(),
            queues: Mutex::default(),
            _locks: locks,
        })
    }

    /// Returns the controller at a PCI address, and calls `connect` unless it is open. A silent controller holds up only
    /// the threads that open its own namespaces.
    pub(super) fn at(
        address: &str,
        connect: impl FnOnce() -> Result<Arc<Self>, NvmeOpenError>,
    ) -> Result<Arc<Self>, NvmeOpenError> {
        static OPEN: Mutex<SortedMap<String, Arc<Mutex<Weak<SharedController>>>>> = Mutex::new(SortedMap::new());
        let entry = Arc::clone(locked(&OPEN).entry(address.to_owned()).or_default());
        let mut entry = locked(&entry);
        let shared = entry.upgrade().map_or_else(connect, Ok)?;
        *entry = Arc::downgrade(&shared);
        match shared.failure() {
            Some(error) => Err(NvmeOpenError::Lost(error.to_string())),
            None => Ok(shared),
        }
    }

    pub(super) fn nvme(&self) -> &NvmeController {
        &self.nvme
    }

    /// Sets queue pairs aside for a namespace, until `release`.
    pub(super) fn claim(&self, namespace: u32, count: u16) -> Result<(), NvmeOpenError> {
        let mut queues = locked(&self.queues);
        if queues.contains_key(&namespace) {
            return Err(NvmeOpenError::OpenedTwice);
        }
        let offered = self.nvme.identity().queue_pairs;
        let wanted = queues.values().fold(count, |sum, count| sum.saturating_add(*count));
        if offered < wanted.into() {
            return Err(NvmeOpenError::TooFewQueues { offered, wanted });
        }
        queues.insert(namespace, count);
        Ok(())
    }

    pub(super) fn release(&self, namespace: u32) {
        locked(&self.queues).remove(&namespace);
    }

    /// Polls the admin queue, and sends a keep-alive if one is due. Returns whether the controller has announced a
    /// change of its health.
    pub(super) fn poll_admin(&self) -> bool {
        match self.nvme.poll_admin() {
            Err(error) => self.fail(DeviceError::Gone, error),
            Ok(events) if events.removed => self.fail(DeviceError::Gone, "it was removed or changed"),
            Ok(events) => return events.health_changed,
        }
        false
    }

    /// An answer counts for all namespaces, whichever of them has asked for it.
    pub(super) fn health(&self) -> HealthAnswers {
        let answer = self.nvme.take_health();
        let mut health = locked(&self.health);
        if let Some(newest) = answer {
            *health = HealthAnswers { count: health.count + 1, newest };
        }
        *health
    }

    /// Ends the use of all namespaces on all cores. Only the first reason counts.
    pub(super) fn fail(&self, error: DeviceError, reason: impl fmt::Display) {
        self.nvme.abandon();
        if self.failure.set(error).is_ok() {
            tracing::error!(device = %self.name, %reason, "this process no longer uses the NVMe namespace");
        }
    }

    pub(super) fn failure(&self) -> Option<DeviceError> {
        self.failure.get().copied()
    }
}
