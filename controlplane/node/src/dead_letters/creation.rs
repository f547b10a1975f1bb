//! The request that creates a dead-letter topic in the node's own name, and what its result means.

use super::problem::{Misconfiguration, Problem};
use crate::network::controller_client::{CallFailure, ControllerCall};
use crate::network::partition_leader::CodedError;
use crate::surroundings::Surroundings;
use settings::BrokerSettings;
use wire::messages::CreateTopicsRequest;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::{ErrorCode, KafkaString, RequestKind, ResponseKind};

pub(super) struct LetterTopicCreation {
    round: u64,
    request: RequestKind,
}

impl ControllerCall for LetterTopicCreation {
    fn request(&self) -> &RequestKind {
        &self.request
    }

    fn awaits_records(&self) -> bool {
        true
    }
}

impl LetterTopicCreation {
    /// As in Kafka, the controller's defaults decide on the numbers of partitions and replicas.
    pub fn new(round: u64, name: KafkaString, settings: &BrokerSettings) -> LetterTopicCreation {
        let config = |name: &str, value: &str| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let configs =
            vec![config("errors.deadletterqueue.group.enable", "true"), config("message.timestamp.type", "CreateTime")];
        let topic = CreatableTopic { name, num_partitions: -1, replication_factor: -1, configs, ..Default::default() };
        let timeout_ms = settings.typed().request_timeout_ms;
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() }.into();
        LetterTopicCreation { round, request }
    }

    pub fn round(&self) -> u64 {
        self.round
    }
}

/// Succeeds if the image has the topic now, whoever has created it.
pub(super) fn creation_result(
    result: Result<ResponseKind, CallFailure>,
    node: &Surroundings<'_>,
) -> Result<(), Problem> {
    let unanswered = || Problem::temporary(ErrorCode::RequestTimedOut, "the controller has not created the topic");
    let Ok(ResponseKind::CreateTopics(response)) = result else { return Err(unanswered()) };
    let topic = response.topics.first().ok_or_else(unanswered)?;
    let error = CodedError::received(topic.error_code, topic.error_message.as_deref());
    if error.code == ErrorCode::None {
        tracing::info!(name = topic.name.as_str(), "created a dead-letter topic");
    }
    let image = node.metadata.image();
    let is_permanent = match error.code {
        _ if image.topics.id(&topic.name).is_some() => return Ok(()),
        ErrorCode::None => return Err(unanswered()),
        // With enough registered brokers, the error only means that some of them are down.
        ErrorCode::InvalidReplicationFactor => {
            node.settings.typed().default_replication_factor as usize > image.cluster.brokers.len()
        }
        ErrorCode::InvalidTopicException
        | ErrorCode::InvalidPartitions
        | ErrorCode::InvalidConfig
        | ErrorCode::PolicyViolation
        | ErrorCode::TopicAuthorizationFailed => true,
        _ => false,
    };
    Err(if is_permanent { Misconfiguration::NotCreated(error.message).into() } else { Problem::Temporary(error) })
}
