//! The records that one entry of a fetch has located so far.
//!
//! The store locates whole batches up to a limit, and stops before an index that is not in memory. That is enough for
//! most fetches. One that must reach `fetch.min.bytes` goes on from there, and may end with a part of a batch, as in
//! Kafka.

use crate::effects::Context;
use crate::read::pieces::header_at;
use base::{Offset, ProducerId};
use nvme_log::{FoundSpan, Located, LogPosition, LogSlot, Part, ReadPlan, Store};

/// The search goes on up to so many bytes above its goal. No stretch is longer, so none has to be read to be divided.
const OVERSHOOT: usize = 64 * 1024;
/// Reads in a row that may bring no further records. The next batch may need an index and a stretch, and other readers
/// may displace these from the caches.
const READS_IN_VAIN_MAX: u32 = 4;

/// What an entry searches for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub log: LogSlot,
    pub from: Offset,
    pub visible_end: Offset,
    /// The reader needs the aborted transactions among the records.
    pub lists_aborted: bool,
}

impl Wanted {
    /// Locates records whose aborted transactions are known, if the reader needs those.
    pub(crate) fn locate(self, context: &mut Context<'_>, bytes_max: usize) -> Located {
        let Wanted { log, from, visible_end, lists_aborted } = self;
        let Context { now, store, .. } = context;
        let is_in_log = from >= store.partition(log).log_start();
        let end = if lists_aborted && is_in_log {
            store.aborted_known_until(log, from..visible_end)
        } else {
            Ok(visible_end)
        };
        end.map_or_else(Located::NeedsRead, |end| store.locate(*now, log, from, end, bytes_max))
    }
}

#[derive(Debug)]
pub(crate) struct FoundRecords {
    wanted: Wanted,
    /// Consecutive in the log.
    parts: Vec<Part>,
    bytes: usize,
    span: FoundSpan,
    aborted: Vec<(ProducerId, Offset)>,
    reads_left: u32,
}

impl FoundRecords {
    /// Takes the first records that the store has located.
    pub(crate) fn new(store: &Store, wanted: Wanted, parts: Vec<Part>, mut span: FoundSpan) -> FoundRecords {
        if let Some(Part::Memory(bytes)) = parts.first()
            && let Some(header) = header_at(std::slice::from_ref(bytes), 0)
        {
            span.first_batch_max = header.size as usize;
        }
        let mut aborted = Vec::new();
        if wanted.lists_aborted {
            let ranges = store.aborted(wanted.log, wanted.from..span.next).into_iter();
            aborted.extend(ranges.map(|range| (range.producer, range.first)));
        }
        let bytes = parts.iter().map(Part::len).sum();
        FoundRecords { wanted, parts, bytes, span, aborted, reads_left: READS_IN_VAIN_MAX }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn log(&self) -> LogSlot {
        self.wanted.log
    }

    pub(crate) fn span(&self) -> FoundSpan {
        self.span
    }

    /// Locates further records until there are `goal` bytes, or no more. Returns a read that has to come first.
    pub(crate) fn extend(&mut self, context: &mut Context<'_>, goal: usize) -> Option<ReadPlan> {
        let visible_end = self.wanted.visible_end;
        while self.bytes < goal && self.span.next < visible_end && self.reads_left > 0 {
            let bytes_max = goal - self.bytes + OVERSHOOT;
            match (Wanted { from: self.span.next, ..self.wanted }).locate(context, bytes_max) {
                Located::Found(parts, span) if span.position == self.end() => self.add(context.store, parts, span.next),
                // The cleaned part of a log is not followed by the appended one, and damage leaves holes.
                Located::Found(parts, _) => {
                    context.store.release_parts(parts);
                    break;
                }
                Located::NeedsRead(plan) => {
                    self.reads_left -= 1;
                    return Some(plan);
                }
                Located::Nothing | Located::OutOfRange => break,
            }
        }
        None
    }

    /// A read for `extend` has failed. The records that were found before are still good.
    pub(crate) fn stop_extending(&mut self) {
        self.reads_left = 0;
    }

    /// The parts, and the aborted transactions among them: their producers and first offsets.
    pub(crate) fn into_parts(self) -> (Vec<Part>, Vec<(ProducerId, Offset)>) {
        (self.parts, self.aborted)
    }

    /// Nobody will read these records.
    pub(crate) fn release(self, store: &mut Store) {
        store.release_parts(self.parts);
    }

    fn end(&self) -> LogPosition {
        LogPosition(self.span.position.0 + self.bytes as u64)
    }

    fn add(&mut self, store: &Store, mut parts: Vec<Part>, next: Offset) {
        let from = std::mem::replace(&mut self.span.next, next);
        debug_assert!(from < next);
        if self.wanted.lists_aborted {
            // Transactions that began earlier are listed already.
            let ranges = store.aborted(self.wanted.log, from..next).into_iter();
            self.aborted.extend(ranges.filter(|range| range.first >= from).map(|range| (range.producer, range.first)));
        }
        self.bytes += parts.iter().map(Part::len).sum::<usize>();
        self.parts.append(&mut parts);
        self.reads_left = READS_IN_VAIN_MAX;
    }
}
