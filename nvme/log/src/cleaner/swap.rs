//! What a pass replaces, and the journal record with which it does so.

use super::output::Output;
use super::worker::Rewritten;
use crate::api::{ChangeError, LogPart, LogSlot};
use crate::cleaning::PassError;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::segments::empty_segment;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{Monotonic, Offset, Position};
use nvme_format::blob::{CleanedLog, Segment};
use nvme_format::record::{Cleaned, JournalChange};
use std::ops::Range;

/// The offsets of a segment lie at most this far above its base offset, as in Kafka.
const SEGMENT_OFFSETS_MAX: i64 = i32::MAX as i64;

/// The segments that a pass replaces.
pub struct Replacement {
    /// The pass has read the keys of these offsets.
    dirty: Range<Offset>,
    /// The base offset and the position of the first segment that stays.
    end: (Offset, u64),
    bytes: u64,
}

impl Replacement {
    /// Takes the segments up to the end of the dirty offsets, and all cleaned ones. Also returns the new segments,
    /// still empty. As in Kafka, old segments are merged while they fit into `segment.bytes` with all that they have
    /// now.
    pub fn new(partition: &Partition, dirty: Range<Offset>) -> (Replacement, Vec<Segment>) {
        let until = dirty.end.max(partition.parts().appended_from());
        let (mut merged, mut merged_bytes, mut all_bytes) = (Vec::<Segment>::new(), 0, 0);
        let mut segments = partition.segments().peekable();
        while let Some((segment, bytes)) = segments.next_if(|(segment, _)| segment.base < until) {
            let last = segments.peek().expect("the active segment is not cleaned").0.base.0 - 1;
            let takes = |merged: &&mut Segment| {
                merged_bytes + bytes <= partition.config().segment_bytes
                    && (bytes == 0 || last - merged.base.0 <= SEGMENT_OFFSETS_MAX)
            };
            if let Some(merged) = merged.last_mut().filter(takes) {
                (merged.modified, merged_bytes) = (segment.modified, merged_bytes + bytes);
            } else {
                merged.push(Segment { modified: segment.modified, ..empty_segment(segment.base, 0) });
                merged_bytes = bytes;
            }
            all_bytes += bytes;
        }
        let (stays, _) = segments.next().expect("the active segment is not cleaned");
        (Replacement { dirty, end: (stays.base, stays.position.0), bytes: all_bytes }, merged)
    }

    pub fn dirty(&self) -> Range<Offset> {
        self.dirty.clone()
    }

    /// The offset at which the replaced segments end.
    pub fn end(&self) -> Offset {
        self.end.0
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The extents that hold nothing but replaced batches.
    fn extents<'a>(&self, partition: &'a Partition) -> impl Iterator<Item = (LogPart, &'a Extent)> + use<'a> {
        let cleaned = partition.parts().part(LogPart::Cleaned).into_iter().flat_map(|log| log.extents());
        let appended = partition.bytes().extents_before(self.end.1).map(|extent| (LogPart::Appended, extent));
        cleaned.map(|extent| (LogPart::Cleaned, extent)).chain(appended)
    }

    /// Replaces the segments by the output, which is flushed, and stages the record. Returns false if that has to wait.
    pub fn swap(
        &self,
        (now, slot): (Monotonic, LogSlot),
        (output, rewritten): (&Output, &Rewritten),
        resources: &mut Resources,
    ) -> Result<bool, PassError> {
        let partition = resources.partitions.get_mut(slot).expect("the log is unchanged");
        let is_wanted = |(_, extent): &(LogPart, &Extent)| extent.located_until() > now && extent.state().len > 0;
        if self.extents(partition).filter(is_wanted).any(|(_, extent)| !extent.is_complete()) {
            // The swap drops the bytes in memory, so readers under way have to find them on the device.
            resources.copy_outs.push(slot);
            return Ok(false);
        }
        let record = JournalChange::Cleaned(self.record(output, rewritten));
        if record.encoded_len() > resources.journal.record_max() {
            return Err(PassError::TooManySegments { segments: rewritten.segments.len() });
        }
        let wanted: Vec<_> =
            self.extents(partition).filter(is_wanted).map(|(part, extent)| (part, extent.clone())).collect();
        // A reader that knows only a position has no lease. The hold keeps its extent in quarantine.
        for (part, copy) in &wanted {
            let log = partition.parts_mut().part_mut(*part).expect("the extent is from this part");
            log.extents_at_mut(copy.position()..copy.end())
                .for_each(|extent| extent.leases_mut().hold(copy.located_until()));
        }
        match change(resources, slot, record) {
            Ok(()) => wanted.into_iter().for_each(|(part, extent)| resources.replaced.add(slot, part, extent)),
            Err(ChangeError::Pressure) => return Ok(false),
            Err(_) => return Err(PassError::Interrupted),
        }
        Ok(true)
    }

    fn record(&self, output: &Output, rewritten: &Rewritten) -> Cleaned {
        let positions = output.positions();
        let placed =
            |segment: &Segment| Segment { position: Position(positions.start + segment.position.0), ..*segment };
        let log = CleanedLog {
            end: self.end(),
            end_position: Position(positions.end),
            records: rewritten.counts.records_after,
            segments: rewritten.segments.iter().map(placed).collect(),
            extents: output.extents().to_vec(),
        };
        Cleaned { log, dirty_offset: self.dirty.end, aborted_kept: rewritten.aborted_kept.clone() }
    }
}
