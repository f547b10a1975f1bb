//! Prepares a broker for the workload: the level of `transaction.version`, the topics, and those of the coordinators.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::requests::{
    configure_topic, find_group_coordinator, find_transaction_coordinator, metadata_of, topic_creation,
    topic_creation_with,
};
use crate::transactions::layout::{
    COMPACTED_TOPIC, GROUPS, INPUT_TOPIC, INPUTS_PER_ID, PLAIN_TOPIC, WorkloadOptions, outputs_by_topic,
    transactional_id,
};
use crate::vocabulary::{Checked, VersionedRequest, all_succeed};
use base::{GROUP_TOPIC, TRANSACTION_TOPIC};
use std::collections::VecDeque;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::{ErrorCode, KafkaString, ResponseKind};

/// This upgrade type of UpdateFeatures allows a lower level, too.
const SAFE_DOWNGRADE: i8 = 2;
const COMPACTED_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0.3")];

#[derive(Debug)]
pub struct Setup {
    ids: usize,
    requests: VecDeque<VersionedRequest>,
}

impl Setup {
    pub fn new(options: &WorkloadOptions) -> Setup {
        let mut requests = VecDeque::from([set_level(options.level)]);
        for (topic, outputs) in outputs_by_topic() {
            let settings = if topic == COMPACTED_TOPIC { &COMPACTED_SETTINGS[..] } else { &[] };
            requests.push_back(topic_creation_with(topic, outputs.len() as i32, settings));
        }
        requests.extend([
            topic_creation(INPUT_TOPIC, (options.ids.len() * INPUTS_PER_ID) as i32),
            find_group_coordinator(GROUPS[0]),
            find_transaction_coordinator(&transactional_id(0)),
            metadata_of(&[PLAIN_TOPIC, COMPACTED_TOPIC, INPUT_TOPIC]),
        ]);
        for (key, value) in &options.internal_topic_settings {
            requests.extend([GROUP_TOPIC, TRANSACTION_TOPIC].map(|topic| configure_topic(topic, &[(key, value)])));
        }
        Setup { ids: options.ids.len(), requests }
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

impl ModelClient for Setup {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        history.transactions.set_transactional_ids(self.ids);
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
                    history
                        .transactions
                        .set_topic_id(topic.name.as_ref().map_or("", KafkaString::as_str), topic.topic_id);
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
