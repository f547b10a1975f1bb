//! The broker that leads a partition, for the components that produce or consume in this node's own name.

use crate::network::sockets::PeerAddress;
use base::{LeaderEpoch, NodeId, PartitionId, PartitionIndex};
use image::{MetadataImage, TopicImage};
use wire::{ErrorCode, KafkaString};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionLeader {
    pub topic: KafkaString,
    pub partition: PartitionId,
    pub node: NodeId,
    pub epoch: LeaderEpoch,
}

/// One of Kafka's errors, with a text for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CodedError {
    pub code: ErrorCode,
    pub message: String,
}

impl PartitionLeader {
    pub fn of(topic: &TopicImage, index: PartitionIndex) -> Option<PartitionLeader> {
        let registration = topic.partition(index)?;
        Some(PartitionLeader {
            topic: topic.name.clone(),
            partition: PartitionId { topic: topic.id, index },
            node: registration.leader?,
            epoch: registration.leader_epoch,
        })
    }

    /// A fenced broker leads nothing, so nobody waits for its response.
    pub fn is_fenced(&self, image: &MetadataImage) -> bool {
        image.cluster.broker(self.node).is_none_or(|broker| broker.fenced)
    }

    pub fn address(&self, listener: &str, image: &MetadataImage) -> Result<PeerAddress, CodedError> {
        let broker = image.cluster.broker(self.node).filter(|broker| !broker.fenced);
        broker.and_then(|broker| PeerAddress::of_broker(broker, listener)).ok_or_else(|| {
            let message = format!("broker {} is fenced, or lacks the listener {listener}", self.node);
            CodedError { code: ErrorCode::BrokerNotAvailable, message }
        })
    }
}

impl CodedError {
    pub fn new(code: ErrorCode, message: &str) -> CodedError {
        CodedError { code, message: message.to_owned() }
    }

    /// The error in a response. An unknown code becomes UNKNOWN_SERVER_ERROR.
    pub fn received(code: i16, message: Option<&str>) -> CodedError {
        let message = message.map_or_else(|| ErrorCode::name_of(code).to_string(), str::to_owned);
        CodedError { code: ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError), message }
    }
}
