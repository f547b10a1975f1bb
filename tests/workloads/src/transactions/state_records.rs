//! Reads the records of `__transaction_state`, which tell how far a transaction had come when a fault occurred.

use crate::vocabulary::{Checked, Violation};
use base::{Offset, ProducerId, WallMillis};
use batch::BatchView;
use wire::messages::{TransactionLogKey, TransactionLogValue};
use wire::{DecodeError, Decoder, Message};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredState {
    Ongoing,
    Prepare {
        commits: bool,
    },
    Complete,
    /// The transactional id has no transaction, or it has expired.
    Idle,
}

#[derive(Clone, Debug)]
pub struct StateRecord {
    pub offset: Offset,
    pub timestamp: WallMillis,
    pub transactional_id: String,
    /// `None` in a tombstone.
    pub producer: Option<ProducerId>,
    pub state: StoredState,
    pub partitions: Vec<(String, i32)>,
}

impl StateRecord {
    /// The records of an uncompressed batch.
    pub fn all_of(batch: &BatchView<'_>) -> Checked<Vec<StateRecord>> {
        let wrong = |why: String| Violation(format!("a record of __transaction_state cannot be decoded: {why}"));
        let (header, mut all) = (batch.header(), Vec::new());
        for record in batch.records().ok_or_else(|| wrong("it is compressed".into()))? {
            let record = record.map_err(|error| wrong(error.to_string()))?;
            let key: TransactionLogKey =
                decode(record.key.unwrap_or_default()).map_err(|error| wrong(error.to_string()))?;
            let value: Option<TransactionLogValue> =
                record.value.map(decode).transpose().map_err(|error| wrong(error.to_string()))?;
            let topics = value.iter().flat_map(|value| value.transaction_partitions.iter().flatten());
            let partitions = topics.flat_map(|one| one.partition_ids.iter().map(|id| (one.topic.to_string(), *id)));
            all.push(StateRecord {
                offset: header.offset_at(record.offset_delta),
                timestamp: header.timestamp_at(record.timestamp_delta),
                transactional_id: key.transactional_id.to_string(),
                producer: value.as_ref().map(|value| ProducerId(value.producer_id)),
                // Kafka's TransactionState has these numbers.
                state: match value.as_ref().map(|value| value.transaction_status) {
                    Some(1) => StoredState::Ongoing,
                    Some(2) => StoredState::Prepare { commits: true },
                    Some(3) => StoredState::Prepare { commits: false },
                    Some(4 | 5) => StoredState::Complete,
                    _ => StoredState::Idle,
                },
                partitions: partitions.collect(),
            });
        }
        Ok(all)
    }
}

/// Keys and values begin with their version.
fn decode<M: Message>(bytes: &[u8]) -> Result<M, DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let version = decoder.i16()?;
    M::decode(&mut decoder, version)
}
