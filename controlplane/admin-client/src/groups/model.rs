//! One description for groups of all kinds.

use base::{SortedMap, SortedSet};
use client::{ClientError, ClientResult as Result, ErrorKind, Subject};
use serde::Serialize;
use std::fmt;

/// The partitions of each topic, or the tasks of each subtopology.
pub type PartitionsByName = SortedMap<String, SortedSet<i32>>;

/// The protocol between a group's members and its coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum GroupKind {
    // Also the workers of Kafka Connect, and a group that only stores offsets.
    #[default]
    Classic,
    Consumer,
    Streams,
    Share,
    /// A kind of a later Kafka.
    #[value(skip)]
    Unknown,
}

#[derive(Clone, Debug, Serialize)]
pub struct GroupSummary {
    pub name: String,
    pub kind: GroupKind,
    /// For example `consumer` or `connect`. A group that only stores offsets has none.
    pub protocol_type: Option<String>,
    /// Brokers before Kafka 2.6 do not list it.
    pub state: Option<String>,
    /// As in `Group`. `add_lags` fills it.
    pub lag: Option<i64>,
    /// The topics in which the group has offsets. `add_lags` fills them, unless it cannot read the offsets.
    pub topics: Option<SortedSet<String>>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Group {
    pub name: String,
    pub kind: GroupKind,
    pub protocol_type: Option<String>,
    pub state: String,
    pub assignor: Option<String>,
    /// Classic groups do not tell theirs.
    pub epoch: Option<i32>,
    /// The sum over all partitions with an offset. None if there is no such partition, or the lag of one is unknown.
    pub lag: Option<i64>,
    /// Sorted by id.
    pub members: Vec<Member>,
    /// The partitions that have an offset or a member, sorted.
    pub offsets: Vec<GroupOffset>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Member {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Empty if the members are no consumers, as in Kafka Connect.
    pub assignment: PartitionsByName,
    /// Only in a streams group.
    pub tasks: Option<Tasks>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Tasks {
    pub active: PartitionsByName,
    pub standby: PartitionsByName,
    pub warmup: PartitionsByName,
}

/// How far a group has come in one partition.
#[derive(Clone, Debug, Serialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub offset: Option<i64>,
    /// The high watermark. None while the partition has no leader.
    pub end_offset: Option<i64>,
    /// For a share group, it leaves out the records after `offset` that are done.
    pub lag: Option<i64>,
    /// The ids of the members that read the partition. A share group may have several.
    pub members: Vec<String>,
}

impl Group {
    pub fn ensure_inactive(&self) -> Result<()> {
        if self.members.is_empty() { Ok(()) } else { Err(active_group(&self.name)) }
    }

    /// The partitions of a topic whose offsets can be deleted. Fails if there are none, or if they are in use.
    pub fn deletable_partitions(&self, topic: &str) -> Result<Vec<i32>> {
        let offsets: Vec<&GroupOffset> = self.offsets.iter().filter(|it| it.topic == topic).collect();
        if offsets.is_empty() {
            let text = format!("{} has no offsets in {}", Subject::Group(&self.name), Subject::Topic(topic));
            return Err(ClientError::new(ErrorKind::NotFound, text).with_advice("see `pollux group describe`"));
        }
        if self.kind == GroupKind::Share || offsets.iter().any(|it| !it.members.is_empty()) {
            self.ensure_inactive()?;
        }
        Ok(offsets.iter().map(|it| it.partition).collect())
    }
}

pub(super) fn active_group(name: &str) -> ClientError {
    ClientError::new(ErrorKind::Refused, format!("{} has members", Subject::Group(name)))
        .with_advice("stop its consumers first. One that was killed stays a member until its session timeout ends")
}

impl fmt::Display for GroupKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

/// Kafka sends an empty string for a missing one.
pub(super) fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
