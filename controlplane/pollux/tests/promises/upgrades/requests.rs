//! The requests with which the tests write and read a node. Every release knows their versions.

use crate::common::until;
use perf::client::{Connection, fetch_request, produce_request};
use std::time::Duration;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FindCoordinatorRequest, InitProducerIdRequest, InitProducerIdResponse};
use wire::{ErrorCode, Request};

pub const READ_UNCOMMITTED: i8 = 0;
pub const READ_COMMITTED: i8 = 1;
/// Special timestamps of ListOffsets.
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
/// The key types of FindCoordinator.
pub const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// Repeats a request as a client would, until `error_of` finds no error in the response.
pub fn insist<R: Request>(
    node: &mut Connection,
    version: i16,
    request: &R,
    error_of: impl Fn(&R::Response) -> i16,
) -> R::Response {
    until(R::API.name(), || {
        let response = node.call(version, request).expect("a response");
        let code = error_of(&response);
        let is_passing = ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable);
        assert!(code == 0 || is_passing, "{}: {}", R::API.name(), ErrorCode::name_of(code));
        (code == 0).then_some(response)
    })
}

/// Returns the offset of the batch.
pub fn produce(node: &mut Connection, topic: &str, index: i32, batch: &[u8], transaction: Option<&str>) -> i64 {
    let mut request = produce_request(topic, index, batch.to_vec().into(), -1, Duration::from_secs(30));
    request.transactional_id = transaction.map(Into::into);
    // From version 12 on, a batch adds its partition to the transaction.
    let version = if transaction.is_some() { 12 } else { 9 };
    let response = insist(node, version, &request, |it| it.responses[0].partition_responses[0].error_code);
    response.responses[0].partition_responses[0].base_offset
}

pub fn fetch(node: &mut Connection, topic: &str, index: i32, offset: i64, isolation_level: i8) -> PartitionData {
    let mut request = fetch_request(topic, index, offset, 16 << 20, Duration::ZERO);
    request.isolation_level = isolation_level;
    // A response is empty if remote records take too long.
    until("records", || {
        let mut response = insist(node, 11, &request, |it| it.responses[0].partitions[0].error_code);
        let found = response.responses[0].partitions.pop();
        found.filter(|it| offset >= it.last_stable_offset || it.records.as_ref().is_some_and(|bytes| !bytes.is_empty()))
    })
}

pub fn list_offset(node: &mut Connection, topic: &str, index: i32, timestamp: i64) -> i64 {
    let mut request = harness::topics::offsets_request(topic, index + 1, timestamp);
    request.topics[0].partitions.drain(..index as usize);
    let version = if timestamp == EARLIEST_LOCAL { 8 } else { 6 };
    insist(node, version, &request, |it| it.topics[0].partitions[0].error_code).topics[0].partitions[0].offset
}

pub fn find_coordinator(node: &mut Connection, key: &str, key_type: i8) {
    insist(node, 3, &FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() }, |it| it.error_code);
}

/// With a transactional id, this aborts the transaction that is open for it.
pub fn init_producer(node: &mut Connection, transaction: Option<&str>) -> InitProducerIdResponse {
    transaction.into_iter().for_each(|name| find_coordinator(node, name, TRANSACTION_KEY));
    let request = InitProducerIdRequest {
        transactional_id: transaction.map(Into::into),
        transaction_timeout_ms: 900_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    insist(node, 4, &request, |it| it.error_code)
}
