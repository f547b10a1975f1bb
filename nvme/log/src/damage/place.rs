//! One damaged place of a log. A damaged stretch collects its bytes from the batches of another replica.

use crate::api::Remedy;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::layout::entry_list::EntryList;
use base::{Offset, Tenancy};
use batch::BatchView;
use nvme_format::crc;
use nvme_format::index::IndexEntry;
use nvme_format::place::PagePlace;
use std::ops::Range;
use std::sync::Weak;

pub struct DamagedPlace {
    offsets: Range<Offset>,
    /// The local start when the damage was found. The cleaner and truncations also read deleted records, so damage
    /// before this offset counts until the start moves on.
    found_at_start: Offset,
    contents: Contents,
    patch: PatchState,
}

enum Contents {
    Stretch(Tenancy, IndexEntry),
    /// An index that cannot be built again.
    Index(Tenancy),
    /// Both copies of a page.
    Page(Weak<PagePlace>),
    /// More places than the store remembers.
    Many,
}

enum PatchState {
    Receiving(Received),
    /// The scrub writes the bytes.
    Proven,
    Impossible,
}

struct Received {
    /// The offset of the next batch.
    next: Offset,
    /// The bytes of that batch that lie before the stretch, if this is a piece of a large batch.
    skipped: usize,
    seed: u32,
    bytes: Vec<u8>,
}

/// The bytes of a stretch. They have the checksum of its index entry.
pub struct ProvenBytes {
    pub tenancy: Tenancy,
    pub entry: IndexEntry,
    pub bytes: Vec<u8>,
}

/// The timestamps of an entry may be corrected while its stretch is damaged.
fn has_same_bytes(one: &IndexEntry, other: &IndexEntry) -> bool {
    (one.position, one.length, one.crc) == (other.position, other.length, other.crc)
}

impl DamagedPlace {
    fn new(partition: &Partition, offsets: Range<Offset>, contents: Contents) -> DamagedPlace {
        DamagedPlace { offsets, found_at_start: partition.local_start(), contents, patch: PatchState::Impossible }
    }

    /// `entries` are those of the extent, and `end` is the offset after the batches of `entry`.
    pub fn stretch(
        partition: &Partition,
        extent: &Extent,
        entries: EntryList<'_>,
        entry: IndexEntry,
        end: Offset,
    ) -> DamagedPlace {
        let first_piece = entries.get(entries.partition_point(|other| other.offset < entry.offset)).unwrap_or(&entry);
        let next = extent.offset_at(entry.offset);
        let skipped = (entry.position - first_piece.position) as usize;
        DamagedPlace {
            patch: PatchState::Receiving(Received { next, skipped, seed: extent.seed(), bytes: Vec::new() }),
            ..DamagedPlace::new(partition, next..end, Contents::Stretch(extent.state().tenancy, entry))
        }
    }

    pub fn index(partition: &Partition, tenancy: Tenancy, offsets: Range<Offset>) -> DamagedPlace {
        DamagedPlace::new(partition, offsets, Contents::Index(tenancy))
    }

    /// A lost page puts all records in doubt, because the next start may need it.
    pub fn page(partition: &Partition, page: Weak<PagePlace>) -> DamagedPlace {
        let start = partition.local_start();
        DamagedPlace::new(partition, start..partition.end().max(start.plus(1)), Contents::Page(page))
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    pub fn is_stretch(&self, tenancy: Tenancy, entry: &IndexEntry) -> bool {
        matches!(&self.contents, Contents::Stretch(extent, own) if *extent == tenancy && has_same_bytes(own, entry))
    }

    pub fn is_index(&self, tenancy: Tenancy) -> bool {
        matches!(self.contents, Contents::Index(extent) if extent == tenancy)
    }

    pub fn is_page(&self, page: &Weak<PagePlace>) -> bool {
        matches!(&self.contents, Contents::Page(own) if own.ptr_eq(page))
    }

    pub fn is_same(&self, other: &DamagedPlace) -> bool {
        match &self.contents {
            Contents::Stretch(tenancy, entry) => other.is_stretch(*tenancy, entry),
            Contents::Index(tenancy) => other.is_index(*tenancy),
            Contents::Page(page) => other.is_page(page),
            Contents::Many => self.offsets.start <= other.offsets.start && other.offsets.end <= self.offsets.end,
        }
    }

    /// Makes this place stand for a later one too.
    pub fn absorb(&mut self, later: &DamagedPlace) {
        self.offsets.end = self.offsets.end.max(later.offsets.end);
        self.contents = Contents::Many;
        self.rule_out_patch();
    }

    pub fn rule_out_patch(&mut self) {
        self.patch = PatchState::Impossible;
    }

    /// Returns whether the partition still has this place. Right after a change, a new index is in memory.
    pub fn is_in(&self, partition: &Partition) -> bool {
        let start = partition.local_start();
        let is_kept = self.offsets.end > start || start == self.found_at_start;
        let extent = |tenancy| partition.parts().extent(tenancy).filter(|_| is_kept);
        match &self.contents {
            Contents::Stretch(tenancy, entry) => extent(*tenancy).is_some_and(|extent| {
                let entries = &extent.state().entries;
                let listed = entries.get(entries.partition_point(|other| other.position < entry.position));
                (extent.state().index.is_some() || listed.is_some_and(|listed| has_same_bytes(listed, entry)))
                    && !extent.is_given_up(entry.position.into())
            }),
            Contents::Index(tenancy) => extent(*tenancy).is_some_and(|extent| extent.state().index.is_some()),
            Contents::Page(page) => page.strong_count() > 0,
            Contents::Many => is_kept && self.offsets.start < partition.end(),
        }
    }

    /// The next step of a patch. `None` if no patch can work.
    pub fn next_step(&self, partition: &Partition) -> Option<Remedy> {
        let start = partition.local_start();
        match (&self.patch, &self.contents) {
            (PatchState::Proven, _) => Some(Remedy::Wait),
            (PatchState::Receiving(received), Contents::Stretch(_, entry)) if self.offsets.end > start => {
                let bytes = received.skipped + entry.length as usize - received.bytes.len();
                Some(Remedy::Fetch { from: received.next.max(start), bytes })
            }
            _ => None,
        }
    }

    /// Takes its bytes from the consecutive batches that another replica has from this offset on.
    pub fn receive(&mut self, from: Offset, batches: &[BatchView<'_>]) -> Option<ProvenBytes> {
        let (PatchState::Receiving(received), &Contents::Stretch(tenancy, entry)) = (&mut self.patch, &self.contents)
        else {
            return None;
        };
        if received.next < from {
            return None;
        }
        let len = entry.length as usize;
        for batch in &batches[batches.partition_point(|batch| batch.header().last_offset() < received.next)..] {
            let wanted = batch.bytes().get(std::mem::take(&mut received.skipped)..).unwrap_or_default();
            received.bytes.extend_from_slice(&wanted[..wanted.len().min(len - received.bytes.len())]);
            received.next = batch.header().next_offset();
            if received.bytes.len() == len || received.next >= self.offsets.end {
                let bytes = std::mem::take(&mut received.bytes);
                let is_right = bytes.len() == len && crc::append_bytes(received.seed, &bytes) == entry.crc;
                self.patch = if is_right { PatchState::Proven } else { PatchState::Impossible };
                return is_right.then_some(ProvenBytes { tenancy, entry, bytes });
            }
        }
        None
    }
}
