//! A DescribeProducers request. The cores describe their producers in slices, so that no turn is long.

use crate::api::is_valid_topic_name;
use crate::cluster::client_view::ClientView;
use crate::limits::DESCRIBED_PRODUCERS_MAX;
use crate::request::errors;
use crate::request::questions::Questions;
use base::{CoreId, PartitionId, ProducerId};
use handoff::{
    Command, DescribeProducers, DescribeProducersEntry, DescribedProducers, EntryIndex, PartitionError,
    PendingRequestId, ProducerFacts,
};
use wire::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use wire::messages::{DescribeProducersRequest, DescribeProducersResponse};
use wire::{ErrorCode, KafkaString};

#[derive(Debug)]
pub struct ProducersQuery {
    questions: Questions<PartitionAnswer, DescribeProducersEntry>,
    /// The producers that the cores have described, also those of partitions that have failed since.
    described: usize,
}

#[derive(Debug)]
struct PartitionAnswer {
    /// It gets its producers at the end.
    response: PartitionResponse,
    /// `None` if no core is asked.
    place: Option<(PartitionId, CoreId)>,
    /// They stay after an error, so that a helper thread frees them if they are many.
    slices: Vec<Vec<ProducerFacts>>,
}

impl ProducersQuery {
    pub fn new(cluster: ClientView<'_>, request: &DescribeProducersRequest) -> ProducersQuery {
        let mut questions = Questions::new();
        for topic in &request.topics {
            for partition_index in topic.partition_indexes.iter().copied() {
                let answer = PartitionAnswer::new(cluster, &topic.name, partition_index);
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
        ProducersQuery { questions, described: 0 }
    }

    /// The partitions and producers of the response.
    pub fn item_count(&self) -> usize {
        self.questions.partition_count() + self.described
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
        if self.described + producers.len() > DESCRIBED_PRODUCERS_MAX {
            let text = format!(
                "The partitions of a request may have at most {DESCRIBED_PRODUCERS_MAX} producers together. Ask about fewer \
                 partitions, or lower producer.id.expiration.ms."
            );
            return answer.fail(ErrorCode::InvalidRequest, Some(text.into()));
        }
        self.described += producers.len();
        answer.slices.extend(Some(producers).filter(|slice| !slice.is_empty()));
        let (partition, core) = answer.place.expect("its core has answered");
        if let Some(from) = next {
            self.questions.ask_again(core, DescribeProducersEntry { index, partition, from });
        }
    }

    pub fn into_response(self) -> DescribeProducersResponse {
        let topic = |name, answers: Vec<PartitionAnswer>| {
            let partitions = answers.into_iter().map(PartitionAnswer::into_response).collect();
            TopicResponse { name, partitions, ..Default::default() }
        };
        DescribeProducersResponse { topics: self.questions.into_topics(topic), ..Default::default() }
    }
}

impl PartitionAnswer {
    fn new(cluster: ClientView<'_>, topic: &KafkaString, partition_index: i32) -> PartitionAnswer {
        let response = PartitionResponse { partition_index, ..Default::default() };
        let mut answer = PartitionAnswer { response, place: None, slices: Vec::new() };
        match cluster.locate_by_name(topic, partition_index) {
            _ if !is_valid_topic_name(topic) => {
                let text = KafkaString::from_static("The topic's name is not valid.");
                answer.fail(ErrorCode::InvalidTopicException, Some(text));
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
    }

    fn into_response(self) -> PartitionResponse {
        if self.response.error_code != ErrorCode::None.code() {
            return self.response;
        }
        let active_producers = self.slices.into_iter().flatten().map(producer_state).collect();
        PartitionResponse { active_producers, ..self.response }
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
