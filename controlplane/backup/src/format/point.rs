//! A point: all that a restore needs besides the packs, and all that the next run needs to go on.

use super::envelope::{Magic, seal, unseal};
use super::finding::Findings;
use super::keys::{PackName, RunId, point_key};
use super::log::{Aborted, Commit, CommitKey, GroupOffset, Log, Settled};
use super::marks::Marks;
use crate::error::{BackupError, Result};
use batch::{Codec, Compression, inflate};
use client::{Acl, EntityQuota};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAGIC: &Magic = b"POLLUXPT";
/// The most JSON in a point. A partition takes about 400 bytes.
const JSON_BYTES_MAX: usize = 2 << 30;

pub(crate) type SettingValues = BTreeMap<String, String>;
/// By topic and partition.
pub(crate) type GroupOffsets = BTreeMap<String, BTreeMap<i32, GroupOffset>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Point {
    pub number: u64,
    pub run: RunId,
    pub cluster_id: String,
    /// The newest restore point up to this one. If that is another, this one only saves the progress of a long run.
    pub whole: Option<u64>,
    /// The time of `whole`. It has all that was acknowledged and committed before then.
    pub time_ms: i64,
    /// The bytes that were copied since the restore point before.
    pub new_bytes: u64,
    pub findings: Findings,
    pub topics: BTreeMap<String, Topic>,
    /// The topics that were deleted or replaced, while a kept restore point has them. The latest is the last.
    pub former_topics: Vec<FormerTopic>,
    pub groups: Groups,
    pub share_groups: BTreeMap<String, GroupOffsets>,
    pub administration: Administration,
    pub series: BTreeMap<String, Series>,
    pub next_copy: u64,
    /// `None` if the offsets of the groups were not read from that topic.
    pub offsets_topic: Option<OffsetsTopic>,
    pub settled: Settled,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub id: String,
    pub replication_factor: i16,
    /// Those that were set for the topic.
    pub settings: SettingValues,
    /// The cluster's defaults for the other settings that decide which records stay.
    pub inherited: SettingValues,
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Partition {
    /// The number that its chunks have. A partition that is copied again from its start gets a new one.
    pub copy: u64,
    pub series: String,
    pub start: i64,
    pub log: Log,
    pub marks: Marks,
    /// When this copy began, until it has reached the end of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began_ms: Option<i64>,
    /// Its bytes when this copy first reached the end of the log.
    pub first_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aborted: Vec<Aborted>,
    /// Until a new copy has learnt the start of its log: the first offset that no earlier copy has.
    #[serde(skip)]
    pub due_from: Option<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FormerTopic {
    pub name: String,
    pub id: String,
    /// The last restore point that has it.
    pub point: u64,
    pub time_ms: i64,
}

/// The offsets of classic, consumer and streams groups, by group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Groups(pub BTreeMap<String, GroupOffsets>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OffsetsTopic {
    pub id: String,
    /// The run that has begun to read it from its start, until that is done.
    pub first_reader: Option<RunId>,
    pub logs: Vec<Log>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Administration {
    /// The defaults of all brokers that were set while the cluster ran.
    pub cluster_settings: SettingValues,
    /// By node id.
    pub node_settings: BTreeMap<String, SettingValues>,
    pub group_settings: BTreeMap<String, SettingValues>,
    pub subscriptions: BTreeMap<String, SettingValues>,
    pub acls: Vec<Acl>,
    /// A point without this field shows an authorizer only by its ACLs.
    #[serde(default)]
    pub has_authorizer: bool,
    pub quotas: Vec<EntityQuota>,
}

/// The packs of the partitions whose records live about equally long. They are numbered from 0.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Series {
    pub next_pack: u64,
    /// Each run has written the packs from its number on. Ascending.
    pub runs: Vec<(u64, RunId)>,
    /// Their offsets are the numbers of the packs.
    pub marks: Marks,
}

impl Point {
    pub fn is_whole(&self) -> bool {
        self.whole == Some(self.number)
    }

    pub fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("all keys of a point are texts or numbers");
        let mut compressed = Vec::new();
        Compression::from(Codec::Zstd).compress(&json, &mut compressed);
        seal(MAGIC, &point_key(self.number), &compressed)
    }

    pub fn decode(number: u64, bytes: &[u8]) -> Result<Point> {
        let key = point_key(number);
        let json = inflate(Codec::Zstd, unseal(MAGIC, &key, bytes)?, JSON_BYTES_MAX);
        let json = json.map_err(|error| BackupError::damaged(&key, error))?;
        let point: Point = serde_json::from_slice(&json).map_err(|error| BackupError::damaged(&key, error))?;
        let has_offsets = |partition: &Partition| (0..=partition.log.end).contains(&partition.start);
        if point.number != number || point.whole > Some(number) || !point.partitions().all(has_offsets) {
            return Err(BackupError::damaged(&key, "its content contradicts itself"));
        }
        Ok(point)
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.values().flat_map(|topic| &topic.partitions)
    }

    /// The first pack of each series that this point or a later one can need.
    pub fn first_packs(&self) -> BTreeMap<String, u64> {
        let mut firsts: BTreeMap<_, _> = self.series.iter().map(|(name, it)| (name.clone(), it.next_pack)).collect();
        for partition in self.partitions() {
            if let Some((first, own)) = firsts.get_mut(&partition.series).zip(partition.marks.first_pack()) {
                *first = own.min(*first);
            }
        }
        firsts
    }

    pub fn pack_key(&self, series: &str, number: u64) -> Option<String> {
        Some(PackName { series, number, run: self.series.get(series)?.run_of(number)? }.key())
    }
}

impl Series {
    pub fn run_of(&self, pack: u64) -> Option<RunId> {
        let index = self.runs.partition_point(|(first, _)| *first <= pack).checked_sub(1)?;
        (pack < self.next_pack).then_some(self.runs[index].1)
    }

    /// Takes the next number for a pack of this run.
    pub fn add_pack(&mut self, run: RunId, bytes: u64) -> u64 {
        let number = self.next_pack;
        if self.runs.last().is_none_or(|(_, last)| *last != run) {
            self.runs.push((number, run));
        }
        self.marks.add(number as i64, number, bytes);
        self.next_pack += 1;
        number
    }

    /// Forgets the packs before this one.
    pub fn trim(&mut self, first: u64) {
        self.runs.drain(..self.runs.partition_point(|(number, _)| *number <= first).saturating_sub(1));
        if first < self.next_pack { self.marks.trim(first as i64) } else { self.marks.clear() }
    }
}

impl Topic {
    /// The topic's own value, or else the cluster's.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).or_else(|| self.inherited.get(name)).map(String::as_str)
    }

    pub fn is_compacted(&self) -> bool {
        self.setting("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(Partition::bytes).sum()
    }
}

impl Partition {
    /// It may count some records before the start.
    pub fn bytes(&self) -> u64 {
        self.marks.bytes_from(self.start)
    }

    /// `None` if this copy has not begun.
    pub fn copied_to(&self) -> Option<i64> {
        (self.first_bytes.is_some() || self.log.end > self.start).then_some(self.log.end)
    }

    /// Lets go of the records before `start`, which may lie beyond the end.
    pub fn trim(&mut self, start: i64) {
        if start > self.log.end {
            self.log = Log::at(start);
        }
        self.start = self.start.max(start);
        if self.start < self.log.end {
            self.marks.trim(self.start)
        } else {
            self.marks.clear()
        }
        self.aborted.retain(|Aborted(_, _, marker)| *marker >= start);
    }
}

impl Groups {
    pub fn commit(&mut self, Commit { key, value }: Commit) {
        let partitions = self.0.entry(key.group).or_default().entry(key.topic).or_default();
        if partitions.get(&key.partition).is_none_or(|stored| stored.record <= value.record) {
            partitions.insert(key.partition, value);
        }
    }

    pub fn remove(&mut self, key: &CommitKey) {
        let Some(topics) = self.0.get_mut(&key.group) else { return };
        let Some(partitions) = topics.get_mut(&key.topic) else { return };
        partitions.remove(&key.partition);
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
        if topics.is_empty() {
            self.0.remove(&key.group);
        }
    }
}
