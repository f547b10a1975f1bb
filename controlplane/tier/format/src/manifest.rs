//! The manifest of Aiven's plugin. The plugin refuses unknown fields, so Pollux adds none.

use crate::error::{ObjectError, damaged, unknown_version};
use crate::keys::{IndexKind, IndexLocation, ObjectKind};
use base::Offset;
use serde_json::{Map, Value, json};
use std::ops::Range;
use tier_link::RemoteSegment;

const VERSION: &str = "1";
/// The plugin downloads and caches a log in chunks of this size. They leave no trace in a plain log.
const CHUNK_BYTES: u32 = 4 << 20;
/// In the order of `IndexKind::ALL`.
const INDEX_NAMES: [&str; 5] = ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"];

/// The manifest of a segment that is neither compressed nor encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub log_bytes: u32,
    /// The offset after the segment. Early releases of the plugin did not write it.
    pub end: Option<Offset>,
    indexes: [Range<u64>; 5],
}

impl Manifest {
    pub fn parse(bytes: &[u8]) -> Result<Manifest, ObjectError> {
        let json: Value =
            serde_json::from_slice(bytes).map_err(|error| damaged(format!("the manifest is no JSON: {error}")))?;
        let version = json["version"].as_str().ok_or_else(|| lacks("version"))?;
        if version != VERSION {
            return Err(unknown_version(version));
        }
        if !json["encryption"].is_null() {
            return Err(transformed("encrypted", "encryption.enabled"));
        }
        if json["compression"].as_bool().ok_or_else(|| lacks("compression"))? {
            return Err(transformed("compressed", "compression.enabled"));
        }
        let mut indexes: [Range<u64>; 5] = Default::default();
        for (kind, name) in IndexKind::ALL.into_iter().zip(INDEX_NAMES) {
            let index = json["segmentIndexes"].get(name).ok_or_else(|| lacks(name))?;
            if kind != IndexKind::Transactions || !index.is_null() {
                let position = u64::from(number(index, "position")?);
                indexes[kind as usize] = position..position + u64::from(number(index, "size")?);
            }
        }
        let end = json["remoteLogSegmentMetadata"]["endOffset"].as_i64().map(|last| Offset(last.saturating_add(1)));
        Ok(Manifest { log_bytes: number(&json["chunkIndex"], "originalFileSize")?, end, indexes })
    }

    /// `None` if the index is empty.
    pub fn index_place(&self, kind: IndexKind) -> Option<IndexLocation> {
        let range = self.indexes[kind as usize].clone();
        (!range.is_empty()).then_some(IndexLocation { object: ObjectKind::Indexes, range: Some(range) })
    }
}

fn number(object: &Value, field: &str) -> Result<u32, ObjectError> {
    object[field].as_u64().and_then(|number| number.try_into().ok()).ok_or_else(|| lacks(field))
}

fn lacks(field: &str) -> ObjectError {
    damaged(format!("the manifest has no valid field `{field}`"))
}

fn transformed(how: &str, setting: &str) -> ObjectError {
    ObjectError::Unsupported(format!(
        "Aiven's plugin has {how} the segment (`{setting}`), so only a Kafka broker with that plugin can read it"
    ))
}

pub(crate) fn encode_manifest(segment: &RemoteSegment, indexes: &[Vec<u8>; 5]) -> Vec<u8> {
    let mut places = Map::new();
    let mut position = 0;
    for (kind, name) in IndexKind::ALL.into_iter().zip(INDEX_NAMES) {
        let size = indexes[kind as usize].len();
        let is_absent = kind == IndexKind::Transactions && size == 0;
        places.insert(name.into(), if is_absent { Value::Null } else { json!({"position": position, "size": size}) });
        position += size;
    }
    let epochs = segment.epochs.iter().map(|entry| (entry.epoch.to_string(), entry.offset.0.into()));
    let manifest = json!({
        "version": VERSION,
        "chunkIndex": {
            "type": "fixed",
            "originalChunkSize": CHUNK_BYTES,
            "originalFileSize": segment.bytes,
            "transformedChunkSize": CHUNK_BYTES,
            "finalTransformedChunkSize": segment.bytes.checked_sub(1).map_or(0, |last| last % CHUNK_BYTES + 1),
        },
        "segmentIndexes": places,
        "compression": false,
        "remoteLogSegmentMetadata": {
            "remoteLogSegmentId": {
                "topicIdPartition": {
                    "topicId": segment.partition.topic.to_string(),
                    "topicPartition": {"topic": segment.topic_name, "partition": segment.partition.index.0},
                },
                "id": segment.id.0.to_string(),
            },
            "startOffset": segment.base.0,
            "endOffset": segment.end.0 - 1,
            "maxTimestampMs": segment.largest_timestamp,
            "brokerId": segment.broker.0,
            "eventTimestampMs": segment.copied_at,
            "segmentLeaderEpochs": Map::from_iter(epochs),
        },
    });
    manifest.to_string().into_bytes()
}
