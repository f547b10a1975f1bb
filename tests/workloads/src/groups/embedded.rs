//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup.

use super::terms::{Holdings, Role, by_topic, holdings_of};
use super::topics::topic_named;
use crate::{Checked, Violation};
use bytes::{BufMut, Bytes, BytesMut};
use wire::messages::ConsumerProtocolAssignment;
use wire::messages::consumer_protocol_assignment::TopicPartition;
use wire::{Decoder, Message};

const VERSION: i16 = 3;

pub fn write(message: &impl Message) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    message.encode(&mut bytes, VERSION).expect("the version has all fields");
    bytes.freeze()
}

pub fn read<M: Message>(bytes: &[u8]) -> Checked<M> {
    let mut decoder = Decoder::new(bytes);
    let message = decoder.i16().and_then(|version| M::decode(&mut decoder, version));
    message.map_err(|error| Violation(format!("a {} cannot be decoded: {error}", M::NAME)))
}

pub fn write_assignment(holdings: &Holdings) -> Bytes {
    let topics = by_topic(holdings, Role::Active);
    let topics = topics.map(|(topic, partitions)| TopicPartition { topic: topic.into(), partitions });
    write(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None })
}

/// A member without an assignment has no bytes.
pub fn read_assignment(bytes: &[u8]) -> Checked<Holdings> {
    let mut holdings = Holdings::new();
    if !bytes.is_empty() {
        for one in read::<ConsumerProtocolAssignment>(bytes)?.assigned_partitions {
            holdings.extend(holdings_of(topic_named(&one.topic)?, &one.partitions, Role::Active));
        }
    }
    Ok(holdings)
}
