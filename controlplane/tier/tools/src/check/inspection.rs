//! Compares the objects of finished segments with their metadata and their checksums.

use super::report::{Problem, ProblemKind};
use crate::inventory::{Inventory, StoredSegment};
use crate::store::{LOGS_MAX, OpenStore, REQUESTS_MAX, failed};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use terminal::{CommandResult, Progress};
use tier_format::{
    Checksums, IndexKind, Manifest, ObjectError, ObjectKind, OffsetIndex, SegmentName, TimeIndex, parse_aborted,
    parse_epochs, parse_producers,
};
use tier_link::{RemoteSegment, SegmentOrigin};
use tier_service::SegmentError;

/// Returns the segments that have problems.
pub(super) async fn inspect_all<'a>(
    store: &OpenStore,
    inventory: &Inventory,
    segments: &'a [RemoteSegment],
    verifies: bool,
) -> CommandResult<Vec<(&'a RemoteSegment, Vec<Problem>)>> {
    let progress = Progress::counting("Checking segments");
    progress.set(0, segments.len() as u64);
    let nothing = StoredSegment::default();
    let inspect = async |segment| {
        let stored = inventory.segments.get(&SegmentName::of(segment)).unwrap_or(&nothing);
        (segment, Inspection { store, segment, stored }.problems(verifies).await)
    };
    let mut results = stream::iter(segments).map(&inspect).buffered(if verifies { LOGS_MAX } else { REQUESTS_MAX });
    let mut suspects = Vec::new();
    while let Some((segment, result)) = results.next().await {
        progress.advance(1);
        match result {
            Ok(problems) if problems.is_empty() => {}
            Ok(problems) => suspects.push((segment, problems)),
            Err(SegmentError::Damaged { key, reason }) => {
                suspects.push((segment, vec![Problem { key, kind: ProblemKind::Unreadable, detail: reason }]));
            }
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(suspects)
}

struct Inspection<'a> {
    store: &'a OpenStore,
    segment: &'a RemoteSegment,
    stored: &'a StoredSegment,
}

impl Inspection<'_> {
    async fn problems(&self, verifies: bool) -> Result<Vec<Problem>, SegmentError> {
        let checksums = match self.stored.object(ObjectKind::Checksums) {
            Some(_) => Some(self.store.checksums(&SegmentName::of(self.segment)).await?),
            None => None,
        };
        // A compressed or encrypted log has another size, which only its manifest explains.
        if let Some(object) = self.stored.object(ObjectKind::Manifest).filter(|_| verifies || checksums.is_none()) {
            let manifest = self.store.get(&object.key, None).await?;
            let verdict = match &checksums {
                Some(checksums) => checksums.verify_manifest(&manifest),
                None => Manifest::parse(&manifest).map(drop),
            };
            verdict.map_err(|error| SegmentError::damaged(&object.key, error))?;
        }
        let kinds = self.store.layout.objects().iter();
        let problems: Vec<_> = kinds.filter_map(|kind| self.compare(*kind, checksums.as_ref())).collect();
        if verifies && problems.is_empty() {
            self.read_everything().await?;
        }
        Ok(problems)
    }

    fn compare(&self, object: ObjectKind, checksums: Option<&Checksums>) -> Option<Problem> {
        let expected = match object {
            ObjectKind::Log => Some(u64::from(self.segment.bytes)),
            _ => checksums.and_then(|checksums| checksums.object_bytes(object)),
        };
        let is_kafkas = self.segment.origin == SegmentOrigin::Kafka;
        let is_needed = match object {
            ObjectKind::Checksums => !is_kafkas,
            ObjectKind::Index(IndexKind::Transactions) if is_kafkas => self.segment.may_have_aborts,
            _ => object.is_required() || expected.is_some_and(|bytes| bytes > 0),
        };
        let (kind, detail) = match (self.stored.object(object), expected) {
            (None, _) if is_needed => (ProblemKind::Missing, "the object is missing".to_owned()),
            (Some(found), Some(bytes)) if found.bytes != bytes => {
                (ProblemKind::WrongSize, format!("the object has {} bytes instead of {bytes}", found.bytes))
            }
            _ => return None,
        };
        Some(Problem { key: self.store.layout.key(self.segment, object), kind, detail })
    }

    async fn read_everything(&self) -> Result<(), SegmentError> {
        let mut reader = self.store.reader(self.segment);
        for kind in IndexKind::ALL {
            reader.index(kind, |bytes| self.parse(kind, bytes)).await?;
        }
        while reader.next_batches().await?.is_some() {}
        Ok(())
    }

    fn parse(&self, kind: IndexKind, bytes: Bytes) -> Result<(), ObjectError> {
        match kind {
            IndexKind::Offset => OffsetIndex::parse(bytes, self.segment.base).map(drop),
            IndexKind::Time => TimeIndex::parse(bytes, self.segment.base).map(drop),
            IndexKind::Producers => parse_producers(&bytes).map(drop),
            IndexKind::Epochs => parse_epochs(&bytes).map(drop),
            IndexKind::Transactions => parse_aborted(&bytes).map(drop),
        }
    }
}
