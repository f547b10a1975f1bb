//! One core's part of the vitals of its data plane.

use crate::context::CoreContext;
use crate::drives::services::DriveServices;
use crate::mesh::message::{CoreVitals, NodeMessage};
use counters::Counter;
use link::Vitals;
use net::Streams;
use nvme_log::{PressureLevel, Store, WatchedWrites, WriteWatch, take_was_full};
use offload::Offload;
use partition::Partitions;
use std::time::Duration;

/// Two intervals of the gauges make half a second.
const HANG_LOOKS: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct DriveWatch {
    awaited: WriteWatch,
    flushes: WriteWatch,
    /// Counts the looks of `hangs`.
    stall: WriteWatch,
    commit_time: Option<Duration>,
}

impl DriveWatch {
    pub(super) fn on_committed(&mut self, took: Duration) {
        self.commit_time = Some(took);
    }

    /// Whether a write has stayed open for several calls. They come as often as gauges are set.
    pub(super) fn hangs(&mut self, store: &Store) -> bool {
        self.stall.look(store, WatchedWrites::Journal) >= HANG_LOOKS
    }

    #[cold]
    pub(super) fn report(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        store: &mut Store,
        partitions: &Partitions,
        pressure: PressureLevel,
        services: Option<&DriveServices>,
    ) {
        let awaited = if pressure == PressureLevel::None { WatchedWrites::Commits } else { WatchedWrites::Journal };
        let vitals = Vitals {
            core_rounds: 0,
            drive_rounds: self.awaited.look(store, awaited),
            flush_rounds: self.flushes.look(store, WatchedWrites::PeriodicFlushes),
            commit_time: self.commit_time.take(),
            is_full: take_was_full(store) || partitions.has_unplaced(),
            is_link_down: core.counters.get(Counter::PortLinksDown) > 0,
            is_cut_from_brokers: core.net.ports().is_cut_from_brokers(),
            followers: partitions.followers(core.now.monotonic).collect(),
            drives: Vec::new(),
        };
        let space = services.map(|services| (services.space(), services.is_exhausted()));
        core.send_to_node(NodeMessage::Examined { core: core.id, vitals: Box::new(CoreVitals { vitals, space }) });
    }
}
