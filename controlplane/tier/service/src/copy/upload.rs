//! Writes the objects of a segment. The bytes of the log are read once, for the checksums, and never copied.

use crate::bucket::{Bucket, BucketError, Upload};
use bytes::Bytes;
use futures_util::future::{try_join, try_join_all};
use futures_util::stream::{self, Fuse, LocalBoxStream};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use tier_format::{IndexedLog, Indexer, ObjectError, ObjectKind, PartitionHistory, SegmentProvenance, side_objects};

/// A log of at most this size takes one request instead of three or more.
const SINGLE_PUT_BYTES_MAX: u32 = 8 << 20;
/// The parts that one upload holds in memory, with the one that it is reading.
const PARTS_MAX: usize = 3;
/// The memory of one copy. No store has parts that are larger than a single request.
pub(crate) const COPY_BYTES_MAX: u64 = PARTS_MAX as u64 * SINGLE_PUT_BYTES_MAX as u64;

/// A segment whose log has passed the indexer. None of its objects is visible yet.
pub struct SegmentUpload<'a> {
    bucket: &'a dyn Bucket,
    provenance: SegmentProvenance,
    indexed: IndexedLog,
    log: PendingLog,
}

enum PendingLog {
    InMemory(Vec<Bytes>),
    InParts(Box<dyn Upload>),
}

impl<'a> SegmentUpload<'a> {
    /// `pieces` are the bytes of the log, cut anywhere.
    pub async fn send_log(
        bucket: &'a dyn Bucket,
        provenance: SegmentProvenance,
        index_interval: u32,
        pieces: LocalBoxStream<'_, Result<Bytes, String>>,
    ) -> Result<SegmentUpload<'a>, String> {
        let segment = &provenance.segment;
        let indexer = Indexer::new(segment, index_interval);
        let mut parts = Parts { pieces: pieces.fuse(), rest: Bytes::new(), indexer };
        let log = if segment.bytes <= SINGLE_PUT_BYTES_MAX {
            PendingLog::InMemory(parts.next(usize::MAX).await?)
        } else {
            let key = provenance.layout.key(segment, ObjectKind::Log);
            PendingLog::InParts(send_parts(bucket, &key, &mut parts).await?)
        };
        let indexed = parts.indexer.finish().map_err(malformed)?;
        Ok(SegmentUpload { bucket, provenance, indexed, log })
    }

    /// Writes the final object after all others are durable, so that it proves a complete segment.
    pub async fn finish(self, state: &PartitionHistory) -> Result<(), String> {
        let SegmentProvenance { layout, segment, .. } = &self.provenance;
        if !segment.may_have_aborts && !state.aborted.is_empty() {
            return Err("the segment has aborted transactions, but its metadata says that it has none".into());
        }
        let put = |(kind, bytes)| {
            let key = layout.key(segment, kind);
            self.bucket.put(&key, vec![bytes]).map_err(move |error| write_failed(&key, error))
        };
        let mut objects = side_objects(&self.provenance, self.indexed, state);
        let final_object = objects.pop().expect("each layout has a final object");
        debug_assert_eq!(final_object.0, layout.final_object());
        let key = layout.key(segment, ObjectKind::Log);
        let log = match self.log {
            PendingLog::InMemory(pieces) => self.bucket.put(&key, pieces),
            PendingLog::InParts(upload) => upload.complete(),
        };
        try_join(log.map_err(|error| write_failed(&key, error)), try_join_all(objects.into_iter().map(put))).await?;
        put(final_object).await
    }
}

async fn send_parts(bucket: &dyn Bucket, key: &str, parts: &mut Parts<'_>) -> Result<Box<dyn Upload>, String> {
    let failed = |error| write_failed(key, error);
    let mut upload = bucket.begin_upload(key).await.map_err(failed)?;
    let part_bytes = upload.part_bytes();
    let parts = stream::try_unfold(parts, |parts| async move {
        let part = parts.next(part_bytes).await?;
        Ok((!part.is_empty()).then_some((part, parts)))
    });
    parts.try_for_each_concurrent(PARTS_MAX, |part| upload.put_part(part).map_err(failed)).await?;
    Ok(upload)
}

/// Groups pieces into parts, and shows each piece to the indexer.
struct Parts<'a> {
    pieces: Fuse<LocalBoxStream<'a, Result<Bytes, String>>>,
    /// The end of a piece that did not fit into the previous part.
    rest: Bytes,
    indexer: Indexer,
}

impl Parts<'_> {
    /// Returns `room` bytes, or fewer at the end.
    async fn next(&mut self, mut room: usize) -> Result<Vec<Bytes>, String> {
        let mut part = Vec::new();
        while room > 0 {
            if self.rest.is_empty() {
                let Some(piece) = self.pieces.try_next().await? else { break };
                self.indexer.push(&piece).map_err(malformed)?;
                self.rest = piece;
            } else {
                let length = self.rest.len().min(room);
                part.push(self.rest.split_to(length));
                room -= length;
            }
        }
        Ok(part)
    }
}

fn write_failed(key: &str, error: BucketError) -> String {
    format!("writing {key}: {error}")
}

fn malformed(error: ObjectError) -> String {
    format!("the segment is malformed: {error}")
}
