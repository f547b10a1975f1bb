//! Puts together the objects that lie beside a log.

use crate::checksums::{Checksums, SegmentProvenance};
use crate::indexer::IndexedLog;
use crate::keys::{IndexKind, Layout, ObjectKind};
use crate::manifest::encode_manifest;
use crate::state::{encode_aborted, encode_epochs, encode_producers};
use bytes::Bytes;
use tier_link::{EpochOffset, IndexedAbort, SnapshotProducer};

/// What the batches of one segment do not tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionHistory {
    /// As they were at the end of the segment.
    pub producers: Vec<SnapshotProducer>,
    /// From the log start to the end of the segment.
    pub epochs: Vec<EpochOffset>,
    /// The transactions whose abort markers lie in the segment.
    pub aborted: Vec<IndexedAbort>,
}

/// All objects of a segment except the log. The layout's final object comes last.
pub fn side_objects(
    provenance: &SegmentProvenance,
    log: IndexedLog,
    state: &PartitionHistory,
) -> Vec<(ObjectKind, Bytes)> {
    let layout = provenance.layout;
    let mut indexes = [
        log.offset_index,
        log.time_index,
        encode_producers(&state.producers),
        encode_epochs(&state.epochs),
        encode_aborted(&state.aborted),
    ];
    let mut manifest = match layout {
        Layout::Aiven => encode_manifest(&provenance.segment, &indexes),
        Layout::Local => Vec::new(),
    };
    let checksums = Checksums::new(provenance.clone(), &indexes, &manifest, log.block_crcs);
    let mut objects = Vec::new();
    for &kind in layout.objects().iter().rev() {
        let bytes = match kind {
            ObjectKind::Log => continue,
            ObjectKind::Index(IndexKind::Transactions) if state.aborted.is_empty() => continue,
            ObjectKind::Index(index) => std::mem::take(&mut indexes[index as usize]),
            ObjectKind::Indexes => indexes.concat(),
            ObjectKind::Manifest => std::mem::take(&mut manifest),
            ObjectKind::Checksums => checksums.encode(),
        };
        objects.push((kind, bytes.into()));
    }
    objects
}
