//! The general path of a Produce request: its batches go to the cores of their partitions, and the response is filled
//! as they answer. Only unusual requests take it. The others take `direct_path.rs` or `spread_path.rs`.

pub(crate) mod arriving_batch;
pub(crate) mod direct_path;
pub(crate) mod ordinary_produce;
pub(crate) mod path_choice;
pub(crate) mod sampling;
pub(crate) mod spread_path;
pub(crate) mod transactional_batches;
mod unready_batches;

use crate::cluster::client_view::ClientView;
use crate::limits::{ITEMS_ON_THE_LOOP_MAX, PRODUCE_COMMANDS_MAX};
use crate::produce::transactional_batches::TransactionalBatches;
use crate::produce::unready_batches::{NamedTopic, UnreadyBatches};
use crate::request::entry_queue::{EntryQueue, send_batch};
use crate::request::errors;
use crate::request::response::{ResponseBytes, response_bytes};
use crate::request::{PRODUCE_TOPIC_IDS_SINCE, RequestInfo, open_frame};
use access::{AclOperation, AclResource, Rights};
use arena::BufferRef;
use base::{CoreId, Monotonic, Offset, PartitionId, PartitionIndex, TopicId};
use handoff::{Acks, Command, EntryIndex, PendingRequestId, Produce, ProduceEntry, Produced};
use std::cell::LazyCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use wire::messages::ProduceResponse;
use wire::messages::produce_request::ProduceRequestView;
use wire::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use wire::{DecodeError, Decoder, ErrorCode, ErrorSet, KafkaString, MessageView, Response, TextView};

/// From this version on, NOT_LEADER_OR_FOLLOWER comes with the current leader (KIP-951).
const CURRENT_LEADER_SINCE: i16 = 10;
/// From this version on, a response has errors of single records (KIP-467).
const RECORD_ERRORS_SINCE: i16 = 8;

/// Kafka lets only this client write to the topics of the coordinators.
const INTERNAL_CLIENT: TextView<'_> = TextView::Valid("__admin_client");

/// The value of `RestoreAt` in an ordinary append.
const NOT_RESTORING: i64 = -1;

#[derive(Debug)]
struct UnsentEntry {
    index: EntryIndex,
    partition: PartitionId,
    /// The position of the records in the frame, or `None` for null.
    records: Option<Range<usize>>,
    restore_at: Option<Offset>,
}

#[derive(Debug)]
pub struct PendingProduce {
    acks: Acks,
    is_sampled: bool,
    version: i16,
    deadline: Monotonic,
    /// Set if the request has transactional batches.
    transactional_id: Option<Arc<str>>,
    response: ProduceResponse,
    /// For each entry, the positions of its topic and its partition in the response.
    positions: Vec<(u32, u32)>,
    partition_count: usize,
    entries: EntryQueue<UnsentEntry>,
    unready: UnreadyBatches,
    /// The number of data cores.
    cores: u16,
}

impl PendingProduce {
    fn new(acks: Acks, info: RequestInfo, deadline: Monotonic, cores: u16) -> PendingProduce {
        PendingProduce {
            acks,
            is_sampled: info.is_sampled(),
            version: info.version,
            deadline,
            transactional_id: None,
            response: ProduceResponse::default(),
            positions: Vec::new(),
            partition_count: 0,
            entries: EntryQueue::default(),
            unready: UnreadyBatches::default(),
            cores,
        }
    }

    /// `began` is when the request began. The decoder is at the body in the frame.
    pub fn read(
        cluster: ClientView<'_>,
        rights: &Rights,
        cores: u16,
        info: RequestInfo,
        frame: &[u8],
        began: Monotonic,
        decoder: &mut Decoder<'_>,
    ) -> Result<PendingProduce, DecodeError> {
        let version = info.version;
        let request = ProduceRequestView::decode_view(decoder, version)?;
        let acks = Acks::from_number(request.acks).ok_or(ErrorCode::InvalidRequiredAcks);
        let deadline = began + Duration::from_millis(request.timeout_ms.max(0) as u64);
        let mut pending = PendingProduce::new(acks.unwrap_or(Acks::All), info, deadline, cores);
        let mut transactional = TransactionalBatches::default();
        let may_restore = LazyCell::new(|| rights.allows(AclOperation::Alter, AclResource::Cluster));
        for (t, topic) in request.topic_data.iter().enumerate() {
            let (by_id, name) = (version >= PRODUCE_TOPIC_IDS_SINCE, topic.name.lossy());
            let view = cluster.view;
            let id = TopicId(topic.topic_id);
            let found = if by_id { view.topic_by_id(id) } else { view.topic(&name) };
            let is_closed =
                found.is_some_and(|topic| topic.is_internal()) && open_frame(frame).0 != Some(INTERNAL_CLIENT);
            // An unknown id has no name to which a right could apply.
            let known_name = if by_id { found.map(|topic| &*topic.name) } else { Some(&*name) };
            let is_denied =
                known_name.is_some_and(|name| !rights.allows(AclOperation::Write, AclResource::Topic(name)));
            let acks = if is_denied { Err(ErrorCode::TopicAuthorizationFailed) } else { acks };
            let mut answers = Vec::with_capacity(topic.partition_data.len());
            for (p, partition) in topic.partition_data.iter().enumerate() {
                let mut answer = PartitionProduceResponse {
                    index: partition.index,
                    base_offset: -1,
                    log_append_time_ms: -1,
                    ..Default::default()
                };
                let restore_at = (partition.restore_at != NOT_RESTORING).then_some(Offset(partition.restore_at));
                let acks = match acks {
                    Ok(_) if restore_at.is_some() && !*may_restore => Err(ErrorCode::ClusterAuthorizationFailed),
                    Ok(Acks::None | Acks::Leader) if restore_at.is_some() => Err(ErrorCode::InvalidRequiredAcks),
                    acks => acks,
                };
                let located = acks.and_then(|_| cluster.locate(found.map(|topic| &**topic), partition.index, by_id));
                if let Some(records) = partition.records.filter(|_| restore_at.is_none()) {
                    transactional.note(records.bytes(), located.is_ok());
                }
                match located {
                    Err(error) => {
                        answer.error_code = error.code();
                        if let (Ok(_), Some(records)) = (acks, partition.records) {
                            let named = if by_id { NamedTopic::ById(id) } else { NamedTopic::ByName(&name) };
                            pending.unready.add(view, rights, named, PartitionIndex(partition.index), records.bytes());
                        }
                    }
                    Ok(_) if is_closed => answer.error_code = ErrorCode::InvalidTopicException.code(),
                    Ok((id, core)) => {
                        let index = EntryIndex(pending.positions.len() as u32);
                        pending.positions.push((t as u32, p as u32));
                        let records = partition.records.map(|records| records.range());
                        pending.entries.push(core, UnsentEntry { index, partition: id, records, restore_at });
                    }
                }
                answers.push(answer);
            }
            pending.partition_count += answers.len();
            pending.response.responses.push(TopicProduceResponse {
                name: KafkaString::from(&*name),
                topic_id: topic.topic_id,
                partition_responses: answers,
                ..Default::default()
            });
        }
        if !transactional.is_empty() {
            pending.set_transaction(rights, request.transactional_id, &transactional);
        }
        Ok(pending)
    }

    /// A request with transactional batches needs a transactional id that the client may write with.
    fn set_transaction(&mut self, rights: &Rights, id: Option<TextView<'_>>, batches: &TransactionalBatches) {
        self.transactional_id = id.map(|id| Arc::from(id.lossy()));
        let may_write = |id: &str| rights.allows(AclOperation::Write, AclResource::TransactionalId(id));
        if !self.transactional_id.as_deref().is_some_and(may_write) {
            self.refuse_all(ErrorCode::TransactionalIdAuthorizationFailed, None);
        } else if let Some((error, message)) = batches.refusal() {
            self.refuse_all(error, message);
        }
    }

    /// Gives every partition this error, and sends no batch.
    fn refuse_all(&mut self, error: ErrorCode, message: Option<&'static str>) {
        self.entries = EntryQueue::default();
        self.unready = UnreadyBatches::default();
        let message = message.filter(|_| self.version >= RECORD_ERRORS_SINCE);
        for answer in self.response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            (answer.error_code, answer.error_message) = (error.code(), message.map(KafkaString::from_static));
        }
    }

    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// Whether some batches have not been sent to their cores.
    pub fn has_unsent(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Sends the next batches out of the request's frame, and the next refusals. A long request does so only while fewer
    /// than `PRODUCE_COMMANDS_MAX` commands are `outstanding`. Returns how many commands are outstanding then.
    pub fn send_commands(
        &mut self,
        request_id: PendingRequestId,
        mut outstanding: usize,
        frame: &BufferRef,
        commands: &mut Vec<(CoreId, Command)>,
    ) -> usize {
        // The next Produce of the connection does not wait for a short one, and would overtake its unsent batches.
        let is_short = self.partition_count <= ITEMS_ON_THE_LOOP_MAX;
        let commands_max = if is_short { usize::MAX } else { PRODUCE_COMMANDS_MAX };
        let sends_refusals = !self.unready.is_empty() && outstanding < commands_max;
        let PendingProduce { acks, is_sampled, version, deadline, ref transactional_id, ref mut entries, .. } = *self;
        while outstanding < commands_max && !entries.is_empty() {
            let batch = entries.next_batch(|UnsentEntry { index, partition, records, restore_at }| {
                let records = records.map(|range| frame.slice(range).into_parcel());
                ProduceEntry { index, partition, records, restore_at }
            });
            outstanding += send_batch(batch, commands, |entries| {
                let transactional_id = transactional_id.clone();
                Command::Produce(Produce {
                    request_id,
                    acks,
                    is_sampled,
                    version,
                    deadline,
                    transactional_id,
                    entries,
                    answers: Vec::new(),
                })
            });
        }
        if sends_refusals {
            outstanding += self.unready.send(request_id, self.cores, commands);
        }
        outstanding
    }

    pub fn on_produced(&mut self, entries: Vec<Produced>) {
        for entry in entries {
            let (topic, partition) = self.positions[entry.index.0 as usize];
            let topic = &mut self.response.responses[topic as usize];
            fill(&mut topic.partition_responses[partition as usize], self.version, entry);
        }
    }

    /// The response, or `None` if the client wants none, and its errors.
    pub fn finish(mut self, cluster: ClientView<'_>, info: RequestInfo) -> (Option<Vec<u8>>, ErrorSet) {
        let errors = self.response.errors(info.version);
        if self.acks == Acks::None {
            return (None, errors);
        }
        if !errors.is_empty() {
            add_leaders(cluster, info.version, &mut self.response);
        }
        self.response.throttle_time_ms = info.throttle_ms as i32;
        (Some(response_bytes(info, &self.response).frame), errors)
    }
}

/// The bytes of a response in which some partitions have errors. The response has the answers of all others.
pub fn respond_with_errors(
    cluster: ClientView<'_>,
    info: RequestInfo,
    mut response: ProduceResponse,
    refused: Vec<Produced>,
) -> ResponseBytes {
    let mut answers: Vec<_> =
        response.responses.iter_mut().flat_map(|topic| topic.partition_responses.iter_mut()).collect();
    for entry in refused {
        let answer = &mut *answers[entry.index.0 as usize];
        (answer.base_offset, answer.log_append_time_ms, answer.log_start_offset) = (-1, -1, -1);
        fill(answer, info.version, entry);
    }
    add_leaders(cluster, info.version, &mut response);
    response_bytes(info, &response)
}

/// Tells the client who leads the partitions that moved away from this node.
fn add_leaders(cluster: ClientView<'_>, version: i16, response: &mut ProduceResponse) {
    // The saved view of an earlier run may name leaders of that time.
    if version < CURRENT_LEADER_SINCE || !cluster.view.is_confirmed() {
        return;
    }
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        let known = match version >= PRODUCE_TOPIC_IDS_SINCE {
            true => cluster.view.topic_by_id(TopicId(topic.topic_id)),
            false => cluster.view.topic(&topic.name),
        };
        let has_moved =
            |answer: &&mut PartitionProduceResponse| answer.error_code == ErrorCode::NotLeaderOrFollower.code();
        for answer in topic.partition_responses.iter_mut().filter(has_moved) {
            let partition = known.and_then(|topic| topic.partition(PartitionIndex(answer.index)));
            let Some(partition) = partition else { continue };
            answer.current_leader = LeaderIdAndEpoch {
                leader_id: partition.leader.map_or(-1, |leader| leader.0),
                leader_epoch: partition.leader_epoch.0,
                ..Default::default()
            };
            leaders.extend(partition.leader);
        }
    }
    let endpoints = cluster.endpoints_of(leaders).into_iter().map(|endpoint| NodeEndpoint {
        node_id: endpoint.node.0,
        host: endpoint.host,
        port: endpoint.port,
        rack: endpoint.rack,
        ..Default::default()
    });
    response.node_endpoints = endpoints.collect();
}

fn fill(answer: &mut PartitionProduceResponse, version: i16, entry: Produced) {
    match entry.result {
        Ok(appended) => {
            answer.base_offset = appended.base_offset.0;
            answer.log_append_time_ms = appended.append_time.unwrap_or(-1);
            answer.log_start_offset = appended.log_start.0;
        }
        Err(error) => {
            answer.error_code = errors::produce_response_code(&error, version).code();
            if errors::has_log_start(&error, version) {
                answer.log_start_offset = entry.log_start.0;
            }
            if version >= RECORD_ERRORS_SINCE
                && let Some((message, records)) = errors::produce_error_message(error, version)
            {
                answer.error_message = Some(KafkaString::from(message));
                answer.record_errors = records.into_iter().map(record_error).collect();
            }
        }
    }
}

fn record_error(error: handoff::InvalidRecord) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage {
        batch_index: error.index,
        batch_index_error_message: error.message.map(KafkaString::from),
        ..Default::default()
    }
}
