//! Collects what the `Compactor` has to know about a log, over several turns. A log may have millions of producers, and
//! its older aborted transactions are in pages on the device.

use crate::cleaning::{PassError, PassOptions};
use crate::partition::Partition;
use crate::partition::producer_state::transactions::overlapping;
use arena::BufferRef;
use base::{Offset, ProducerId, WallMillis};
use compaction::{AbortedTransaction, CompactionPlan, KeyBudget, LastOfProducer};
use nvme_format::blob::{AbortedRange, ProducerState};
use nvme_format::place::PagePlace;
use std::ops::Range;

/// Producers that one turn looks at.
const PRODUCERS_A_TURN: usize = 4096;
/// The pass keeps 1/16 of its memory budget for read and write buffers, and 8 MiB at most. The keys get the rest.
const BUFFERS_DIVISOR: usize = 16;
const BUFFERS_MAX: usize = 8 << 20;

/// What a pass needs to know beside its log.
#[derive(Clone, Copy)]
pub struct PassStart {
    pub now: base::Now,
    /// Delete horizons up to this time have passed.
    pub deletion_time: WallMillis,
    pub options: PassOptions,
    /// The key of the hash function.
    pub secret: (u64, u64),
    pub read_deadline: std::time::Duration,
}

pub struct Planning {
    /// It gets its producers and its aborted transactions at the end.
    plan: CompactionPlan,
    producers: Vec<(ProducerId, LastOfProducer)>,
    /// The next producer to look at. `None` when all were looked at.
    next_producer: Option<ProducerId>,
    aborted: Vec<AbortedRange>,
    /// The aborted transactions with markers from this offset on were not looked at.
    markers_until: Offset,
}

pub enum PlanningStep {
    Continues,
    Reads(PagePlace),
    Done,
}

impl Planning {
    /// Returns `None` if the log is not compacted.
    pub fn new(partition: &Partition, dirty: Range<Offset>, start: &PassStart) -> Option<Planning> {
        let count = |offsets: Range<Offset>| (offsets.end.0 - offsets.start.0).max(0) as u64;
        // The cleaned parts know the number of their records. In the appended part, each offset may have one.
        let (boundary, cleaned) = (partition.parts().appended_from(), partition.parts().cleaned_records());
        let records_max = |offsets: Range<Offset>| {
            count(offsets.start..offsets.end.min(boundary)).min(cleaned)
                + count(offsets.start.max(boundary)..offsets.end)
        };
        let plan = CompactionPlan {
            high_watermark: partition.high_watermark(),
            now: start.now.wall,
            deletion_time: start.deletion_time,
            delete_retention: partition.config().compaction?.delete_retention,
            producers: Default::default(),
            aborted: Vec::new(),
            inflate_max: start.options.inflate_max,
            keys: KeyBudget {
                bytes: start.options.map_bytes - (start.options.map_bytes / BUFFERS_DIVISOR).min(BUFFERS_MAX),
                load_factor: start.options.load_factor,
                clean_records: records_max(partition.parts().first_kept()..dirty.start),
                dirty_records: records_max(dirty.clone()),
                secret: start.secret,
            },
            dirty,
        };
        let next_producer = Some(ProducerId(i64::MIN));
        let mut planning =
            Planning { plan, producers: Vec::new(), next_producer, aborted: Vec::new(), markers_until: Offset::ZERO };
        // Most logs have few producers. Their pass sees them at the same time as the high watermark.
        planning.take_producers(partition);
        Some(planning)
    }

    /// Looks at a turn's share of the producers that are left.
    fn take_producers(&mut self, partition: &Partition) {
        let Some(from) = self.next_producer else { return };
        let mut states = partition.producers().iter_from(from);
        self.producers.extend(states.by_ref().take(PRODUCERS_A_TURN).map(last_of));
        self.next_producer = states.next().map(|state| state.id);
    }

    /// Does a turn's share of the work. `page` has the bytes for which the last step has asked.
    pub fn step(
        &mut self,
        partition: &Partition,
        page: Option<(PagePlace, BufferRef)>,
    ) -> Result<PlanningStep, PassError> {
        self.take_producers(partition);
        if self.next_producer.is_some() {
            return Ok(PlanningStep::Continues);
        }
        let offsets = Offset::ZERO..self.plan.dirty.end;
        let mut sections = partition.transactions().sections_over(offsets.clone(), self.markers_until);
        let Some(section) = sections.next() else { return Ok(PlanningStep::Done) };
        let decoded;
        let items = match (section.items(), page) {
            (Ok(items), _) => items,
            (Err(place), Some((read, bytes))) if *place == read => {
                let from = section.keys().first;
                decoded = section.decode(&bytes).map_err(|_| PassError::Unreadable { from, error: None })?;
                &decoded
            }
            (Err(place), _) => return Ok(PlanningStep::Reads(place.clone())),
        };
        self.aborted.extend(overlapping(items, offsets, self.markers_until));
        self.markers_until = section.keys().last.plus(1);
        Ok(if sections.next().is_some() { PlanningStep::Continues } else { PlanningStep::Done })
    }

    /// Returns the plan, and the aborted transactions in the order of their markers. This runs on the helper thread.
    pub fn finish(self) -> (CompactionPlan, Vec<AbortedRange>) {
        let transaction =
            |it: &AbortedRange| AbortedTransaction { producer: it.producer, first: it.first, marker: it.last };
        let aborted = self.aborted.iter().map(transaction).collect();
        (CompactionPlan { producers: self.producers.into_iter().collect(), aborted, ..self.plan }, self.aborted)
    }
}

fn last_of(state: &ProducerState) -> (ProducerId, LastOfProducer) {
    match state.batches.last() {
        Some(batch) => (state.id, LastOfProducer::Batch(batch.last_offset)),
        None => (state.id, LastOfProducer::Markers(state.epoch)),
    }
}
