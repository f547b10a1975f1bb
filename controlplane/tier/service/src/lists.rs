//! The finished segments of each partition, as the control plane has listed them.

use crate::epochs::common_end;
use base::{ColdSort, Offset, PartitionId, SortedMap, Uuid};
use std::cmp::Reverse;
use std::rc::Rc;
use tier_link::{Lineage, RemoteError, RemoteSegment, SegmentId, SegmentsPart};

/// Offsets of a segment that belong to a lineage.
#[derive(Clone)]
pub(crate) struct Span {
    pub segment: Rc<RemoteSegment>,
    pub from: Offset,
    pub end: Offset,
}

type ByEnd = SortedMap<(Offset, SegmentId), Rc<RemoteSegment>>;

#[derive(Default)]
struct List {
    by_id: SortedMap<SegmentId, Rc<RemoteSegment>>,
    /// Segments may overlap. Within a class of similar lengths, only a few can reach back to a given offset.
    by_length: SortedMap<u64, ByEnd>,
    /// The present connection of the control plane has sent this list.
    is_current: bool,
}

/// The number of offsets, rounded up to a power of two.
fn length_class(segment: &RemoteSegment) -> u64 {
    segment.end.0.abs_diff(segment.base.0).checked_next_power_of_two().unwrap_or(u64::MAX)
}

fn ending_after(segments: &ByEnd, offset: Offset) -> impl Iterator<Item = &Rc<RemoteSegment>> {
    segments.range((Offset(offset.0.saturating_add(1)), SegmentId(Uuid::default()))..).map(|(_, segment)| segment)
}

impl List {
    fn add(&mut self, segment: Rc<RemoteSegment>) {
        self.remove(segment.id);
        self.by_length.entry(length_class(&segment)).or_default().insert((segment.end, segment.id), segment.clone());
        self.by_id.insert(segment.id, segment);
    }

    fn remove(&mut self, id: SegmentId) {
        if let Some(segment) = self.by_id.remove(&id) {
            self.by_length.entry(length_class(&segment)).or_default().remove(&(segment.end, id));
        }
    }

    fn holding(&self, offset: Offset) -> impl Iterator<Item = &Rc<RemoteSegment>> {
        let near = self.by_length.iter().flat_map(move |(length, segments)| {
            ending_after(segments, offset).take_while(move |segment| segment.end.0.abs_diff(offset.0) <= *length)
        });
        near.filter(move |segment| segment.base <= offset)
    }

    /// The base of the first segment of the lineage that begins after `offset`.
    fn next_base(&self, lineage: &Lineage, offset: Offset) -> Option<Offset> {
        let fits = |it: &&Rc<RemoteSegment>| it.base > offset && common_end(it, lineage, it.base).is_some();
        self.by_length.values().filter_map(|segments| Some(ending_after(segments, offset).find(fits)?.base)).min()
    }
}

#[derive(Default)]
pub(crate) struct SegmentLists {
    lists: SortedMap<PartitionId, List>,
    /// Whole lists whose last part has not come.
    incomplete: SortedMap<PartitionId, List>,
}

impl SegmentLists {
    pub fn apply(&mut self, part: SegmentsPart) {
        let lists = if part.is_whole { &mut self.incomplete } else { &mut self.lists };
        let list = lists.entry(part.partition).or_default();
        part.added.into_iter().for_each(|segment| list.add(Rc::new(segment)));
        part.removed.into_iter().for_each(|id| list.remove(id));
        if part.is_whole && part.last {
            list.is_current = true;
            self.lists.extend(self.incomplete.remove_entry(&part.partition));
        }
    }

    pub fn forget(&mut self, partition: PartitionId) {
        self.lists.remove(&partition);
        self.incomplete.remove(&partition);
    }

    /// Marks all lists as outdated. Such a list serves reads, but does not prove that a segment is missing.
    pub fn outdate(&mut self) {
        self.incomplete.clear();
        self.lists.values_mut().for_each(|list| list.is_current = false);
    }

    pub fn forget_outdated(&mut self) {
        self.lists.retain(|_, list| list.is_current);
    }

    pub fn segment(&self, partition: PartitionId, id: SegmentId) -> Result<Rc<RemoteSegment>, RemoteError> {
        let list = self.lists.get(&partition).ok_or(RemoteError::NotReady)?;
        list.by_id.get(&id).cloned().ok_or(RemoteError::NoSegment)
    }

    /// The copies of the lineage's record at `from`, at least one. The first one reaches furthest.
    pub fn copies(&self, partition: PartitionId, lineage: &Lineage, from: Offset) -> Result<Vec<Span>, RemoteError> {
        let list = self.lists.get(&partition).ok_or(RemoteError::NotReady)?;
        let span =
            |it: &Rc<RemoteSegment>| Some(Span { segment: it.clone(), from, end: common_end(it, lineage, from)? });
        let mut copies: Vec<Span> = list.holding(from).filter_map(span).collect();
        if copies.is_empty() {
            return Err(self
                .after_hole(partition, lineage, from)
                .map_or(RemoteError::NotReady, |_| RemoteError::NoSegment));
        }
        copies.cold_sort_by_key(|span| (Reverse(span.end), span.segment.id));
        Ok(copies)
    }

    /// Where the lineage goes on, if no segment has `offset` and none is to be expected.
    pub fn after_hole(&self, partition: PartitionId, lineage: &Lineage, offset: Offset) -> Option<Offset> {
        self.lists.get(&partition).filter(|list| list.is_current)?.next_base(lineage, offset)
    }
}
