//! What all loads need to send records.

use crate::nodes::{Result, succeeded};
use base::WallMillis;
use std::time::{Duration, SystemTime};
use wire::messages::ProduceResponse;

/// The newest version that names topics.
pub const PRODUCE_VERSION: i16 = 12;

pub fn before_now(age: Duration) -> Result<WallMillis> {
    Ok(WallMillis((SystemTime::UNIX_EPOCH.elapsed()? - age).as_millis() as i64))
}

pub fn check_produced(response: &ProduceResponse) -> Result<()> {
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    succeeded("Produce", partition.map(|partition| partition.error_code))
}
