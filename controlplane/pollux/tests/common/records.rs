//! Writes single records to a topic and reads them back.

pub use harness::produce::one_record;

use super::until;
use batch::{Batches, Records};
use harness::topics;
use perf::client::{Connection, fetch_request};
use std::time::Duration;
use wire::ErrorCode;

/// Maximum bytes of a fetch.
const FETCH_MAX: i32 = 1 << 20;

pub fn create_topic(node: &mut Connection, topic: &str, partitions: i32) {
    topics::create(node, &topics::creation(topic, partitions, &[])).expect("a new topic");
}

/// A client tries again after other errors. A node may not lead its partitions right after a start.
pub fn is_final_response(code: i16) -> bool {
    let not_yet = [ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable];
    !not_yet.iter().any(|error| error.code() == code)
}

/// Reads all records from an offset to the high watermark.
pub fn read(node: &mut Connection, topic: &str, index: i32, from: i64) -> Result<Vec<(i64, Vec<u8>)>, i16> {
    let (mut found, mut next) = (Vec::new(), from);
    loop {
        let request = fetch_request(topic, index, next, FETCH_MAX, Duration::ZERO);
        let partition = until("a final response to a fetch", || {
            let answer = node.call(11, &request).expect("answered");
            let partition = answer.responses[0].partitions[0].clone();
            is_final_response(partition.error_code).then_some(partition)
        });
        if partition.error_code != 0 {
            return Err(partition.error_code);
        }
        for view in Batches::new(&partition.records.unwrap_or_default()).map_while(Result::ok) {
            for record in Records::new(view.body(), view.records_count()) {
                let record = record.expect("a good record");
                let offset = view.header().offset_at(record.offset_delta).0;
                if offset >= next {
                    found.push((offset, record.value.expect("a value").to_vec()));
                }
            }
            next = next.max(view.next_offset().0);
        }
        if next >= partition.high_watermark {
            return Ok(found);
        }
    }
}
