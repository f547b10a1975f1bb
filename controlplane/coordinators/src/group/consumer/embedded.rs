//! The subscriptions and assignments that classic consumers embed as bytes in JoinGroup and SyncGroup.

use crate::group::state::member::Protocol;
use crate::group::state::modern::{by_topic, partitions_of, sorted_set};
use crate::messages::TopicLookup;
use base::PartitionId;
use bytes::{BufMut, Bytes, BytesMut};
use wire::messages::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use wire::messages::consumer_protocol_assignment::TopicPartition;
use wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::{Decoder, KafkaString, Message};

/// Later versions begin with the fields of this one.
const VERSION_MAX: i16 = 3;

/// The result has its own copies of all strings.
pub(super) fn decode<M: Message>(bytes: &[u8]) -> Option<M> {
    let mut decoder = Decoder::new(bytes);
    let version = decoder.i16().ok()?;
    M::decode(&mut decoder, version.min(VERSION_MAX)).ok()
}

/// The partitions that a cooperative consumer keeps during a rebalance.
pub(super) fn owned_partitions(
    topics: &dyn TopicLookup,
    subscription: &ConsumerProtocolSubscription,
) -> Vec<PartitionId> {
    with_ids(topics, subscription.owned_partitions.iter().map(|owned| (&owned.topic, &owned.partitions)))
}

pub(super) fn assigned_partitions(
    topics: &dyn TopicLookup,
    assignment: &ConsumerProtocolAssignment,
) -> Vec<PartitionId> {
    with_ids(topics, assignment.assigned_partitions.iter().map(|assigned| (&assigned.topic, &assigned.partitions)))
}

fn with_ids<'a>(
    topics: &dyn TopicLookup,
    named: impl Iterator<Item = (&'a KafkaString, &'a Vec<i32>)>,
) -> Vec<PartitionId> {
    sorted_set(named.filter_map(|(name, indexes)| Some(partitions_of(topics.id(name)?.0, indexes))).flatten())
}

/// Encodes sorted partitions in the version that the member's subscription has.
pub(super) fn encode_assignment<'a>(
    topics: &dyn TopicLookup,
    member: &ClassicMemberMetadata,
    partitions: impl Iterator<Item = &'a PartitionId>,
) -> Bytes {
    let version = member.supported_protocols.first().and_then(|protocol| Decoder::new(&protocol.metadata).i16().ok());
    let version = version.unwrap_or(0).clamp(0, VERSION_MAX);
    let named = by_topic(partitions)
        .filter_map(|(id, partitions)| Some(TopicPartition { topic: topics.name(id)?, partitions }));
    let assignment = ConsumerProtocolAssignment { assigned_partitions: named.collect(), user_data: None };
    let mut bytes = BytesMut::new();
    bytes.put_i16(version);
    assignment.encode(&mut bytes, version).expect("the names of topics are short");
    bytes.freeze()
}

pub(super) fn classic_metadata(session_timeout_ms: i32, protocols: Vec<Protocol>) -> ClassicMemberMetadata {
    let stored = |Protocol { name, metadata }| ClassicProtocol { name, metadata, ..Default::default() };
    let supported_protocols = protocols.into_iter().map(stored).collect();
    ClassicMemberMetadata { session_timeout_ms, supported_protocols, ..Default::default() }
}

pub(super) fn rack_of(subscription: &ConsumerProtocolSubscription) -> Option<KafkaString> {
    subscription.rack_id.clone().filter(|rack| !rack.is_empty())
}
