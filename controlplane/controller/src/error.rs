//! An error in Kafka's form: an error code and, where the response has a field for it, a message.

use settings::{ConfigRefusal, RefusalKind};
use wire::{ErrorCode, KafkaString};

pub(crate) type ApiResult<T> = Result<T, ApiError>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    pub const NONE: ApiError = ApiError::code_only(ErrorCode::None);

    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: Some(message.into()) }
    }

    /// INVALID_REQUEST.
    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InvalidRequest, message)
    }

    /// An error whose message stays null in the response.
    pub const fn code_only(code: ErrorCode) -> ApiError {
        ApiError { code, message: None }
    }

    /// An error with the message that Kafka uses for this code by default.
    pub fn with_default_message(code: ErrorCode) -> ApiError {
        ApiError { code, message: default_message(code).map(str::to_owned) }
    }

    pub fn code(&self) -> i16 {
        self.code.code()
    }

    /// A message may quote the request, so it is cut to what a response can hold.
    pub fn message(&self) -> Option<KafkaString> {
        self.message.as_deref().map(KafkaString::truncated)
    }
}

impl From<ConfigRefusal> for ApiError {
    fn from(refusal: ConfigRefusal) -> ApiError {
        let code = match refusal.kind {
            RefusalKind::InvalidConfig => ErrorCode::InvalidConfig,
            RefusalKind::InvalidRequest => ErrorCode::InvalidRequest,
        };
        ApiError::new(code, refusal.message)
    }
}

/// The messages of the exception classes in Kafka's `Errors`.
fn default_message(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::UnknownTopicId => "This server does not host this topic ID.",
        ErrorCode::NotController => "This is not the correct controller for this cluster.",
        ErrorCode::ElectionNotNeeded => "Leader election not needed for topic partition.",
        ErrorCode::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        ErrorCode::EligibleLeadersNotAvailable => "Eligible topic partition leaders are not available.",
        ErrorCode::NoReassignmentInProgress => "No partition reassignment is in progress.",
        ErrorCode::TopicDeletionDisabled => "Topic deletion is disabled.",
        ErrorCode::UnknownServerError => "The server experienced an unexpected error when processing the request.",
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        _ => return None,
    })
}
