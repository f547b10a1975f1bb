//! A DescribeProducers request. The cores describe their producers in slices, so that no turn is long.

use crate::cluster::client_view::ClientView;
use crate::limits::DESCRIBED_PRODUCERS_MAX;
use crate::request::errors;
use crate::request::questions::Questions;
use access::{AclOperation, AclResource, Rights};
use base::{CoreId, PartitionId, ProducerId};
use handoff::{
    Command, DescribeProducers, DescribeProducersEntry, DescribedProducers, EntryIndex, PRODUCERS_AN_OUTCOME,
    PartitionError, PendingRequestId, ProducerFacts,
};
use std::ops::Range;
use wire::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use wire::messages::{DescribeProducersRequest, DescribeProducersResponse};
use wire::{ErrorCode, KafkaString};

/// The capacity of each chunk after the first. The allocator returns a block of this size to the system when it is freed,
/// but it keeps small blocks.
const CHUNK_PRODUCERS: usize = 1 << 20;

#[derive(Debug)]
pub struct ProducersQuery {
    questions: Questions<PartitionAnswer, DescribeProducersEntry>,
    described: FactList,
}

/// The producers that the cores have described, also those of partitions that have failed since.
#[derive(Debug, Default)]
struct FactList {
    /// No chunk grows beyond its first capacity, because that would copy it in one turn.
    chunks: Vec<Vec<ProducerFacts>>,
}

/// The place in a `FactList` of the producers that one outcome has described for one partition.
#[derive(Debug)]
struct Slice {
    chunk: usize,
    range: Range<usize>,
}

#[derive(Debug)]
struct PartitionAnswer {
    /// It gets its producers at the end.
    response: PartitionResponse,
    /// `None` if no core is asked.
    place: Option<(PartitionId, CoreId)>,
    slices: Vec<Slice>,
}

impl ProducersQuery {
    pub fn new(cluster: ClientView<'_>, rights: &Rights, request: &DescribeProducersRequest) -> ProducersQuery {
        let mut questions = Questions::new();
        for topic in &request.topics {
            let is_allowed = rights.allows(AclOperation::Read, AclResource::Topic(&topic.name));
            for partition_index in topic.partition_indexes.iter().copied() {
                let answer = PartitionAnswer::new(cluster, &topic.name, partition_index, is_allowed);
                if let Some((partition, core)) = answer.place {
                    questions.ask(core, |index| DescribeProducersEntry {
                        index,
                        partition,
                        from: ProducerId(i64::MIN),
                    });
                }
                questions.push(answer);
            }
            questions.end_topic(&topic.name);
        }
        ProducersQuery { questions, described: FactList::default() }
    }

    /// The partitions and producers of the response.
    pub fn item_count(&self) -> usize {
        self.questions.partition_count() + self.described.len()
    }

    /// Sends the next commands, and returns their number.
    pub fn send_commands(&mut self, request_id: PendingRequestId, commands: &mut Vec<(CoreId, Command)>) -> usize {
        self.questions.send(commands, |entries| Command::DescribeProducers(DescribeProducers { request_id, entries }))
    }

    pub fn on_described(&mut self, index: EntryIndex, result: Result<DescribedProducers, PartitionError>) {
        let answer = self.questions.answer_mut(index);
        let DescribedProducers { producers, next } = match result {
            Ok(described) => described,
            Err(error) => return answer.fail(errors::of_partition(error), None),
        };
        if self.described.len() + producers.len() > DESCRIBED_PRODUCERS_MAX {
            let text = format!(
                "The partitions of a request may have at most {DESCRIBED_PRODUCERS_MAX} producers together. Ask about fewer \
                 partitions, or lower producer.id.expiration.ms."
            );
            return answer.fail(ErrorCode::InvalidRequest, Some(text.into()));
        }
        if !producers.is_empty() {
            answer.slices.push(self.described.push(&producers));
        }
        let (partition, core) = answer.place.expect("its core has answered");
        if let Some(from) = next {
            self.questions.ask_again(core, DescribeProducersEntry { index, partition, from });
        }
    }

    pub fn into_response(self) -> DescribeProducersResponse {
        let topic = |name, answers: Vec<PartitionAnswer>| {
            let partitions = answers.into_iter().map(|answer| answer.into_response(&self.described)).collect();
            TopicResponse { name, partitions, ..Default::default() }
        };
        DescribeProducersResponse { topics: self.questions.into_topics(topic), ..Default::default() }
    }
}

impl PartitionAnswer {
    fn new(cluster: ClientView<'_>, topic: &KafkaString, partition_index: i32, is_allowed: bool) -> PartitionAnswer {
        let response = PartitionResponse { partition_index, ..Default::default() };
        let mut answer = PartitionAnswer { response, place: None, slices: Vec::new() };
        match cluster.locate_replica_by_name(topic, partition_index) {
            _ if !base::is_valid_topic_name(topic) => {
                let text = KafkaString::from_static("The topic's name is not valid.");
                answer.fail(ErrorCode::InvalidTopicException, Some(text));
            }
            _ if !is_allowed => {
                let text = KafkaString::from_static("The client may not read this topic.");
                answer.fail(ErrorCode::TopicAuthorizationFailed, Some(text));
            }
            Err(error) => {
                let is_unknown = cluster.view.topic(topic).is_none();
                answer.fail(error, is_unknown.then(|| KafkaString::from_static("There is no such topic.")));
            }
            Ok(place) => answer.place = Some(place),
        }
        answer
    }

    fn fail(&mut self, error: ErrorCode, text: Option<KafkaString>) {
        self.response.error_code = error.code();
        self.response.error_message = text;
        self.slices.clear();
    }

    fn into_response(self, described: &FactList) -> PartitionResponse {
        let mut active_producers = Vec::with_capacity(self.slices.iter().map(|slice| slice.range.len()).sum());
        active_producers.extend(self.slices.iter().flat_map(|slice| described.get(slice)).copied().map(producer_state));
        PartitionResponse { active_producers, ..self.response }
    }
}

impl FactList {
    fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    fn push(&mut self, producers: &[ProducerFacts]) -> Slice {
        match self.chunks.last() {
            None => self.chunks.push(Vec::with_capacity(PRODUCERS_AN_OUTCOME)),
            Some(last) if last.len() + producers.len() <= last.capacity() => {}
            Some(_) => self.chunks.push(Vec::with_capacity(CHUNK_PRODUCERS)),
        }
        let chunk = self.chunks.len() - 1;
        let start = self.chunks[chunk].len();
        self.chunks[chunk].extend_from_slice(producers);
        Slice { chunk, range: start..start + producers.len() }
    }

    fn get(&self, slice: &Slice) -> &[ProducerFacts] {
        &self.chunks[slice.chunk][slice.range.clone()]
    }
}

fn producer_state(facts: ProducerFacts) -> ProducerState {
    ProducerState {
        producer_id: facts.id.0,
        producer_epoch: i32::from(facts.epoch.0),
        last_sequence: facts.last_sequence.map_or(-1, |sequence| sequence.0),
        last_timestamp: facts.last_timestamp,
        coordinator_epoch: facts.coordinator_epoch.unwrap_or(-1),
        current_txn_start_offset: facts.transaction_start.map_or(-1, |offset| offset.0),
        ..Default::default()
    }
}
