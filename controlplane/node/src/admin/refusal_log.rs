//! Logs why a topic was not created or a setting was not changed. Some programs, such as MirrorMaker, go on after such
//! a refusal, so the log may be the only place where an operator finds it.
//!
//! A line has only what the client was told, and no answer quotes a password. Texts are fields of the line, which the
//! log prints in quotes and with their control characters escaped.

use base::{Monotonic, SortedSet, is_internal_topic};
use image::resource_type;
use link::ForwardedRequest;
use std::time::Duration;
use wire::messages::CreateTopicsResponse;
use wire::{ErrorCode, KafkaString, RequestKind, ResponseKind};

/// Within this time, each refusal is a warning only once, and at most `WARNINGS_MAX` refusals are.
const PERIOD: Duration = Duration::from_secs(60);
const WARNINGS_MAX: usize = 100;
/// A line has at most this many bytes of a name, of a reason, and of a client id.
const TEXT_BYTES_MAX: usize = 500;

const CREATION: &str = "refused to create a topic";
const CREATION_ON_USE: &str = "a topic could not be created on use";
const GROWTH: &str = "refused to add partitions to a topic";
const CHANGE: &str = "refused to change settings";

/// The result for one topic or other resource.
struct Outcome<'a> {
    /// The message of the line, if the result is a refusal.
    message: &'static str,
    resource_type: i8,
    name: &'a str,
    code: i16,
    reason: &'a Option<KafkaString>,
}

#[derive(Debug, Default)]
pub(crate) struct RefusalLog {
    period_ends: Monotonic,
    /// The refusals that were warnings in this period.
    warned: SortedSet<String>,
    /// The log has said that this period has more refusals than warnings.
    has_overflowed: bool,
}

impl RefusalLog {
    /// Logs the refusals in the response to a client.
    pub fn on_response(
        &mut self,
        from: &ForwardedRequest,
        request: &RequestKind,
        response: &ResponseKind,
        now: Monotonic,
    ) {
        let only_validates = match request {
            RequestKind::CreateTopics(request) => request.validate_only,
            RequestKind::CreatePartitions(request) => request.validate_only,
            RequestKind::AlterConfigs(request) => request.validate_only,
            RequestKind::IncrementalAlterConfigs(request) => request.validate_only,
            _ => return,
        };
        let mut note = |message, resource_type, name: &str, code, reason: &Option<KafkaString>| {
            self.note(&Outcome { message, resource_type, name, code, reason }, Some(from), only_validates, now);
        };
        match response {
            ResponseKind::CreateTopics(response) => {
                for one in &response.topics {
                    note(CREATION, resource_type::TOPIC, &one.name, one.error_code, &one.error_message);
                }
            }
            ResponseKind::CreatePartitions(response) => {
                for one in &response.results {
                    note(GROWTH, resource_type::TOPIC, &one.name, one.error_code, &one.error_message);
                }
            }
            ResponseKind::AlterConfigs(response) => {
                for one in &response.responses {
                    note(CHANGE, one.resource_type, &one.resource_name, one.error_code, &one.error_message);
                }
            }
            ResponseKind::IncrementalAlterConfigs(response) => {
                for one in &response.responses {
                    note(CHANGE, one.resource_type, &one.resource_name, one.error_code, &one.error_message);
                }
            }
            other => unreachable!("{} is no response to {}", other.api(), request.api()),
        }
    }

    /// Logs the refusals of topics that the node has asked for, because a client wants to use them.
    pub fn on_creation_on_use(&mut self, response: &CreateTopicsResponse, now: Monotonic) {
        for topic in &response.topics {
            let outcome = Outcome {
                message: CREATION_ON_USE,
                resource_type: resource_type::TOPIC,
                name: &topic.name,
                code: topic.error_code,
                reason: &topic.error_message,
            };
            self.note(&outcome, None, false, now);
        }
    }

    fn note(&mut self, outcome: &Outcome<'_>, from: Option<&ForwardedRequest>, only_validates: bool, now: Monotonic) {
        if outcome.code == ErrorCode::None.code() {
            return;
        }
        let message = outcome.message;
        let resource = resource_type::name(outcome.resource_type);
        let name = shortened(outcome.name);
        let error = ErrorCode::name_of(outcome.code);
        let reason = outcome.reason.as_deref().map(shortened);
        let client = from.map(|from| from.client_host.as_str());
        let client_id = from.and_then(|from| from.client_id.as_deref()).map(shortened);
        // Many applications create their topics at every start.
        let is_routine = only_validates || outcome.code == ErrorCode::TopicAlreadyExists.code();
        // Without an internal topic, no group or transaction works. Clients must not crowd out that warning.
        let is_vital = from.is_none() && is_internal_topic(name);
        if !is_routine && self.admits(|| format!("{message} {resource} {name:?} {error} {reason:?}"), is_vital, now) {
            tracing::warn!(resource, name, %error, reason, client, client_id, "{message}");
        } else {
            tracing::debug!(resource, name, %error, reason, client, client_id, only_validates, "{message}");
        }
    }

    /// Whether a refusal becomes a warning. `key` tells different refusals apart.
    fn admits(&mut self, key: impl FnOnce() -> String, is_vital: bool, now: Monotonic) -> bool {
        if now >= self.period_ends {
            *self = RefusalLog { period_ends: now + PERIOD, ..RefusalLog::default() };
        }
        if is_vital || self.warned.len() < WARNINGS_MAX {
            return self.warned.insert(key());
        }
        if !self.has_overflowed && !self.warned.contains(&key()) {
            self.has_overflowed = true;
            tracing::warn!(
                "more than {WARNINGS_MAX} topics or changes of settings were refused within a minute; for the rest of \
                 that minute, refusals are logged at the level debug"
            );
        }
        false
    }
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
