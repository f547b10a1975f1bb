//! Learns from the objects of a segment what the metadata of its cluster has said.

use super::plan::Candidate;
use crate::inventory::StoredSegment;
use crate::store::OpenStore;
use base::{NodeId, Offset};
use batch::{BATCH_HEADER_SIZE, BatchHeader};
use tier_format::{IndexKind, Manifest, ObjectKind, OffsetIndex, SegmentName, TimeIndex, parse_epochs};
use tier_link::{RemoteSegment, SegmentOrigin};
use tier_service::SegmentError;

pub(super) const NO_BROKER: NodeId = NodeId(-1);
/// The search for the last batch reads so many bytes at once.
const WINDOW_BYTES: u64 = 256 << 10;

/// The segment is complete.
pub(super) async fn read_candidate(
    store: &OpenStore,
    name: &SegmentName,
    stored: &StoredSegment,
) -> Result<Candidate, SegmentError> {
    let (segment, partition_count) = match stored.object(ObjectKind::Checksums) {
        Some(object) => {
            let provenance = store.checksums(name).await?.provenance;
            if SegmentName::of(&provenance.segment) != *name {
                return Err(SegmentError::damaged(&object.key, "it was written under another key"));
            }
            (provenance.segment, Some(provenance.partition_count))
        }
        None => (segment_of_kafka(store, name, stored).await?, None),
    };
    let history = store.reader(&segment).index(IndexKind::Epochs, |bytes| parse_epochs(&bytes)).await?;
    Ok(Candidate { segment, history, partition_count })
}

async fn segment_of_kafka(
    store: &OpenStore,
    name: &SegmentName,
    stored: &StoredSegment,
) -> Result<RemoteSegment, SegmentError> {
    let log = stored.object(ObjectKind::Log).expect("the segment is complete");
    let mut segment = RemoteSegment {
        id: name.id,
        topic_name: name.topic_name.clone(),
        partition: name.partition,
        base: name.base,
        end: name.base,
        bytes: i32::try_from(log.bytes).map_err(|_| SegmentError::damaged(&log.key, "it is too long for a segment"))?
            as u32,
        largest_timestamp: log.modified,
        epochs: Vec::new(),
        may_have_aborts: stored.object(ObjectKind::Index(IndexKind::Transactions)).is_some(),
        broker: NO_BROKER,
        copied_at: log.modified,
        origin: SegmentOrigin::Kafka,
    };
    let mut end = None;
    if let Some(object) = stored.object(ObjectKind::Manifest) {
        let bytes = store.get(&object.key, None).await?;
        let manifest = Manifest::parse(&bytes).map_err(|error| SegmentError::damaged(&object.key, error))?;
        segment.bytes = manifest.log_bytes;
        segment.may_have_aborts = manifest.index_place(IndexKind::Transactions).is_some();
        end = manifest.end;
    }
    segment.end = match end {
        Some(end) => end,
        None => end_of_last_batch(store, &segment, &log.key).await?,
    };
    let times = store.reader(&segment).index(IndexKind::Time, |bytes| TimeIndex::parse(bytes, name.base)).await?;
    segment.largest_timestamp = times.largest_timestamp().unwrap_or(log.modified);
    Ok(segment)
}

/// Follows the headers from the last entry of the offset index on. The copy verifies these batches later.
async fn end_of_last_batch(store: &OpenStore, segment: &RemoteSegment, key: &str) -> Result<Offset, SegmentError> {
    let index = store.reader(segment).index(IndexKind::Offset, |bytes| OffsetIndex::parse(bytes, segment.base)).await?;
    let mut position = u64::from(index.position_before(Offset(i64::MAX)));
    let mut end = None;
    while position < u64::from(segment.bytes) {
        let window = store.get(key, Some(position..position + WINDOW_BYTES)).await?;
        if window.len() < BATCH_HEADER_SIZE {
            break;
        }
        let mut rest = &window[..];
        while let Some(header) = rest.first_chunk() {
            let header = BatchHeader::from_bytes(header).map_err(|error| SegmentError::damaged(key, error))?;
            end = Some(Offset(header.base_offset.0.saturating_add(i64::from(header.last_offset_delta) + 1)));
            position += u64::from(header.size);
            rest = rest.get(header.size as usize..).unwrap_or_default();
        }
    }
    match end {
        None if position == 0 && segment.bytes == 0 => Ok(segment.base),
        Some(end) if position == u64::from(segment.bytes) && end > segment.base => Ok(end),
        _ => Err(SegmentError::damaged(key, "its last batch is cut off, or has impossible offsets")),
    }
}
