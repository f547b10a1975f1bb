//! Takes unused blocks back from the active extents: from those of idle partitions every few minutes, and from all when
//! the namespace runs short.

use crate::api::{LogSlot, SpaceLevel};
use crate::partition::Partition;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{Monotonic, Now};
use nvme_format::record::JournalChange;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(300);
/// Time until the next attempt when the journal had no room.
const RETRY: Duration = Duration::from_millis(1);
/// Partitions that one turn looks at.
const BATCH: usize = 128;

#[derive(Default)]
pub struct UnusedBlocks {
    due: Monotonic,
    /// The partition at which the present round goes on. `None` stands for the first.
    next: Option<LogSlot>,
}

impl UnusedBlocks {
    pub fn next_deadline(&self) -> Monotonic {
        self.due
    }

    /// The namespace has less space than before. A new round begins.
    pub fn hasten(&mut self, resources: &mut Resources) {
        *self = UnusedBlocks::default();
        resources.space.set_reclaiming(true);
    }

    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        if now.monotonic < self.due {
            return;
        }
        let level = resources.space.level();
        let partitions = resources.partitions.iter_from(self.next).take(BATCH + 1);
        let mut found: Vec<_> = partitions.map(|(slot, log)| (slot, shrinkage(log, now.monotonic, level))).collect();
        self.next = found.drain(BATCH.min(found.len())..).next().map(|(slot, _)| slot);
        for (slot, shrinkage) in found {
            if shrinkage.is_some_and(|shrinkage| change(resources, slot, shrinkage).is_err()) {
                self.next = Some(slot);
                self.due = now.monotonic + RETRY;
                // Without a checkpoint, the journal may never have room.
                resources.space.set_reclaiming(!resources.space.is_checkpoint_stuck());
                return;
            }
        }
        if self.next.is_none() {
            self.due = now.monotonic + INTERVAL;
            resources.space.set_reclaiming(false);
            resources.backpressure.on_freed();
        }
    }
}

fn shrinkage(log: &Partition, now: Monotonic, level: SpaceLevel) -> Option<JournalChange<'static>> {
    let extent = log.bytes().active_extent()?;
    let keeps = level == SpaceLevel::Plenty && log.growth().keeps(now, extent.unused_blocks().into());
    extent.shrinkage().filter(|_| !keeps)
}
