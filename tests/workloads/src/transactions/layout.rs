//! The topics, groups and transactional ids of a workload.

use std::ops::Range;
use std::time::Duration;
use wire::KafkaString;

pub const PLAIN_TOPIC: &str = "plain";
/// All its keys differ, so the cleaner may remove only aborted records.
pub const COMPACTED_TOPIC: &str = "compacted";
/// The topic for which offsets are committed. It has no records.
pub(crate) const INPUT_TOPIC: &str = "input";

/// The partitions that transactions write to. The other modules name them by their index in this list.
pub(crate) const OUTPUTS: [(&str, i32); 5] =
    [(PLAIN_TOPIC, 0), (PLAIN_TOPIC, 1), (PLAIN_TOPIC, 2), (COMPACTED_TOPIC, 0), (COMPACTED_TOPIC, 1)];
/// Partitions of `INPUT_TOPIC` for each transactional id. No other id commits offsets for them.
pub(crate) const INPUTS_PER_ID: usize = 2;
pub(crate) const GROUPS: [&str; 2] = ["even", "odd"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionProtocol {
    /// AddPartitionsToTxn, AddOffsetsToTxn and EndTxn up to version 4.
    Old,
    /// Produce from version 12 on, TxnOffsetCommit from version 5 on, and EndTxn version 5 (KIP-890).
    New,
}

#[derive(Clone, Copy, Debug)]
pub struct TransactionalIdOptions {
    pub protocol: TransactionProtocol,
    pub timeout: Duration,
    /// The producers let some transactions time out. So the timeout should be short.
    pub lets_time_out: bool,
}

#[derive(Clone, Debug)]
pub struct WorkloadOptions {
    pub ids: Vec<TransactionalIdOptions>,
    /// The level of `transaction.version`.
    pub level: i16,
    /// The longest pause between two transactions of a producer, and between two requests of the other clients.
    pub pause_max: Duration,
    /// After this time at most, a second producer takes a transactional id from the first.
    pub takeover_max: Duration,
    /// The broker's `transactional.id.expiration.ms`, if ids can expire during the run.
    pub id_expiration: Option<Duration>,
    /// After a restart, the coordinator recognises a repeated InitProducerId that names the last epoch. Apache Kafka
    /// does not store that epoch, and fences the producer. Pollux stores it from level 1 on.
    pub stores_last_epoch: bool,
    /// Settings for the topics of the coordinators.
    pub internal_topic_settings: Vec<(&'static str, String)>,
}

pub fn transactional_id(id: usize) -> KafkaString {
    format!("id-{id}").into()
}

pub(crate) fn group_of(id: usize) -> &'static str {
    GROUPS[id % GROUPS.len()]
}

pub(crate) fn inputs_of(id: usize) -> Range<usize> {
    id * INPUTS_PER_ID..(id + 1) * INPUTS_PER_ID
}

/// The outputs of each topic.
pub(crate) fn outputs_by_topic() -> [(&'static str, Vec<usize>); 2] {
    [PLAIN_TOPIC, COMPACTED_TOPIC]
        .map(|topic| (topic, (0..OUTPUTS.len()).filter(|output| OUTPUTS[*output].0 == topic).collect()))
}

pub(crate) fn output_name(output: usize) -> String {
    format!("{}-{}", OUTPUTS[output].0, OUTPUTS[output].1)
}
