//! Forgets idle producers. A partition with many of them takes several turns.

use crate::api::LogSlot;
use crate::deletion::truncations::Truncations;
use crate::partition::producer_state::producer_pages::REMOVAL_BYTES_MAX;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::{Claimant, with_overhead};
use base::{Monotonic, Now, ProducerId, SortedMap, WallMillis};

#[derive(Default)]
pub struct ProducerExpiry {
    /// For each partition under way, the time before which a producer has to have written last, and the next id.
    running: SortedMap<LogSlot, (WallMillis, ProducerId)>,
}

impl ProducerExpiry {
    /// Forgets the producers of a partition that wrote nothing since `before`. A small table is done at once. A
    /// truncation needs the table unchanged, so it leaves the producers to the next call.
    pub fn begin(
        &mut self,
        now: Now,
        slot: LogSlot,
        before: WallMillis,
        truncations: &Truncations,
        resources: &mut Resources,
    ) {
        if !self.running.contains_key(&slot) && !truncations.is_running(slot) {
            self.step(now, slot, before, ProducerId(i64::MIN), resources);
        }
    }

    pub fn poll(&mut self, now: Now, truncations: &Truncations, resources: &mut Resources) {
        if let Some((slot, (before, from))) =
            self.running.pop_first().filter(|(slot, _)| !truncations.is_running(*slot))
        {
            self.step(now, slot, before, from, resources);
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        (!self.running.is_empty()).then_some(Monotonic::ZERO)
    }

    /// A page that loses producers has to be written again. Without space for that, the producers stay.
    fn step(&mut self, now: Now, slot: LogSlot, before: WallMillis, from: ProducerId, resources: &mut Resources) {
        let Resources { partitions, space, .. } = resources;
        let Some(partition) = partitions.get_mut(slot) else { return };
        let is_paged = partition.producers().pages().may_need_pages();
        let room =
            if is_paged { space.ensure(now, Claimant::Internal, with_overhead(REMOVAL_BYTES_MAX)) } else { Ok(()) };
        let size = partition.state_size();
        let next = match room {
            Ok(()) => partition.expire_producers(before, from),
            Err(NoSpace::Yet) => Some(from),
            Err(NoSpace::Full) => None,
        };
        space.on_resized(size, partition.state_size());
        self.running.extend(next.map(|next| (slot, (before, next))));
    }
}
