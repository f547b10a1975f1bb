//! Conversations in the consumer and the streams protocol.

use super::topics::ORDERS;
use base::SortedMap;
use bytes::{BufMut, BytesMut};
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerProtocolSubscription, JoinGroupRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use wire::{ApiKey, KafkaString, Message, RequestKind, ResponseKind};

/// In an input, this stands for the last epoch that the member has got. A mutation could hardly guess that.
pub const LAST_EPOCH: i32 = 1 << 20;
pub const GROUP: &str = "g";

/// What the members have been told.
#[derive(Default)]
pub struct Members {
    epochs: SortedMap<KafkaString, i32>,
    /// The API of each response that has assigned something.
    assignments: Vec<ApiKey>,
}

impl Members {
    pub fn fill_in_epoch(&self, request: &mut RequestKind) {
        let (member, epoch) = match request {
            RequestKind::ConsumerGroupHeartbeat(request) => (&request.member_id, &mut request.member_epoch),
            RequestKind::StreamsGroupHeartbeat(request) => (&request.member_id, &mut request.member_epoch),
            RequestKind::ShareGroupHeartbeat(request) => (&request.member_id, &mut request.member_epoch),
            _ => return,
        };
        if let Some(last) = self.epochs.get(member).filter(|_| *epoch == LAST_EPOCH) {
            *epoch = *last;
        }
    }

    pub fn on_response(&mut self, response: &ResponseKind) {
        let assigns = match response {
            ResponseKind::ConsumerGroupHeartbeat(response) if response.error_code == 0 => {
                self.epochs.insert(response.member_id.clone().unwrap_or_default(), response.member_epoch);
                response.assignment.as_ref().is_some_and(|assignment| !assignment.topic_partitions.is_empty())
            }
            ResponseKind::StreamsGroupHeartbeat(response) if response.error_code == 0 => {
                self.epochs.insert(response.member_id.clone(), response.member_epoch);
                response.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty())
            }
            ResponseKind::ShareGroupHeartbeat(response) if response.error_code == 0 => {
                self.epochs.insert(response.member_id.clone().unwrap_or_default(), response.member_epoch);
                response.assignment.as_ref().is_some_and(|assignment| !assignment.topic_partitions.is_empty())
            }
            _ => false,
        };
        self.assignments.extend(assigns.then(|| response.api()));
    }

    pub fn into_assignments(self) -> Vec<ApiKey> {
        self.assignments
    }
}

pub fn describes(group: &str) -> [(RequestKind, i16); 2] {
    [
        (ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() }.into(), 1),
        (StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() }.into(), 1),
    ]
}

/// A classic member is joined by a dynamic one and by a static one with a pattern. They rebalance and leave.
pub fn consumers(dynamic: &str) -> Vec<(RequestKind, i16)> {
    let beat = |member: &str, member_epoch| ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch,
        instance_id: (member != dynamic).then(|| "instance".into()),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: (member == dynamic).then(|| vec!["orders".into()]),
        subscribed_topic_regex: (member != dynamic).then(|| "(or|x)[a-e]+.*".into()),
        server_assignor: (member != dynamic).then(|| "range".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let all = TopicPartitions { topic_id: ORDERS.0, partitions: vec![0, 1, 2], ..Default::default() };
    let owning = ConsumerGroupHeartbeatRequest { topic_partitions: Some(vec![all]), ..beat(dynamic, LAST_EPOCH) };
    let coming = [beat(dynamic, 0), beat("first", 0), owning, beat(dynamic, LAST_EPOCH), beat("first", LAST_EPOCH)];
    let going = [beat("first", -2), beat("second", 0), beat(dynamic, -1), beat("second", -1)];
    let mut requests = vec![(classic_join().into(), 9)];
    requests.extend(coming.map(|request| (request.into(), 1)));
    requests.push((classic_join().into(), 9));
    requests.extend(describes(GROUP));
    requests.extend(going.map(|request| (request.into(), 1)));
    requests
}

fn classic_join() -> JoinGroupRequest {
    let mut metadata = BytesMut::new();
    metadata.put_i16(3);
    let subscription = ConsumerProtocolSubscription { topics: vec!["orders".into()], ..Default::default() };
    subscription.encode(&mut metadata, 3).expect("a good subscription");
    let protocol = JoinGroupRequestProtocol { name: "range".into(), metadata: metadata.freeze(), ..Default::default() };
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 60_000,
        group_instance_id: Some("classic".into()),
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// A dynamic and a static member have their internal topics created, rebalance, and leave.
pub fn streams(dynamic: &str) -> Vec<(RequestKind, i16)> {
    let beat = |member: &str, member_epoch| StreamsGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch,
        instance_id: (member != dynamic).then(|| "instance".into()),
        rebalance_timeout_ms: 60_000,
        topology: (member_epoch == 0).then(topology),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        user_endpoint: Some(Endpoint { host: member.into(), port: 80, ..Default::default() }),
        ..Default::default()
    };
    let owning = StreamsGroupHeartbeatRequest {
        active_tasks: Some(vec![TaskIds {
            subtopology_id: "1".into(),
            partitions: vec![0, 1, 2],
            ..Default::default()
        }]),
        task_offsets: Some(vec![TaskOffset { subtopology_id: "1".into(), offset: 5, ..Default::default() }]),
        ..beat(dynamic, LAST_EPOCH)
    };
    let description = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: GROUP.into(),
        member_id: dynamic.into(),
        ..Default::default()
    };
    let coming = [beat(dynamic, 0), beat(dynamic, LAST_EPOCH), beat("first", 0), owning, beat(dynamic, LAST_EPOCH)];
    let going = [beat("first", LAST_EPOCH), beat("first", -2), beat("second", 0), beat(dynamic, -1)];
    let mut requests = Vec::from(coming.map(|request| (request.into(), 1)));
    requests.push((description.into(), 0));
    requests.extend(describes(GROUP));
    requests.extend(going.map(|request| (request.into(), 0)));
    requests
}

fn topology() -> Topology {
    let internal = |name: &str| vec![TopicInfo { name: name.into(), ..Default::default() }];
    let copying = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        repartition_sink_topics: vec!["keyed".into()],
        ..Default::default()
    };
    let counting = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: internal("keyed"),
        state_changelog_topics: internal("counts"),
        copartition_groups: vec![CopartitionGroup { repartition_source_topics: vec![0], ..Default::default() }],
        ..Default::default()
    };
    Topology { subtopologies: vec![copying, counting], ..Default::default() }
}
