//! When the broker sends its next heartbeat.

use base::{Monotonic, NodeId};
use image::MetadataImage;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    next: Monotonic,
    is_open: bool,
    /// The metadata offset of the last heartbeat.
    reported_offset: i64,
    paused_until: Monotonic,
}

impl Heartbeats {
    /// A heartbeat is due early if the controller waits for this broker's metadata offset: to unfence this broker, or
    /// to release another one that stops.
    pub fn is_due(&self, node: NodeId, image: &MetadataImage, now: Monotonic) -> bool {
        let is_awaited = || {
            let mut brokers = image.cluster.brokers.values();
            brokers.any(|it| if it.id == node { it.fenced } else { it.in_controlled_shutdown && !it.fenced })
        };
        let may_send = !self.is_open && now >= self.paused_until;
        may_send && (now >= self.next || (image.provenance.offset > self.reported_offset && is_awaited()))
    }

    pub fn on_sent(&mut self, metadata_offset: i64, now: Monotonic, interval: Duration) {
        self.is_open = true;
        self.reported_offset = metadata_offset;
        self.next = now + interval;
    }

    /// Returns false if no heartbeat was open.
    pub fn on_ended(&mut self) -> bool {
        std::mem::take(&mut self.is_open)
    }

    pub fn hasten(&mut self) {
        self.next = Monotonic::ZERO;
    }

    /// No heartbeat has left since the last `hasten`.
    pub fn is_hastened(&self) -> bool {
        self.next == Monotonic::ZERO
    }

    pub fn pause_until(&mut self, until: Monotonic) {
        self.paused_until = until;
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        (!self.is_open).then_some(self.next.max(self.paused_until))
    }
}
