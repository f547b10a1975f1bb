//! A node with a share coordinator. The tests use the group "g", and mostly partition 0 of "orders".

use crate::common::{EPOCH, ORDERS, STATE_TOPIC, World, error};
use base::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, SHARE_TOPIC};
use link::{ShareCall, ShareResult, ShareState, ShareStateBatch, ShareTask};
use pollux_coordinators::{CoordinatorEvent, CoordinatorKind, ShareEvent, ShareOutput, TopicEvent};
use std::time::Duration;
use wire::messages::alter_share_group_offsets_request::*;
use wire::messages::*;
use wire::{ErrorCode, RequestKind, ResponseKind};

pub const SECOND: Duration = Duration::from_secs(1);
pub const AVAILABLE: i8 = 0;
pub const ACKNOWLEDGED: i8 = 2;
pub const HOME: PartitionId = PartitionId { topic: STATE_TOPIC, index: PartitionIndex(0) };

pub fn orders(index: i32) -> PartitionId {
    PartitionId { topic: ORDERS, index: PartitionIndex(index) }
}

pub fn node(settings: &[(&str, &str)]) -> World {
    let mut world = World::new(settings);
    world.lead_state();
    world
}

/// All partitions of "orders" start at 0, in state epoch 1.
pub fn initialized(settings: &[(&str, &str)]) -> World {
    let mut world = node(settings);
    assert_eq!(world.alter(&[(0, 0), (1, 0), (2, 0)]), Ok(vec![ErrorCode::None; 3]));
    world
}

/// A node whose share coordinator is broker 2.
pub fn without_coordinator(settings: &[(&str, &str)]) -> World {
    let mut world = node(settings);
    world.state_event(TopicEvent::Resigned { partition: HOME.index, epoch: None });
    world.topics.other_leaders.insert(HOME, NodeId(2));
    world
}

pub fn record(offset: i64, delivery_state: i8, delivery_count: i16) -> ShareStateBatch {
    ShareStateBatch { first: Offset(offset), last: Offset(offset), delivery_state, delivery_count }
}

pub fn write(start: i64, batches: &[ShareStateBatch]) -> ShareTask {
    let state = ShareState { state_epoch: 1, start: Some(Offset(start)), batches: batches.to_vec() };
    ShareTask::Write { state, delivery_complete_count: batches.len() as i32 }
}

pub fn error_in(result: &ShareResult) -> ErrorCode {
    if let ShareResult::Failed { error_code, .. } = result { error(*error_code) } else { ErrorCode::None }
}

pub fn beat(member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: Some(vec!["orders".into()]),
        ..Default::default()
    }
}

/// Each partition comes with its start offset.
pub fn alter_orders(starts: &[(i32, i64)]) -> AlterShareGroupOffsetsRequest {
    let partitions = starts.iter().map(|&(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
        ..Default::default()
    });
    let topic = AlterShareGroupOffsetsRequestTopic {
        topic_name: "orders".into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    AlterShareGroupOffsetsRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() }
}

impl World {
    pub fn state_event(&mut self, event: TopicEvent) {
        self.event(CoordinatorEvent::Topic(CoordinatorKind::Share, event));
    }

    pub fn lead_state(&mut self) {
        self.topics.named.insert(SHARE_TOPIC.into(), (STATE_TOPIC, 1));
        self.topics.other_leaders.remove(&HOME);
        self.state_event(TopicEvent::Exists { topic: STATE_TOPIC, partitions: 1 });
        self.state_event(TopicEvent::Leading { partition: HOME.index, epoch: EPOCH });
    }

    /// Another node that has loaded both logs.
    pub fn successor(&self) -> World {
        let mut world = self.replayed();
        world.share_log = self.share_log.clone();
        world.lead_state();
        world
    }

    /// Does not end the turn.
    pub fn begin_call(&mut self, index: i32, leader_epoch: i32, task: ShareTask) {
        let leader_epoch = LeaderEpoch(leader_epoch);
        let call = ShareCall { id: index as u64, group: "g".to_owned(), partition: orders(index), leader_epoch, task };
        self.raw_event(CoordinatorEvent::Share(ShareEvent::Call(call)));
    }

    pub fn share_results(&mut self) -> Vec<ShareResult> {
        self.settle();
        let answers = self.share_outputs.extract_if(.., |it| matches!(it, ShareOutput::Answer(_)));
        answers.filter_map(|it| if let ShareOutput::Answer(answer) = it { Some(answer.result) } else { None }).collect()
    }

    pub fn share_errors(&mut self) -> Vec<ErrorCode> {
        self.share_results().iter().map(error_in).collect()
    }

    pub fn try_call(&mut self, leader_epoch: i32, task: ShareTask) -> ErrorCode {
        self.begin_call(0, leader_epoch, task);
        let [error] = self.share_errors().try_into().expect("one answer");
        error
    }

    pub fn accept(&mut self, offset: i64) {
        assert_eq!(self.try_call(0, write(0, &[record(offset, ACKNOWLEDGED, 1)])), ErrorCode::None);
    }

    pub fn stored(&mut self, index: i32) -> ShareState {
        self.begin_call(index, 0, ShareTask::Read);
        match &self.share_results()[..] {
            [ShareResult::State(state)] => state.clone(),
            other => panic!("{other:?}"),
        }
    }

    pub fn share_partitions(&self) -> usize {
        self.coordinators.group_statistics().share.partitions
    }

    /// Returns the error of the request, or those of its partitions.
    pub fn alter(&mut self, starts: &[(i32, i64)]) -> Result<Vec<ErrorCode>, ErrorCode> {
        let response = self.call(0, alter_orders(starts));
        let topic = response.responses.first().ok_or(error(response.error_code))?;
        Ok(topic.partitions.iter().map(|it| error(it.error_code)).collect())
    }

    /// Sends a joining heartbeat, which also a member may repeat. Returns the epoch and the partitions of the member.
    pub fn share(&mut self, member: &str) -> (i32, Vec<i32>) {
        let response = self.call(1, beat(member, 0));
        let topics = response.assignment.expect("the heartbeat succeeds").topic_partitions;
        (response.member_epoch, topics.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    /// Takes the oldest request for broker 2.
    pub fn sent(&mut self) -> (u64, RequestKind) {
        self.settle();
        match self.share_outputs.remove(0) {
            ShareOutput::Ask { id, to: NodeId(2), request } => (id, *request),
            other => panic!("{other:?}"),
        }
    }

    pub fn receive(&mut self, id: u64, response: Option<ResponseKind>) {
        self.event(CoordinatorEvent::Share(ShareEvent::Answered { id, response: response.map(Box::new) }));
    }

    pub fn serve(&mut self, request: RequestKind) -> ResponseKind {
        let token = match request {
            RequestKind::InitializeShareGroupState(request) => self.ask(0, request),
            RequestKind::ReadShareGroupState(request) => self.ask(0, request),
            RequestKind::WriteShareGroupState(request) => self.ask(1, request),
            RequestKind::DeleteShareGroupState(request) => self.ask(0, request),
            RequestKind::ReadShareGroupStateSummary(request) => self.ask(1, request),
            other => panic!("{other:?}"),
        };
        self.answer(token).expect("the request is answered")
    }

    /// Carries one request to the other node, and its response back.
    pub fn exchange(&mut self, other: &mut World) {
        let (id, request) = self.sent();
        self.receive(id, Some(other.serve(request)));
    }
}
