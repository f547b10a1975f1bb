//! A client that sends all requests that producers and consumers do not: offsets, deletion of records, metadata, and
//! requests for the control plane. It sends one request at a time.

use crate::single_node::clients::caller::{Arrival, Caller};
use crate::single_node::clients::context::Context;
use crate::single_node::model::KnownOffsets;
use crate::single_node::times::{self, ToldTime};
use base::PartitionId;
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{
    DeleteRecordsRequest, DescribeConfigsRequest, ListGroupsRequest, ListOffsetsRequest, MetadataRequest,
};
use wire::{ErrorCode, KafkaString, ResponseKind};

#[derive(Debug)]
enum PendingCall {
    Delete { partition: PartitionId, offset: i64, floor: KnownOffsets },
    Offset { partition: PartitionId, at: i64, floor: KnownOffsets },
    Other,
}

#[derive(Debug)]
pub struct Admin {
    pub caller: Caller,
    asked: Option<PendingCall>,
    /// The client sends a request in one of so many steps.
    laziness: u64,
    pub deletes: bool,
}

impl Admin {
    pub fn new(name: String, laziness: u64, deletes: bool) -> Admin {
        Admin { caller: Caller::new(name), asked: None, laziness, deletes }
    }

    pub fn step(&mut self, context: &mut Context<'_>) {
        for arrival in self.caller.poll(context) {
            match arrival {
                Arrival::Closed => self.asked = None,
                Arrival::Answer(_, answer) => self.on_answer(context, *answer),
            }
        }
        if self.asked.is_some() || context.quiet || !context.random.chance(1, self.laziness) {
            return;
        }
        if self.caller.connect(context) {
            self.ask(context);
        }
    }

    pub fn reset(&mut self) {
        self.caller.reset();
        self.asked = None;
    }

    fn ask(&mut self, context: &mut Context<'_>) {
        let now = context.now.monotonic;
        let Some((partition, topic)) = context.some_partition() else { return };
        let floor = context.model.floor(partition);
        let name = KafkaString::from(topic.as_str());
        let question = match context.random.below(10) {
            0 if self.deletes => {
                let span = (floor.watermark - floor.log_start).max(0) as u64;
                let offset = floor.log_start + context.random.below(span + 1) as i64;
                context.model.ask_to_delete(partition, offset);
                let one = DeleteRecordsPartition { partition_index: partition.index.0, offset, ..Default::default() };
                let topics = vec![DeleteRecordsTopic { name, partitions: vec![one], ..Default::default() }];
                let request = DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() };
                self.caller.ask(now, context.random.below(3) as i16, &request);
                PendingCall::Delete { partition, offset, floor }
            }
            0..=5 => {
                let at = [-1, -2, -3, context.now.wall.0 - context.random.below(20_000) as i64];
                let at = at[context.random.below(4) as usize];
                let (partition_index, current_leader_epoch) = (partition.index.0, -1);
                let one =
                    ListOffsetsPartition { partition_index, current_leader_epoch, timestamp: at, ..Default::default() };
                let topics = vec![ListOffsetsTopic { name, partitions: vec![one], ..Default::default() }];
                let request = ListOffsetsRequest { replica_id: -1, topics, timeout_ms: 9000, ..Default::default() };
                self.caller.ask(now, 7 + context.random.below(4) as i16, &request);
                PendingCall::Offset { partition, at, floor }
            }
            6 | 7 => {
                self.caller.ask(now, 1 + context.random.below(13) as i16, &MetadataRequest::default());
                PendingCall::Other
            }
            8 => {
                self.caller.ask(now, context.random.below(5) as i16, &ListGroupsRequest::default());
                PendingCall::Other
            }
            _ => {
                // A quarter of the requests is too large for one message on the link.
                let names = if (now.0 / 1_000_000).is_multiple_of(4) { 10 } else { 0 };
                let resource_name = KafkaString::from("x".repeat(30_000));
                let resource = DescribeConfigsResource { resource_type: 2, resource_name, ..Default::default() };
                let request = DescribeConfigsRequest { resources: vec![resource; names], ..Default::default() };
                self.caller.ask(now, 1 + context.random.below(4) as i16, &request);
                PendingCall::Other
            }
        };
        self.asked = Some(question);
    }

    fn on_answer(&mut self, context: &mut Context<'_>, answer: ResponseKind) {
        let now = context.now.monotonic;
        let question = self.asked.take().expect("it was asked for");
        match (question, answer) {
            (PendingCall::Delete { partition, offset, floor }, ResponseKind::DeleteRecords(answer)) => {
                let told = &answer.topics[0].partitions[0];
                if self.is_fine(context, partition, told.error_code) {
                    let gone = context.model.is_deleted(partition);
                    assert!(told.low_watermark >= offset || gone, "{partition}: {told:?} to {offset}");
                    context.model.promised(now, partition, floor, told.low_watermark);
                    context.model.stats.deleted_records += 1;
                }
            }
            (PendingCall::Offset { partition, at, floor }, ResponseKind::ListOffsets(answer)) => {
                let told = &answer.topics[0].partitions[0];
                if !self.is_fine(context, partition, told.error_code) {
                    return;
                }
                match at {
                    -1 => context.model.told(now, partition, floor, Some(told.offset), None),
                    -2 => context.model.told(now, partition, floor, None, Some(told.offset)),
                    _ => {
                        // The record with the largest timestamp may be deleted and still be reported while its
                        // segment exists.
                        let known = at == -3 || told.offset == -1 || told.offset >= floor.log_start;
                        assert!(known || context.model.is_deleted(partition), "{partition}: {told:?} before {floor:?}");
                        let told = ToldTime { offset: told.offset, timestamp: told.timestamp };
                        match at {
                            -3 => times::told_largest_time(context.model, partition, floor, told),
                            at => times::told_time(context.model, partition, floor, at, told),
                        }
                    }
                }
            }
            (PendingCall::Other, ResponseKind::Metadata(answer)) => {
                for topic in &answer.topics {
                    let name = topic.name.as_deref().unwrap_or_default();
                    assert!(name.starts_with('t'), "a topic {name:?} is none of ours");
                }
            }
            (PendingCall::Other, _) => {}
            (question, answer) => panic!("{question:?} is answered by {answer:?}"),
        }
    }

    fn is_fine(&self, context: &mut Context<'_>, partition: PartitionId, error: i16) -> bool {
        let expected = match ErrorCode::from_code(error) {
            Some(ErrorCode::None) => return true,
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower | ErrorCode::RequestTimedOut) => {
                true
            }
            // The leader epoch started above the high watermark, which will follow.
            Some(ErrorCode::OffsetNotAvailable) => true,
            Some(ErrorCode::KafkaStorageError) => context.storage_errors,
            // The log start has moved in the meantime, or the records were lost.
            Some(ErrorCode::OffsetOutOfRange) => context.model.losses > 0,
            _ => false,
        };
        assert!(expected, "{partition}: the admin client is told {error} ({:?})", ErrorCode::from_code(error));
        false
    }
}
