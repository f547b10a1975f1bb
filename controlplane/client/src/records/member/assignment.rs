//! What the members of a classic group tell each other, and how their leader shares out the partitions.

use crate::cluster::metadata::TopicPartition;
use crate::error::{ClientError, ErrorKind, Result};
use base::{SortedMap, SortedSet};
use bytes::{BufMut, Bytes, BytesMut};
use wire::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use wire::{Decoder, KafkaString, Message};

const RANGE: &str = "range";
/// The consumers of Java and of librdkafka offer the first by default.
pub(super) const ASSIGNORS: [&str; 2] = [RANGE, "roundrobin"];
/// Later versions only append fields, which these assignors do not use.
const VERSION: i16 = 0;

pub(super) type Topics = SortedSet<String>;
pub(super) type PartitionCounts = SortedMap<String, usize>;

pub(super) fn encode_subscription(topics: &Topics) -> Result<Bytes> {
    let topics = topics.iter().map(|topic| topic.as_str().into()).collect();
    encode(&ConsumerProtocolSubscription { topics, ..Default::default() })
}

pub(super) fn decode_subscription(bytes: &[u8]) -> Result<Topics> {
    Ok(decode::<ConsumerProtocolSubscription>(bytes)?.topics.iter().map(KafkaString::to_string).collect())
}

pub(super) fn encode_assignment(partitions: &[TopicPartition]) -> Result<Bytes> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|run| AssignedTopic {
        topic: run[0].topic.as_str().into(),
        partitions: run.iter().map(|it| it.partition).collect(),
    });
    encode(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None })
}

pub(super) fn decode_assignment(bytes: &[u8]) -> Result<Vec<TopicPartition>> {
    let mut partitions = SortedSet::new();
    for topic in decode::<ConsumerProtocolAssignment>(bytes)?.assigned_partitions {
        partitions.extend(topic.partitions.iter().map(|index| TopicPartition::new(&topic.topic, *index)));
    }
    Ok(Vec::from_iter(partitions))
}

fn encode(message: &impl Message) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    message.encode(&mut bytes, VERSION).map_err(|error| ClientError::usage(error.to_string()))?;
    Ok(bytes.freeze())
}

/// A member that its leader has left out gets no bytes at all.
fn decode<M: Message>(bytes: &[u8]) -> Result<M> {
    let Some(after_version) = bytes.get(size_of::<i16>()..) else { return Ok(M::default()) };
    M::decode(&mut Decoder::new(after_version), VERSION).map_err(|error| {
        let text = format!("another member has sent an invalid {}: {error}; choose another group", M::NAME);
        ClientError::new(ErrorKind::Protocol, text)
    })
}

/// Returns the sorted partitions of each member, in the order of `members`.
pub(super) fn assign(assignor: &str, members: &[Topics], counts: &PartitionCounts) -> Vec<Vec<TopicPartition>> {
    let mut assigned = vec![Vec::new(); members.len()];
    let mut turns = (0..members.len()).cycle();
    for (topic, count) in counts {
        let subscribes = |member: &usize| members[*member].contains(topic);
        let subscribers: Vec<usize> = (0..members.len()).filter(subscribes).collect();
        let owners: Vec<usize> = if assignor == RANGE || subscribers.is_empty() {
            let share = |place| count / subscribers.len() + usize::from(place < count % subscribers.len());
            subscribers.iter().enumerate().flat_map(|(place, member)| vec![*member; share(place)]).collect()
        } else {
            turns.by_ref().filter(subscribes).take(*count).collect()
        };
        for (owner, partition) in owners.into_iter().zip(0..) {
            assigned[owner].push(TopicPartition::new(topic, partition));
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_goes_to_one_subscriber_of_its_topic() {
        let members = ["a b", "a", "a b missing"].map(|topics| topics.split(' ').map(str::to_owned).collect());
        let counts = [("a", 4), ("b", 3), ("unwanted", 1)].map(|(topic, count)| (topic.to_owned(), count)).into();
        let text = |share: &Vec<TopicPartition>| {
            let received = decode_assignment(&encode_assignment(share).expect("short names")).expect("an assignment");
            received.iter().map(|it| format!("{}{}", it.topic, it.partition)).collect::<String>()
        };
        let shares = |assignor| assign(assignor, &members, &counts).iter().map(text).collect::<Vec<_>>();
        assert_eq!(shares("range"), ["a0a1b0b1", "a2", "a3b2"]);
        assert_eq!(shares("roundrobin"), ["a0a3b1", "a1", "a2b0b2"]);
    }
}
