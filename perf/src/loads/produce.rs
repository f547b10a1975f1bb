//! What all loads need to send records.

use base::WallMillis;
pub use harness::produce::check_produced;
use harness::{Result, succeeded};
use std::time::{Duration, SystemTime};
use wire::ErrorCode;
use wire::messages::produce_response::PartitionProduceResponse;

/// The newest version that names topics.
pub const PRODUCE_VERSION: i16 = 12;

pub fn before_now(age: Duration) -> Result<WallMillis> {
    Ok(WallMillis((SystemTime::UNIX_EPOCH.elapsed()? - age).as_millis() as i64))
}

/// Returns true if the partition has stored its batch, and false if it has refused it for lack of space. Every other
/// answer is an error.
pub(super) fn is_stored(answer: &PartitionProduceResponse) -> Result<bool> {
    if answer.error_code == ErrorCode::KafkaStorageError.code() {
        return Ok(false);
    }
    succeeded("Produce", Some(answer.error_code)).map(|()| true)
}
