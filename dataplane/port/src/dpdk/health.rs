//! What the cores know about the state of a port. Reading it never reaches the driver.

use crate::interface::PortLoss;
use dpdk_sys::{DeviceEvent, EthernetDevice};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};

#[derive(Debug)]
pub(crate) struct PortHealth {
    devices: Vec<EthernetDevice>,
    is_link_up: AtomicBool,
    missed: AtomicU64,
    /// One bit for each `PortLoss` that a core or the watcher has found.
    losses: AtomicU8,
}

impl PortHealth {
    pub(super) fn new(devices: Vec<EthernetDevice>) -> PortHealth {
        PortHealth { devices, is_link_up: AtomicBool::new(false), missed: AtomicU64::new(0), losses: AtomicU8::new(0) }
    }

    pub(super) fn is_link_up(&self) -> bool {
        self.is_link_up.load(Relaxed)
    }

    pub(super) fn set_link(&self, is_up: bool) {
        self.is_link_up.store(is_up, Relaxed);
    }

    /// Frames that the devices have dropped for want of room.
    pub(super) fn missed(&self) -> u64 {
        self.missed.load(Relaxed)
    }

    pub(super) fn set_missed(&self, frames: u64) {
        self.missed.store(frames, Relaxed);
    }

    /// Events of the driver do not pass through the watcher, which may be waiting for a dead card.
    pub(super) fn loss(&self) -> Option<PortLoss> {
        let is_found = |loss: &PortLoss| self.losses.load(Relaxed) & 1 << *loss as u8 != 0;
        match self.devices.iter().find_map(|device| device.event()) {
            Some(DeviceEvent::Reset) => Some(PortLoss::Reset),
            Some(DeviceEvent::Removal) => Some(PortLoss::Removed),
            None => [PortLoss::Removed, PortLoss::Reset, PortLoss::Stalled].into_iter().find(is_found),
        }
    }

    pub(super) fn report(&self, loss: PortLoss) {
        self.losses.fetch_or(1 << loss as u8, Relaxed);
    }
}
