//! Prepares a broker for the workload: the level of `transaction.version`, the topics, and those of the coordinators.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::layout::{
    COMPACTED_TOPIC, GROUPS, INPUT_TOPIC, INPUTS_PER_ID, PLAIN_TOPIC, WorkloadOptions, outputs_by_topic,
    transactional_id,
};
use crate::vocabulary::{Checked, VersionedRequest, all_succeed};
use base::{GROUP_TOPIC, TRANSACTION_TOPIC};
use std::collections::VecDeque;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{
    CreateTopicsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest, MetadataRequest,
    UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use wire::{ErrorCode, KafkaString, ResponseKind};

const TIMEOUT_MS: i32 = 30_000;
/// Asks for the broker's `default.replication.factor`.
const DEFAULT_REPLICATION: i16 = -1;
const TOPIC_RESOURCE: i8 = 2;
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
/// This upgrade type of UpdateFeatures allows a lower level, too.
const SAFE_DOWNGRADE: i8 = 2;
const COMPACTED_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0.3")];

#[derive(Debug)]
pub struct Setup {
    requests: VecDeque<VersionedRequest>,
}

impl Setup {
    pub fn new(options: &WorkloadOptions) -> Setup {
        let find = |key_type, key: KafkaString| {
            VersionedRequest::new(3, FindCoordinatorRequest { key, key_type, ..Default::default() })
        };
        let topic = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let topics = Some([PLAIN_TOPIC, COMPACTED_TOPIC, INPUT_TOPIC].map(topic).into());
        let metadata = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let mut requests = VecDeque::from([
            set_level(options.level),
            create_topics(options),
            find(GROUP_KEY, GROUPS[0].into()),
            find(TRANSACTION_KEY, transactional_id(0)),
            VersionedRequest::new(12, metadata),
        ]);
        if !options.internal_topic_settings.is_empty() {
            requests.push_back(configure_internal_topics(&options.internal_topic_settings));
        }
        Setup { requests }
    }
}

fn set_level(level: i16) -> VersionedRequest {
    let update = FeatureUpdateKey {
        feature: "transaction.version".into(),
        max_version_level: level,
        upgrade_type: SAFE_DOWNGRADE,
        ..Default::default()
    };
    VersionedRequest::new(2, UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() })
}

/// A cluster that has just started changes no feature until all its controllers have registered.
fn awaits_controller(response: &UpdateFeaturesResponse) -> bool {
    response.error_message.as_ref().is_some_and(|message| message.as_str().contains("has not registered"))
}

fn create_topics(options: &WorkloadOptions) -> VersionedRequest {
    let config = |(name, value): (&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let topic = |(name, partitions): (&str, usize)| CreatableTopic {
        name: name.into(),
        num_partitions: partitions as i32,
        replication_factor: DEFAULT_REPLICATION,
        configs: if name == COMPACTED_TOPIC { COMPACTED_SETTINGS.map(config).into() } else { Vec::new() },
        ..Default::default()
    };
    let outputs = outputs_by_topic().map(|(name, outputs)| (name, outputs.len()));
    let topics = outputs.into_iter().chain([(INPUT_TOPIC, options.ids.len() * INPUTS_PER_ID)]).map(topic).collect();
    VersionedRequest::new(7, CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

fn configure_internal_topics(settings: &[(&str, String)]) -> VersionedRequest {
    let config = |(name, value): &(&str, String)| AlterableConfig {
        name: (*name).into(),
        value: Some(value.as_str().into()),
        ..Default::default()
    };
    let resource = |topic: &str| AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.into(),
        configs: settings.iter().map(config).collect(),
        ..Default::default()
    };
    let resources = [GROUP_TOPIC, TRANSACTION_TOPIC].map(resource).into();
    VersionedRequest::new(1, IncrementalAlterConfigsRequest { resources, ..Default::default() })
}

impl ModelClient for Setup {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        self.requests.front().map_or(ClientAction::Done, |request| ClientAction::Send(vec![request.clone()]))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let Some(response) = responses.first() else { return Ok(ClientProgress::Retry) };
        let mut codes: Vec<i16> = match response {
            ResponseKind::UpdateFeatures(response) if awaits_controller(response) => return Ok(ClientProgress::Retry),
            ResponseKind::UpdateFeatures(response) => vec![response.error_code],
            ResponseKind::CreateTopics(response) => response.topics.iter().map(|topic| topic.error_code).collect(),
            ResponseKind::FindCoordinator(response) => vec![response.error_code],
            ResponseKind::Metadata(response) => {
                for topic in &response.topics {
                    history.set_topic_id(topic.name.as_ref().map_or("", KafkaString::as_str), topic.topic_id);
                }
                response.topics.iter().map(|topic| topic.error_code).collect()
            }
            ResponseKind::IncrementalAlterConfigs(response) => {
                response.responses.iter().map(|resource| resource.error_code).collect()
            }
            other => unreachable!("the setup sends no {}", other.api()),
        };
        codes.retain(|code| *code != ErrorCode::TopicAlreadyExists.code());
        if !all_succeed(response.api().name(), codes)? {
            return Ok(ClientProgress::Retry);
        }
        self.requests.pop_front();
        Ok(ClientProgress::Made)
    }
}
