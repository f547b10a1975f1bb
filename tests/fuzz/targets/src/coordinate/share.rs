//! Conversations about share groups and their stored state, and a log of the share coordinator.

use super::heartbeats::{GROUP, LAST_EPOCH};
use super::topics::ORDERS;
use base::WallMillis;
use batch::BatchBuilder;
use bytes::BytesMut;
use wire::messages::*;
use wire::{RequestKind, ShareStateRecordKey, ShareStateRecordValue};

/// A request of the share coordinator about partition 0 of `ORDERS`. These requests differ only in their types.
macro_rules! about_state {
    ($request:ident, $module:ident::$topic:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let partitions = vec![$module::PartitionData { partition: 0, $($field $(: $value)?,)* ..Default::default() }];
        let topics = vec![$module::$topic { topic_id: ORDERS.0, partitions, ..Default::default() }];
        RequestKind::from($request { group_id: GROUP.into(), topics, ..Default::default() })
    }};
}

const LEADER_EPOCH: i32 = 2;
const STATE_EPOCH: i32 = 1;

/// The requests that show a share group and its state.
pub fn describes() -> [(RequestKind, i16); 4] {
    use describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Group;
    let groups = vec![Group { group_id: GROUP.into(), topics: None, ..Default::default() }];
    let read = about_state!(
        ReadShareGroupStateRequest,
        read_share_group_state_request::ReadStateData { leader_epoch: LEADER_EPOCH }
    );
    let summary = about_state!(
        ReadShareGroupStateSummaryRequest,
        read_share_group_state_summary_request::ReadStateSummaryData {}
    );
    [
        (ShareGroupDescribeRequest { group_ids: vec![GROUP.into()], ..Default::default() }.into(), 1),
        (DescribeShareGroupOffsetsRequest { groups, ..Default::default() }.into(), 1),
        (read, 0),
        (summary, 1),
    ]
}

/// Two members join and leave. Then an operator alters the offsets, deletes them, and deletes the group.
pub fn members(member: &str) -> Vec<(RequestKind, i16)> {
    use alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as AlteredTopic;
    use delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as DeletedTopic;
    let beat = |member: &str, member_epoch| {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names: Some(vec!["orders".into()]),
            ..Default::default()
        };
        (request.into(), 1)
    };
    let altered =
        AlteredTopic { topic_name: "orders".into(), partitions: vec![Default::default()], ..Default::default() };
    let deleted = DeletedTopic { topic_name: "orders".into(), ..Default::default() };
    let mut requests = vec![beat(member, 0), beat(member, LAST_EPOCH), beat("other", 0), beat(member, LAST_EPOCH)];
    requests.extend(describes());
    requests.extend([
        beat("other", LAST_EPOCH),
        beat(member, LAST_EPOCH),
        beat("other", -1),
        beat(member, -1),
        (
            AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![altered], ..Default::default() }
                .into(),
            0,
        ),
        (
            DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![deleted], ..Default::default() }
                .into(),
            0,
        ),
        (DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() }.into(), 2),
    ]);
    requests
}

/// A state is initialized, gets writes with so many overlapping batches, is read, and is deleted.
pub fn state(batches: i64) -> Vec<(RequestKind, i16)> {
    let write = |start_offset: i64, delivery_state| {
        let batch = |index: i64| write_share_group_state_request::StateBatch {
            first_offset: start_offset + 3 * index,
            last_offset: start_offset + 4 * index,
            delivery_state,
            delivery_count: 1,
            ..Default::default()
        };
        let state_batches = (1..=batches).map(batch).collect();
        about_state!(
            WriteShareGroupStateRequest,
            write_share_group_state_request::WriteStateData {
                state_epoch: STATE_EPOCH,
                leader_epoch: LEADER_EPOCH,
                start_offset,
                state_batches,
            }
        )
    };
    let initialize = about_state!(
        InitializeShareGroupStateRequest,
        initialize_share_group_state_request::InitializeStateData { state_epoch: STATE_EPOCH }
    );
    let mut requests = vec![(initialize, 0), (write(0, 0), 0), (write(1, 2), 1), (write(5, 3), 1), (write(5, 4), 1)];
    requests.extend(describes());
    requests
        .push((about_state!(DeleteShareGroupStateRequest, delete_share_group_state_request::DeleteStateData {}), 0));
    requests
}

/// A batch with a snapshot and so many updates of the state that `describes` reads.
pub fn state_log(updates: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    let mut append = |key: ShareStateRecordKey, value: ShareStateRecordValue| {
        let mut key_bytes = BytesMut::new();
        let mut value_bytes = BytesMut::new();
        key.encode(&mut key_bytes).and_then(|()| value.encode(&mut value_bytes, 0)).expect("a good record");
        builder.append(WallMillis(1), Some(&key_bytes), Some(&value_bytes), &[]);
    };
    let batch = share_snapshot_value::StateBatch { last_offset: 30, delivery_count: 1, ..Default::default() };
    append(
        ShareSnapshotKey { group_id: GROUP.into(), topic_id: ORDERS.0, ..Default::default() }.into(),
        ShareSnapshotValue { state_epoch: STATE_EPOCH, state_batches: vec![batch], ..Default::default() }.into(),
    );
    for start_offset in 1..=updates {
        let batch = share_update_value::StateBatch {
            first_offset: 3 * start_offset,
            last_offset: 4 * start_offset,
            delivery_state: 2,
            delivery_count: 2,
            ..Default::default()
        };
        append(
            ShareUpdateKey { group_id: GROUP.into(), topic_id: ORDERS.0, ..Default::default() }.into(),
            ShareUpdateValue { start_offset, state_batches: vec![batch], ..Default::default() }.into(),
        );
    }
    builder.build()
}
