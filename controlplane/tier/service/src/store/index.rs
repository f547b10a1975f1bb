//! The parsed objects that lie beside a log.

use bytes::Bytes;
use std::rc::Rc;
use tier_format::{
    Checksums, IndexKind, IndexLocation, Layout, Manifest, ObjectError, ObjectKind, OffsetIndex, TimeIndex,
    parse_aborted, parse_epochs, parse_producers,
};
use tier_link::{EpochOffset, IndexedAbort, RemoteSegment, SegmentOrigin, SnapshotProducer};

/// Tells where the indexes of a segment lie, and how its objects are verified.
#[derive(Clone)]
pub(super) enum Guide {
    Checksums(Rc<Checksums>),
    Manifest(Rc<Manifest>),
    /// Kafka's `LocalTieredStorage` writes nothing but the files of the segment.
    Files,
}

#[derive(Clone)]
pub(super) enum Index {
    Guide(Guide),
    Offset(OffsetIndex),
    Time(TimeIndex),
    Producers(Rc<[SnapshotProducer]>),
    Epochs(Rc<[EpochOffset]>),
    Transactions(Rc<[IndexedAbort]>),
}

fn agrees(holds: bool) -> Result<(), ObjectError> {
    if holds { Ok(()) } else { Err(ObjectError::Damaged("it contradicts the metadata of its segment".into())) }
}

/// Takes from an unverified checkpoint only what lies before the epochs that the metadata lists.
fn with_listed_epochs(mut epochs: Vec<EpochOffset>, listed: &[EpochOffset]) -> Vec<EpochOffset> {
    if let Some(first) = listed.first() {
        epochs.retain(|entry| entry.epoch <= first.epoch && entry.offset < first.offset);
    }
    epochs.extend(listed);
    epochs.dedup_by_key(|entry| entry.epoch);
    epochs
}

impl Guide {
    pub fn parse(bytes: &[u8], segment: &RemoteSegment) -> Result<Guide, ObjectError> {
        if segment.origin == SegmentOrigin::Kafka {
            let manifest = Manifest::parse(bytes)?;
            agrees(manifest.log_bytes == segment.bytes)?;
            return Ok(Guide::Manifest(Rc::new(manifest)));
        }
        let checksums = Checksums::parse(bytes, segment.id)?;
        agrees(checksums.provenance.segment.bytes == segment.bytes)?;
        Ok(Guide::Checksums(Rc::new(checksums)))
    }

    pub fn checksums(&self) -> Option<&Checksums> {
        if let Guide::Checksums(checksums) = self { Some(checksums) } else { None }
    }

    /// `None` if the index is empty.
    pub fn place(&self, kind: IndexKind) -> Option<IndexLocation> {
        match self {
            Guide::Checksums(checksums) => checksums.index_place(kind),
            Guide::Manifest(manifest) => manifest.index_place(kind),
            Guide::Files => Some(IndexLocation { object: ObjectKind::Index(kind), range: None }),
        }
    }
}

impl Index {
    /// Kafka's indexes have no checksums, so they are compared with the metadata as far as that goes.
    pub fn parse(kind: IndexKind, bytes: Bytes, segment: &RemoteSegment, layout: Layout) -> Result<Index, ObjectError> {
        let is_verified = segment.origin != SegmentOrigin::Kafka;
        Ok(match kind {
            IndexKind::Offset => Index::Offset(OffsetIndex::parse(bytes, segment.base)?),
            IndexKind::Time => Index::Time(TimeIndex::parse(bytes, segment.base)?),
            IndexKind::Producers => Index::Producers(parse_producers(&bytes)?.into()),
            IndexKind::Epochs if is_verified => Index::Epochs(parse_epochs(&bytes)?.into()),
            IndexKind::Epochs => Index::Epochs(with_listed_epochs(parse_epochs(&bytes)?, &segment.epochs).into()),
            IndexKind::Transactions => {
                let aborted = parse_aborted(&bytes)?;
                let fits = |it: &IndexedAbort| {
                    (segment.base..segment.end).contains(&it.marker) && it.last_stable <= it.marker.plus(1)
                };
                // A manifest can vouch that the index is empty. A file of no bytes was cut off.
                let is_emptied = layout == Layout::Local && aborted.is_empty();
                agrees(is_verified || (!is_emptied && aborted.iter().all(fits)))?;
                Index::Transactions(aborted.into())
            }
        })
    }
}
