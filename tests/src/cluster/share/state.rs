//! Calls the share coordinator as the leader of a share partition does.

use crate::Result;
use crate::applications::share::delivery::{Delivery, ensure_equal};
use crate::applications::share::place::Place;
use base::SHARE_TOPIC;
use harness::cluster::eventually;
use wire::ErrorCode;
use wire::messages::initialize_share_group_state_request::{self, InitializeStateData};
use wire::messages::read_share_group_state_request::{self, ReadStateData};
use wire::messages::read_share_group_state_response::PartitionResult;
use wire::messages::write_share_group_state_request::{self, WriteStateData};
use wire::messages::{InitializeShareGroupStateRequest, ReadShareGroupStateRequest, WriteShareGroupStateRequest};

pub(super) const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVED: i8 = 4;

/// Fails while the coordinator moves or loads.
fn ensure_coordinator(code: i16) -> Result<()> {
    let away = [ErrorCode::NotCoordinator, ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable];
    let found = away.iter().find(|error| error.code() == code);
    found.map_or(Ok(()), |error| Err(format!("the share coordinator answered {error:?}").into()))
}

/// Like each read, this one fences the earlier leader epochs.
pub(super) fn read(place: &Place, leader_epoch: i32) -> Result<PartitionResult> {
    let partitions = vec![read_share_group_state_request::PartitionData { leader_epoch, ..Default::default() }];
    let topics = vec![ReadStateData { topic_id: place.topic_id, partitions, ..Default::default() }];
    let request = ReadShareGroupStateRequest { group_id: place.group.as_str().into(), topics, ..Default::default() };
    eventually(|| {
        let results = place.leader_of(SHARE_TOPIC)?.call(0, &request)?.results;
        let result = results.into_iter().flat_map(|topic| topic.partitions).next().ok_or("a read has no result")?;
        ensure_coordinator(result.error_code)?;
        Ok(result)
    })
}

/// Replaces the stored state by a start offset, as the group coordinator does for AlterShareGroupOffsets.
pub(super) fn reset(place: &Place, leader_epoch: i32, start_offset: i64) -> Result<()> {
    let state_epoch = read(place, leader_epoch)?.state_epoch + 1;
    let partitions =
        vec![initialize_share_group_state_request::PartitionData { state_epoch, start_offset, ..Default::default() }];
    let topics = vec![InitializeStateData { topic_id: place.topic_id, partitions, ..Default::default() }];
    let request =
        InitializeShareGroupStateRequest { group_id: place.group.as_str().into(), topics, ..Default::default() };
    eventually(|| {
        let results = place.leader_of(SHARE_TOPIC)?.call(0, &request)?.results;
        let result = results.iter().flat_map(|topic| &topic.partitions).next();
        harness::succeeded("InitializeShareGroupState", result.map(|result| result.error_code))
    })
}

/// The stored delivery count and delivery state of each offset from `first` on.
pub(super) fn offsets_from(state: &PartitionResult, first: i64) -> Vec<(Delivery, i8)> {
    let offsets = state.state_batches.iter().flat_map(|batch| {
        let stored = |offset| (Delivery { offset, count: batch.delivery_count }, batch.delivery_state);
        (batch.first_offset.max(first)..=batch.last_offset).map(stored)
    });
    offsets.collect()
}

/// The coordinator must refuse a write with these epochs. If it were stored, the group would skip all its records.
pub(super) fn ensure_fenced(place: &Place, leader_epoch: i32, state_epoch: i32) -> Result<()> {
    let start_offset = i64::from(i32::MAX);
    let partition = write_share_group_state_request::PartitionData {
        leader_epoch,
        state_epoch,
        start_offset,
        ..Default::default()
    };
    let topics = vec![WriteStateData { topic_id: place.topic_id, partitions: vec![partition], ..Default::default() }];
    let request = WriteShareGroupStateRequest { group_id: place.group.as_str().into(), topics, ..Default::default() };
    let code = eventually(|| {
        let results = place.leader_of(SHARE_TOPIC)?.call(1, &request)?.results;
        let result = results.iter().flat_map(|topic| &topic.partitions).next().ok_or("a write has no result")?;
        ensure_coordinator(result.error_code)?;
        Ok(result.error_code)
    })?;
    ensure_equal("the write of a former leader", ErrorCode::from_code(code), Some(ErrorCode::FencedLeaderEpoch))
}
