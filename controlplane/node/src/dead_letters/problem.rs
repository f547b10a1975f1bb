//! Why dead letters are not written, and whether another attempt can help.

use crate::network::partition_leader::CodedError;
use wire::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// The call fails, and the share partition repeats it.
    Temporary(CodedError),
    /// The records are archived without letters, as in Kafka.
    Permanent(Misconfiguration),
}

/// Each text tells the operator what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Misconfiguration {
    #[error("the group names no usable topic; set its errors.deadletterqueue.topic.name")]
    NoName,
    #[error(
        "the topic's name lacks the prefix {0:?}; choose another, or change errors.deadletterqueue.topic.name.prefix"
    )]
    WrongPrefix(String),
    #[error(
        "the topic does not exist; create it with errors.deadletterqueue.group.enable=true, or set \
         errors.deadletterqueue.auto.create.topics.enable=true for the brokers"
    )]
    NoTopic,
    #[error("the topic cannot be created ({0}); create it yourself with errors.deadletterqueue.group.enable=true")]
    NotCreated(String),
    #[error("the topic does not accept dead letters; set its errors.deadletterqueue.group.enable=true")]
    NotEnabled,
    #[error("the topic is compacted, and the letters have no key; set its cleanup.policy=delete")]
    NoKey,
    #[error("the headers of a letter are too large for the topic; raise its max.message.bytes")]
    TooLarge,
    #[error("the topic's leader denies this node; add its principal to super.users, or allow it Write on the topic")]
    Denied,
    #[error("the topic refuses the letters ({0}); check its cleanup.policy and its limits for timestamps")]
    Refused(String),
}

impl Problem {
    pub fn temporary(code: ErrorCode, message: &str) -> Problem {
        Problem::Temporary(CodedError::new(code, message))
    }

    /// What the error of a write means. Every error that does not point to a setting may pass.
    pub fn of_write(error: CodedError) -> Problem {
        match error.code {
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Misconfiguration::TooLarge.into(),
            ErrorCode::TopicAuthorizationFailed => Misconfiguration::Denied.into(),
            ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp => Misconfiguration::Refused(error.message).into(),
            _ => Problem::Temporary(error),
        }
    }
}

impl From<Misconfiguration> for Problem {
    fn from(reason: Misconfiguration) -> Problem {
        Problem::Permanent(reason)
    }
}
