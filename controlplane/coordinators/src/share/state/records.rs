//! The records of `__share_group_state` in Kafka's schemas.

use crate::runtime::EncodedRecord;
use crate::share::batches::WireBatch;
use crate::share::terms::{Progress, ShareKey, partition_id};
use base::WallMillis;
use bytes::BytesMut;
use wire::messages::{ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue};
use wire::{DecodeError, Decoder, EncodeError, ShareStateRecordKey as Key, ShareStateRecordValue as Value};

const VERSION: i16 = 0;

#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// Counts the snapshots of the share partition.
    pub epoch: i32,
    pub created_at: WallMillis,
    /// Differs from `created_at` if the snapshot was written only to allow pruning.
    pub written_at: WallMillis,
    pub progress: Progress,
}

#[derive(Debug)]
pub(crate) enum StateChange {
    Snapshot(Snapshot),
    /// Has only the batches that changed, and no state epoch.
    Update {
        snapshot_epoch: i32,
        progress: Progress,
    },
    Tombstone,
}

#[derive(Debug)]
pub(crate) struct StateRecord {
    pub key: ShareKey,
    pub change: StateChange,
}

impl StateRecord {
    pub fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let group_id = self.key.group.clone();
        let topic_id = self.key.partition.topic.0;
        let partition = self.key.partition.index.0;
        let key: Key = match self.change {
            StateChange::Update { .. } => ShareUpdateKey { group_id, topic_id, partition }.into(),
            _ => ShareSnapshotKey { group_id, topic_id, partition }.into(),
        };
        let mut bytes = BytesMut::with_capacity(256);
        key.encode(&mut bytes)?;
        let key = bytes.split().freeze();
        let value = self.change.to_value().map(|value| value.encode(&mut bytes, VERSION)).transpose()?;
        Ok(EncodedRecord { key, value: value.map(|()| bytes.freeze()) })
    }

    /// `None` for types of later versions. Kafka skips them, too.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<StateRecord>, DecodeError> {
        let key = match Key::decode(&mut Decoder::new(key)) {
            Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
            other => other?,
        };
        let value = value.map(|value| Value::decode(key.id(), &mut Decoder::new(value))).transpose()?;
        let key = match key {
            Key::ShareUpdate(_) if value.is_none() => return Ok(None),
            Key::ShareUpdate(ShareUpdateKey { group_id, topic_id, partition })
            | Key::ShareSnapshot(ShareSnapshotKey { group_id, topic_id, partition }) => {
                ShareKey { partition: partition_id(topic_id, partition), group: group_id }
            }
        };
        let change = value.map_or(StateChange::Tombstone, |(value, _)| StateChange::from_value(&value));
        Ok(Some(StateRecord { key, change }))
    }
}

impl StateChange {
    fn to_value(&self) -> Option<Value> {
        Some(match self {
            StateChange::Snapshot(Snapshot { epoch, created_at, written_at, progress }) => {
                Value::from(ShareSnapshotValue {
                    snapshot_epoch: *epoch,
                    state_epoch: progress.state_epoch,
                    leader_epoch: progress.leader_epoch,
                    start_offset: progress.start,
                    delivery_complete_count: progress.complete_count,
                    create_timestamp: created_at.0,
                    write_timestamp: written_at.0,
                    state_batches: WireBatch::from_batches(&progress.batches),
                    ..Default::default()
                })
            }
            StateChange::Update { snapshot_epoch, progress } => Value::from(ShareUpdateValue {
                snapshot_epoch: *snapshot_epoch,
                leader_epoch: progress.leader_epoch,
                start_offset: progress.start,
                delivery_complete_count: progress.complete_count,
                state_batches: WireBatch::from_batches(&progress.batches),
                ..Default::default()
            }),
            StateChange::Tombstone => return None,
        })
    }

    fn from_value(value: &Value) -> StateChange {
        match value {
            Value::ShareSnapshot(value) => StateChange::Snapshot(Snapshot {
                epoch: value.snapshot_epoch,
                created_at: WallMillis(value.create_timestamp),
                written_at: WallMillis(value.write_timestamp),
                progress: Progress {
                    state_epoch: value.state_epoch,
                    leader_epoch: value.leader_epoch,
                    start: value.start_offset,
                    complete_count: value.delivery_complete_count,
                    batches: WireBatch::to_batches(&value.state_batches),
                },
            }),
            Value::ShareUpdate(value) => StateChange::Update {
                snapshot_epoch: value.snapshot_epoch,
                progress: Progress {
                    state_epoch: 0,
                    leader_epoch: value.leader_epoch,
                    start: value.start_offset,
                    complete_count: value.delivery_complete_count,
                    batches: WireBatch::to_batches(&value.state_batches),
                },
            },
        }
    }
}
