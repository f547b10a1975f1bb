//! Why a topology cannot run. The codes and the texts are Kafka's.

use wire::messages::streams_group_heartbeat_response::Status;
use wire::{ErrorCode, KafkaString};

const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
/// The code of the status that names the topics which the broker has to create.
pub const MISSING_INTERNAL_TOPICS: i8 = 3;
/// A status names this many missing topics, and counts the others.
const NAMED_TOPICS_MAX: usize = 3;

/// The error of a heartbeat whose topology is refused.
#[derive(Clone, Debug, PartialEq)]
pub struct TopologyError {
    pub code: ErrorCode,
    pub message: Option<KafkaString>,
}

pub(super) enum Problem {
    /// The group waits until the topics fit.
    Topics(Status),
    Refused(TopologyError),
}

impl Problem {
    /// Kafka has no error of its own for this, and gives no message.
    pub fn malformed() -> Problem {
        let text = "The topology contradicts itself. Check it for a duplicate id or name, an index out of range, and a \
                    negative number.";
        Problem::Refused(TopologyError { code: ErrorCode::UnknownServerError, message: Some(text.into()) })
    }

    pub fn invalid(message: &str) -> Problem {
        Problem::Refused(TopologyError {
            code: ErrorCode::StreamsInvalidTopology,
            message: Some(KafkaString::truncated(message)),
        })
    }

    pub fn missing_sources(topics: &[&str]) -> Problem {
        Problem::Topics(status(MISSING_SOURCE_TOPICS, &format!("Source topics {} are missing.", summary(topics))))
    }

    pub fn wrong_partitions(detail: &str) -> Problem {
        Problem::Topics(status(INCORRECTLY_PARTITIONED_TOPICS, detail))
    }
}

pub(super) fn missing_internal_topics(topics: &[&str]) -> Status {
    status(MISSING_INTERNAL_TOPICS, &format!("Internal topics are missing: {}", summary(topics)))
}

fn status(status_code: i8, detail: &str) -> Status {
    Status { status_code, status_detail: KafkaString::truncated(detail), ..Default::default() }
}

fn summary(topics: &[&str]) -> String {
    match topics.split_at(topics.len().min(NAMED_TOPICS_MAX)) {
        (named, []) => named.join(", "),
        (named, others) => format!("{} and {} additional topics", named.join(", "), others.len()),
    }
}
