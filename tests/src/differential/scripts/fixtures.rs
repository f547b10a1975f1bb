//! Names, topics and records for the scripts.

use crate::Result;
use crate::differential::script::Script;
use crate::transactional::{LONGEST_TIMEOUT_MS, RawProducer};
use base::{Uuid, WallMillis};
use batch::BatchBuilder;
use bytes::Bytes;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};

pub const PATIENCE: Duration = Duration::from_secs(30);
/// The timestamp of the first record in each batch.
pub const TIME: i64 = 1_700_000_000_000;
pub const NOWHERE: &str = "missing-topic";
/// An internal topic.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// An id that no topic has.
pub const NO_SUCH_ID: Uuid = Uuid(0x1234_5678_9ABC_4DEF_8123_4567_89AB_CDEF);

pub fn text(text: &str) -> KafkaString {
    KafkaString::from(text)
}

/// Creates a topic and waits until it can be used. Returns its id.
pub fn topic(s: &mut Script<'_>, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Uuid> {
    crate::topics::create(s.raw, name, partitions, configs)
}

/// Makes a batch with these values. Each record is 1 ms newer than the one before.
pub fn records(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (index, value) in values.iter().enumerate() {
        builder.append(WallMillis(TIME + index as i64), Some(b"key"), Some(value.as_bytes()), &[]);
    }
    builder.build().into()
}

pub fn produce_to(name: &str, id: Uuid, partitions: Vec<(i32, Option<Bytes>)>) -> ProduceRequest {
    let partition_data = partitions
        .into_iter()
        .map(|(index, records)| PartitionProduceData { index, records, ..Default::default() })
        .collect();
    let data = TopicProduceData { name: text(name), topic_id: id, partition_data, ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![data], ..Default::default() }
}

/// Creates a topic with one partition and appends one batch for each value.
pub fn filled(s: &mut Script<'_>, name: &str, values: &[&str]) -> Result<Uuid> {
    let id = topic(s, name, 1, &[])?;
    for value in values {
        let answer = s.prepare(13, produce_to(name, id, vec![(0, Some(records(&[value])))]))?;
        if answer["answer"]["Responses"][0]["PartitionResponses"][0]["ErrorCode"] != 0 {
            return Err(format!("a record was not taken: {answer}").into());
        }
    }
    Ok(id)
}

/// A new transactional producer. It has epoch 1, so that there is an older epoch.
pub(super) fn producer(s: &mut Script<'_>, plain: &str) -> Result<RawProducer> {
    let name = s.name(plain);
    RawProducer::start(s.raw, &name, LONGEST_TIMEOUT_MS)?;
    RawProducer::start(s.raw, &name, LONGEST_TIMEOUT_MS)
}

/// Producers that differ from this one in one value, each with a label.
pub(super) fn impostors(producer: &RawProducer) -> [(&'static str, RawProducer); 7] {
    let (name, id, epoch) = (producer.name(), producer.id(), producer.epoch());
    [
        ("older epoch", producer.with_epoch(epoch - 1)),
        ("later epoch", producer.with_epoch(epoch + 1)),
        ("negative epoch", producer.with_epoch(-1)),
        ("another producer id", RawProducer::claiming(name, id + (1 << 40), epoch)),
        ("negative producer id", RawProducer::claiming(name, -1, epoch)),
        ("unknown transactional id", RawProducer::claiming(&format!("{name}-unknown"), id, epoch)),
        ("empty transactional id", RawProducer::claiming("", id, epoch)),
    ]
}
