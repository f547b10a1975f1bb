//! The errors of heartbeats. Applications log the messages, so they are Kafka's.

use crate::group::operation::join_error;
use crate::group::state::waiting::{AdmittedRequest, ReplyInput};
use crate::response::Reply;
use wire::messages::{ConsumerGroupHeartbeatResponse, ShareGroupHeartbeatResponse, StreamsGroupHeartbeatResponse};
use wire::{ErrorCode, KafkaString};

/// A message quotes names from the request. It is cut here, so that it fits into a string of the protocol.
const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// The entries of all lists in one heartbeat: topics, partitions, tasks and so on. They are counted before they are
/// sorted or copied.
const ENTRIES_MAX: usize = 250_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub error: ErrorCode,
    pub message: Option<KafkaString>,
}

impl Refusal {
    pub fn new(error: ErrorCode, text: impl AsRef<str>) -> Refusal {
        Refusal { error, message: Some(message(text.as_ref())) }
    }

    pub fn invalid(text: impl AsRef<str>) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, text)
    }

    pub fn to_consumer(&self) -> ConsumerGroupHeartbeatResponse {
        let error_message = self.message.clone();
        ConsumerGroupHeartbeatResponse { error_code: self.error.code(), error_message, ..Default::default() }
    }

    pub fn to_streams(&self) -> StreamsGroupHeartbeatResponse {
        let error_message = self.message.clone();
        StreamsGroupHeartbeatResponse { error_code: self.error.code(), error_message, ..Default::default() }
    }

    pub fn to_share(&self) -> ShareGroupHeartbeatResponse {
        let error_message = self.message.clone();
        ShareGroupHeartbeatResponse { error_code: self.error.code(), error_message, ..Default::default() }
    }

    pub fn reply_to(&self, request: &AdmittedRequest) -> Reply {
        match request.input {
            ReplyInput::Consumer(_) => Reply::whole(request.client, self.to_consumer()),
            ReplyInput::ClassicJoin(_) => Reply::whole(request.client, join_error("", self.error)),
            ReplyInput::Streams(_) => Reply::whole(request.client, self.to_streams()),
            ReplyInput::Share { .. } => Reply::whole(request.client, self.to_share()),
        }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Refusal {
        Refusal { error, message: None }
    }
}

pub(crate) fn message(text: &str) -> KafkaString {
    text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)].into()
}

/// Refuses the request as invalid unless the condition holds.
pub(crate) fn require(condition: bool, otherwise: &str) -> Result<(), Refusal> {
    if condition { Ok(()) } else { Err(Refusal::invalid(otherwise)) }
}

/// Each field comes with its name. A field may be null, but not blank in the sense of Java's `String.trim`.
pub(crate) fn require_text(fields: &[(&str, Option<&KafkaString>)]) -> Result<(), Refusal> {
    let blank = fields.iter().find(|(_, text)| text.is_some_and(|text| text.bytes().all(|byte| byte <= b' ')));
    blank.map_or(Ok(()), |(name, _)| Err(Refusal::invalid(format!("{name} can't be empty."))))
}

pub(crate) fn check_entries(count: usize) -> Result<(), Refusal> {
    if count <= ENTRIES_MAX {
        return Ok(());
    }
    let text = format!(
        "The lists of the heartbeat have {count} entries, and the limit is {ENTRIES_MAX}. Use more members or more groups."
    );
    Err(Refusal::invalid(text))
}
