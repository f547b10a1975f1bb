//! How the fetches of withdrawn replicas differ from others (dataplane/REPAIR.md#fetches-of-a-withdrawn-replica).

use crate::turn::{Budget, FollowerTurn};
use base::{BrokerEpoch, Offset, PartitionId};
use partition::{FollowError, SourceAnswer};
use wire::ErrorCode;
use wire::messages::fetch_response::PartitionData;

/// A leader serves a broker epoch that is newer than its metadata. But it does not add that follower to the ISR, and its
/// high watermark does not wait for it (KIP-903).
pub(crate) const WITHDRAWN_EPOCH: BrokerEpoch = BrokerEpoch(i64::MAX);

/// Shows an answer to the repair of its replica. Returns false if it has to be applied as that of any follower.
#[cold]
pub(crate) fn offer_answer<S>(
    turn: &mut FollowerTurn<'_, S>,
    id: PartitionId,
    answer: &PartitionData,
    budget: &mut Budget,
) -> Result<bool, FollowError> {
    let records = answer.records.as_deref().unwrap_or_default();
    let answer = match ErrorCode::from_code(answer.error_code) {
        Some(ErrorCode::None) if answer.diverging_epoch.epoch < 0 => {
            SourceAnswer::Records { records, high_watermark: Offset(answer.high_watermark) }
        }
        Some(ErrorCode::None) => SourceAnswer::Diverged { epoch_end: Offset(answer.diverging_epoch.end_offset) },
        Some(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => SourceAnswer::Outside,
        Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) => SourceAnswer::Unreadable,
        _ => SourceAnswer::Refused,
    };
    let is_taken = turn.partitions.repairs().on_source_answer(turn.now, turn.store, turn.counters, id, answer);
    if is_taken != Ok(false) {
        budget.spend(records.len());
    }
    is_taken
}
