//! Why an operation has failed, and what the user can do about it.

use base::FileError;
use serde::Serialize;
use settings::nearest_name;
use std::fmt;
use wire::ErrorCode;

pub type Result<T, E = ClientError> = std::result::Result<T, E>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// An option, a property or an argument is wrong.
    Usage,
    /// There is no connection. The request was not sent.
    Unreachable,
    /// The request was sent, and no response came. The broker may have carried it out.
    NoResponse,
    /// The TLS handshake has failed, or only one side uses TLS.
    Tls,
    /// The broker wants a login, or refuses this one.
    Login,
    /// The user lacks a right.
    Denied,
    NotFound,
    /// The broker is too old for the request, or has the feature switched off.
    Unsupported,
    /// The broker has answered with any other error code.
    Refused,
    /// The response does not follow the protocol.
    Protocol,
}

/// The text may quote a broker or a user, so a terminal needs it escaped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ClientError {
    kind: ErrorKind,
    code: Option<ErrorCode>,
    is_retriable: bool,
    text: String,
    doubt: Option<Box<Doubt>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameKind {
    Topic,
    Group,
}

/// A name that may be misspelt. A broker denies a name that the user may not see, whether it exists or not.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Doubt {
    kind: NameKind,
    name: String,
    /// Where the advice begins in the text.
    fact_end: usize,
}

/// What an error code of a response is about.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    Cluster,
    Node(i32),
    Topic(&'a str),
    Partition(&'a str, i32),
    Group(&'a str),
    Transaction(&'a str),
    User(&'a str),
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Cluster => out.write_str("the cluster"),
            Subject::Node(id) => write!(out, "node {id}"),
            Subject::Topic(name) => write!(out, "the topic {name}"),
            Subject::Partition(topic, index) => write!(out, "partition {index} of the topic {topic}"),
            Subject::Group(name) => write!(out, "the group {name}"),
            Subject::Transaction(id) => write!(out, "the transactional id {id}"),
            Subject::User(name) => write!(out, "the user {name}"),
        }
    }
}

/// Fails unless the error code of a response is 0. `message` is the broker's explanation.
pub fn check(code: i16, message: Option<&str>, subject: Subject<'_>) -> Result<()> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(code) => Err(ClientError::of_code(code, message, subject)),
        None => {
            let message = message.unwrap_or("look at the broker's log");
            Err(ClientError::new(ErrorKind::Refused, format!("{subject}: error {code}: {message}")))
        }
    }
}

/// The result in a response to a request that has named one thing.
pub fn only_entry<T>(mut entries: Vec<T>, subject: Subject<'_>) -> Result<T> {
    entries.pop().ok_or_else(|| ClientError::unanswered(subject))
}

impl ClientError {
    pub fn new(kind: ErrorKind, text: impl Into<String>) -> ClientError {
        let is_retriable = matches!(kind, ErrorKind::Unreachable | ErrorKind::NoResponse);
        ClientError { kind, code: None, is_retriable, text: text.into(), doubt: None }
    }

    pub fn usage(text: impl Into<String>) -> ClientError {
        ClientError::new(ErrorKind::Usage, text)
    }

    /// A response has no entry for something that the request has named.
    pub fn unanswered(subject: Subject<'_>) -> ClientError {
        ClientError::new(ErrorKind::Protocol, format!("the broker's response says nothing about {subject}"))
    }

    pub fn of_code(code: ErrorCode, message: Option<&str>, subject: Subject<'_>) -> ClientError {
        let kind = kind_of(code);
        let message = message.map(without_full_stop).filter(|text| !text.is_empty());
        let fact = match (kind, message) {
            (ErrorKind::NotFound, _) => format!("{subject} does not exist ({code})"),
            (ErrorKind::Denied, _) => format!("you lack the right to do this with {subject} ({code})"),
            (_, Some(message)) => format!("{subject}: {message} ({code})"),
            (_, None) => format!("{subject}: {code}"),
        };
        // A partition's leader may hear of a new topic later than the client.
        let is_missing = kind == ErrorKind::NotFound && !matches!(subject, Subject::Partition(..));
        let doubtful = match (kind, subject) {
            (ErrorKind::NotFound | ErrorKind::Denied, Subject::Topic(name)) => Some((NameKind::Topic, name)),
            (ErrorKind::NotFound | ErrorKind::Denied, Subject::Group(name)) => Some((NameKind::Group, name)),
            _ => None,
        };
        let doubt = doubtful.map(|(kind, name)| Box::new(Doubt { kind, name: name.to_owned(), fact_end: fact.len() }));
        let is_retriable = code.is_retriable() && !is_missing;
        let error = ClientError { kind, code: Some(code), is_retriable, text: fact, doubt };
        match advice(code, subject) {
            Some(advice) => error.with_advice(advice),
            None => error,
        }
    }

    /// Appends what the user can do.
    pub fn with_advice(mut self, advice: &str) -> ClientError {
        self.text = format!("{}; {advice}", self.text);
        self
    }

    /// If the error is about a name that may be misspelt, asks `known` for the right ones, and suggests the nearest.
    /// A second call changes nothing.
    pub(crate) fn with_suggestion(mut self, known: impl FnOnce(NameKind) -> Vec<String>) -> ClientError {
        let Some(doubt) = self.doubt.take() else { return self };
        if let Some(meant) = nearest_name(&doubt.name, known(doubt.kind).iter().map(String::as_str)) {
            let (fact, advice) = self.text.split_at(doubt.fact_end);
            self.text = format!("{fact}; did you mean {meant}? If not, {}", advice.trim_start_matches("; "));
        }
        self
    }

    /// Decides whether `Cluster::retry` tries again after this error.
    pub fn retriable(mut self, is_retriable: bool) -> ClientError {
        self.is_retriable = is_retriable;
        self
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Kafka's error code, if a broker has sent one.
    pub fn code(&self) -> Option<ErrorCode> {
        self.code
    }

    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }

    /// Whether the cluster may have carried out the request in spite of the error.
    pub fn is_outcome_unknown(&self) -> bool {
        self.kind == ErrorKind::NoResponse
            || matches!(self.code, Some(ErrorCode::RequestTimedOut | ErrorCode::NetworkException))
    }
}

impl From<FileError> for ClientError {
    fn from(error: FileError) -> ClientError {
        ClientError::usage(error.to_string())
    }
}

fn kind_of(code: ErrorCode) -> ErrorKind {
    use ErrorCode as Code;
    match code {
        Code::TopicAuthorizationFailed
        | Code::GroupAuthorizationFailed
        | Code::ClusterAuthorizationFailed
        | Code::TransactionalIdAuthorizationFailed => ErrorKind::Denied,
        Code::UnknownTopicOrPartition
        | Code::UnknownTopicId
        | Code::GroupIdNotFound
        | Code::TransactionalIdNotFound
        | Code::ResourceNotFound => ErrorKind::NotFound,
        Code::UnsupportedVersion | Code::SecurityDisabled => ErrorKind::Unsupported,
        _ => ErrorKind::Refused,
    }
}

fn advice(code: ErrorCode, subject: Subject<'_>) -> Option<&'static str> {
    use ErrorCode as Code;
    Some(match (kind_of(code), subject) {
        (ErrorKind::Denied, _) => "log in as another user, or ask an administrator to run `pollux acl create`",
        (ErrorKind::NotFound, Subject::Topic(_)) => "see `pollux topic list`, or create it with `pollux topic create`",
        (ErrorKind::NotFound, Subject::Partition(..)) => "`pollux topic describe` shows the partitions",
        (ErrorKind::NotFound, Subject::Group(_)) => "`pollux group list` shows the groups",
        (ErrorKind::NotFound, Subject::User(_)) => "`pollux user list` shows the users",
        _ => match code {
            Code::InvalidTopicException => "a name has 1 to 249 ASCII letters, digits, dots, underscores and hyphens",
            Code::InvalidReplicationFactor => "each replica needs a broker of its own: see `pollux cluster nodes`",
            Code::OffsetOutOfRange => "`pollux topic describe` shows the offsets that exist",
            Code::MessageTooLarge => "raise the topic's max.message.bytes with `pollux topic alter`",
            Code::NonEmptyGroup | Code::GroupSubscribedToTopic => "stop the group's consumers first",
            Code::TopicDeletionDisabled => "set delete.topic.enable=true on the nodes",
            Code::SecurityDisabled => "ACLs need the authorizer, and without it everybody may do everything",
            Code::ThrottlingQuotaExceeded => "a quota limits your changes, so try again later",
            Code::UnknownServerError => "look at the broker's log",
            _ if code.is_retriable() => "check the cluster with `pollux cluster health`",
            _ => return None,
        },
    })
}

/// Two dots are an open range.
fn without_full_stop(text: &str) -> &str {
    text.strip_suffix('.').filter(|rest| !rest.ends_with('.')).unwrap_or(text)
}

/// The error code of an offset is about its topic or about its group.
pub fn check_in_group(code: i16, message: Option<&str>, group: &str, topic: &str) -> Result<()> {
    let subject = match ErrorCode::from_code(code) {
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition) => Subject::Topic(topic),
        _ => Subject::Group(group),
    };
    check(code, message, subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_loses_only_its_full_stop() {
        let shown = |text| ClientError::of_code(ErrorCode::PolicyViolation, Some(text), Subject::Cluster).to_string();
        assert!(shown("No.").contains("No (") && shown("a=2..").contains("a=2.. ("));
    }
}
