//! Finds records that cannot be read any more, and gives them up when the operator accepts their loss.

use crate::access::overlay::Overlay;
use crate::access::session::Session;
use crate::checking::copies;
use crate::checking::partition_check::{self, Indexes, LogReading, Remedy};
use crate::error::ToolError;
use crate::layout::image::{self, ShardImage};
use crate::repairing::page_substitutes::AbortedSearch;
use crate::report::Loss;
use base::{ColdSort, Offset, PartitionId, Tenancy};
use nvme_format::blob::{GivenUp, PartitionBlob};
use nvme_format::index::IndexEntry;
use nvme_log::{ChangeError, LogEvent, PageSubstitute, TruncateOutcome, reindex_extent};
use nvme_plan::Namespace;

/// Ranges in one journal record. With this many, a record fits into the smallest commit.
const RANGES_A_RECORD: usize = 256;

/// The unreadable records of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnreadableRecords {
    partition: PartitionId,
    /// Extents whose index is damaged, or has stretches with both intact and damaged batches.
    new_indexes: Vec<(Tenancy, Vec<IndexEntry>)>,
    /// By extent. The tenancy names an extent.
    extents: Vec<(Tenancy, Vec<GivenUp>)>,
    /// Where the log has to end, if no readable record follows the unreadable ones. Otherwise consumers would wait for
    /// records that never come.
    new_end: Option<Offset>,
    end: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Search {
    pub unreadable: Vec<UnreadableRecords>,
    pub substitutes: Vec<PageSubstitute>,
    /// Says what the repair makes anew without a loss.
    pub rebuilt: Vec<String>,
    /// Other damage, which giving up records does not remove.
    pub other: Vec<String>,
}

impl Search {
    /// Returns whether a repair has nothing to do.
    pub fn is_empty(&self) -> bool {
        self.unreadable.is_empty() && self.substitutes.is_empty()
    }
}

/// Reads all records of all partitions.
pub(crate) fn search(source: &mut Overlay, shards: &[ShardImage], indexes: Indexes) -> Search {
    let mut search = Search::default();
    for blob in image::partitions(shards) {
        let (lost_pages, mut aborted) = (copies::lost_pages(source, blob), AbortedSearch::default());
        let LogReading { faults, new_indexes, .. } =
            partition_check::read_all(source, blob, indexes, &mut |_, _, batch| {
                if !lost_pages.is_empty() {
                    aborted.on_batch(batch);
                }
            });
        let damaged = faults.iter().filter(|fault| fault.remedy != Remedy::NewIndex).map(|fault| fault.from);
        let given_up = blob.all_extents().flat_map(|extent| &extent.given_up).map(|range| range.first);
        let first_gap = damaged.chain(given_up).min();
        let mut extents: Vec<(Tenancy, Vec<GivenUp>)> = Vec::new();
        for fault in faults {
            match (fault.remedy, extents.last_mut()) {
                (Remedy::None, _) => {
                    search.other.push(format!("partition {}: from offset {} on: {}", blob.id, fault.from, fault.text));
                }
                (Remedy::NewIndex, _) => search.rebuilt.push(format!("partition {}: {}", blob.id, fault.text)),
                (Remedy::GiveUp(tenancy, range), Some((last, ranges))) if *last == tenancy => add(ranges, range),
                (Remedy::GiveUp(tenancy, range), _) => extents.push((tenancy, vec![range])),
            }
        }
        for page in lost_pages {
            let text = format!("partition {}: from offset {} on: {}", blob.id, page.from, page.text);
            match aborted.substitute(&page, first_gap) {
                Some(substitute) => {
                    search.substitutes.push(substitute);
                    search.rebuilt.push(text);
                }
                None => search.other.push(format!(
                    "{text}; records are missing too, so the page cannot be made again. Consumers with read_committed go on \
                     when the records up to its last offset are deleted"
                )),
            }
        }
        if !extents.is_empty() || !new_indexes.is_empty() {
            let (new_end, end) = (new_end(blob, &extents), blob.end);
            search.unreadable.push(UnreadableRecords { partition: blob.id, new_indexes, extents, new_end, end });
        }
    }
    search
}

/// Adds a range, or extends the last one if they touch. The pieces of one batch all name the same range.
fn add(ranges: &mut Vec<GivenUp>, range: GivenUp) {
    match ranges.last_mut() {
        Some(last) if last.to >= range.from => {
            (last.to, last.next) = (last.to.max(range.to), last.next.max(range.next))
        }
        _ => ranges.push(range),
    }
}

/// Returns the end of the last readable record, if unreadable ones follow it.
fn new_end(blob: &PartitionBlob, extents: &[(Tenancy, Vec<GivenUp>)]) -> Option<Offset> {
    let earlier = blob.all_extents().flat_map(|extent| &extent.given_up);
    let mut ranges: Vec<&GivenUp> = earlier.chain(extents.iter().flat_map(|(_, ranges)| ranges)).collect();
    ranges.cold_sort_by_key(|range| range.first);
    let mut end = blob.end;
    while let Some(last) = ranges.pop().filter(|last| last.next == end) {
        end = last.first;
    }
    (end < blob.end).then_some(end.max(blob.local_start))
}

impl UnreadableRecords {
    pub fn losses(&self) -> Vec<Loss> {
        let mut ranges: Vec<(Offset, Offset)> = Vec::new();
        for range in self.extents.iter().flat_map(|(_, ranges)| ranges) {
            match ranges.last_mut() {
                Some((_, to)) if *to == range.first => *to = range.next,
                _ => ranges.push((range.first, range.next)),
            }
        }
        let partition = self.partition.to_string();
        let loss = |(from, to): (Offset, Offset)| {
            let ends_log = self.new_end.is_some() && to == self.end;
            Loss::Offsets { partition: partition.clone(), from: from.0, to: to.0, ends_log }
        };
        ranges.into_iter().map(loss).collect()
    }

    pub fn give_up<N: Namespace>(&self, session: &mut Session<'_, N>) -> Result<(), ToolError> {
        let slot = session.store().find(self.partition).ok_or(ToolError::NoPartition(self.partition))?;
        let failed = |error: ChangeError| ToolError::Damaged(format!("partition {}: {error}", self.partition));
        for (tenancy, entries) in &self.new_indexes {
            let change =
                session.change(ChangeError::Pressure, |store, now| reindex_extent(store, now, slot, *tenancy, entries));
            change?.map_err(|error| if error == ChangeError::Full { ToolError::Full } else { failed(error) })?;
        }
        for (tenancy, ranges) in &self.extents {
            for ranges in ranges.chunks(RANGES_A_RECORD) {
                let change = session.change(ChangeError::Pressure, |store, _| store.give_up(slot, *tenancy, ranges));
                change?.map_err(failed)?;
            }
        }
        let Some(to) = self.new_end else { return Ok(()) };
        let change = session.change(ChangeError::Pressure, |store, now| store.truncate(now, slot, to));
        if change?.map_err(failed)? == TruncateOutcome::Done {
            return Ok(());
        }
        let truncated = session.wait_for(|event| match event {
            LogEvent::Truncated { slot: done, result } if done == slot => Some(result),
            _ => None,
        });
        truncated?.map(drop).map_err(|error| ToolError::Damaged(format!("at offset {to}: {error}")))
    }
}
