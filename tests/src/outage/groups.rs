//! A consumer group and a streams group while the control plane is down. Each has a member, which must not be fenced.

use super::requests::{TOPIC, TestedRequest};
use crate::Result;
use crate::raw::RawConnection;
use crate::transactional::insist;
use wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use wire::messages::*;
use wire::{ApiKey, ErrorCode, RequestKind};

const CONSUMERS: &str = "outage-consumers";
const STREAMS: &str = "outage-streams";
const MEMBER: &str = "m";
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

/// Lets both members join. Returns a request of each API of these groups.
pub(super) fn join(raw: &mut RawConnection) -> Result<[TestedRequest; 5]> {
    let update = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: STREAMS.into(),
        member_id: MEMBER.into(),
        ..Default::default()
    };
    let requests: [RequestKind; 5] = [
        join_consumers(raw)?.into(),
        join_streams(raw)?.into(),
        ConsumerGroupDescribeRequest { group_ids: vec![CONSUMERS.into()], ..Default::default() }.into(),
        StreamsGroupDescribeRequest { group_ids: vec![STREAMS.into()], ..Default::default() }.into(),
        update.into(),
    ];
    let error = ErrorCode::CoordinatorNotAvailable.code().into();
    Ok(requests.map(|request| TestedRequest { version: request.api().stable_versions().max, request, error }))
}

/// Repeats the heartbeats while their coordinators load. They must succeed with their old epochs.
pub(super) fn expect_members(raw: &mut RawConnection, requests: &[TestedRequest]) -> Result<()> {
    for api in [ApiKey::ConsumerGroupHeartbeat, ApiKey::StreamsGroupHeartbeat, ApiKey::ShareGroupHeartbeat] {
        let asked = requests.iter().find(|asked| asked.request.api() == api).ok_or("each member has a heartbeat")?;
        insist(raw, asked.version, asked.request.clone())?;
    }
    Ok(())
}

/// Returns the member's next heartbeat.
fn join_consumers(raw: &mut RawConnection) -> Result<ConsumerGroupHeartbeatRequest> {
    let join = ConsumerGroupHeartbeatRequest {
        group_id: CONSUMERS.into(),
        member_id: MEMBER.into(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    Ok(ConsumerGroupHeartbeatRequest { member_epoch: first_epoch(raw, join.clone())?, ..join })
}

/// Returns the member's next heartbeat.
fn join_streams(raw: &mut RawConnection) -> Result<StreamsGroupHeartbeatRequest> {
    let reader = Subtopology { subtopology_id: "0".into(), source_topics: vec![TOPIC.into()], ..Default::default() };
    let join = StreamsGroupHeartbeatRequest {
        group_id: STREAMS.into(),
        member_id: MEMBER.into(),
        rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
        topology: Some(Topology { subtopologies: vec![reader], ..Default::default() }),
        process_id: Some("p".into()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    Ok(StreamsGroupHeartbeatRequest { member_epoch: first_epoch(raw, join.clone())?, topology: None, ..join })
}

fn first_epoch(raw: &mut RawConnection, join: impl Into<RequestKind>) -> Result<i32> {
    let told = insist(raw, 1, join)?;
    let epoch = told["MemberEpoch"].as_i64().filter(|epoch| *epoch > 0);
    Ok(epoch.ok_or_else(|| format!("a member has joined without an epoch: {told}"))?.try_into()?)
}
