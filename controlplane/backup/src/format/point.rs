//! A point: all that a restore needs besides the packs, and all that the next run needs to go on.

use super::finding::Findings;
use super::keys::RunId;
use super::log::{Aborted, Commit, CommitKey, GroupOffset, Log, Settled};
use super::marks::Marks;
use super::series::Series;
use admin_client::{Acl, EntityQuota};
use base::SortedMap;
use serde::{Deserialize, Serialize};

pub(crate) type SettingValues = SortedMap<String, String>;
/// By topic and partition.
pub(crate) type GroupOffsets = SortedMap<String, SortedMap<i32, GroupOffset>>;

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
    pub topics: SortedMap<String, Topic>,
    /// The topics that were deleted or replaced, while a kept restore point has them. The latest is the last.
    pub former_topics: Vec<FormerTopic>,
    pub groups: Groups,
    pub share_groups: SortedMap<String, GroupOffsets>,
    pub administration: Administration,
    pub series: SortedMap<String, Series>,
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
    /// While the partition cannot be read: the time of the last restore point for which it could.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_ms: Option<i64>,
    /// A pack that this copy needs is lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// Until this copy is complete: the one that it replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Box<Partition>>,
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
pub(crate) struct Groups(pub SortedMap<String, GroupOffsets>);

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
    pub node_settings: SortedMap<String, SettingValues>,
    pub group_settings: SortedMap<String, SettingValues>,
    pub subscriptions: SortedMap<String, SettingValues>,
    pub acls: Vec<Acl>,
    /// A point without this field shows an authorizer only by its ACLs.
    #[serde(default)]
    pub has_authorizer: bool,
    pub quotas: Vec<EntityQuota>,
}

impl Point {
    pub fn is_whole(&self) -> bool {
        self.whole == Some(self.number)
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.values().flat_map(|topic| &topic.partitions)
    }

    /// The partitions, and the copies that they are replacing.
    pub fn copies(&self) -> impl Iterator<Item = &Partition> {
        self.partitions().flat_map(|partition| std::iter::once(partition).chain(partition.former.as_deref()))
    }

    /// Visits those of `copies` whose packs are in this series.
    pub fn for_each_copy(&mut self, series: &str, mut visit: impl FnMut(&mut Partition)) {
        for partition in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
            if let Some(former) = partition.former.as_deref_mut().filter(|former| former.series == series) {
                visit(former);
            }
            if partition.series == series {
                visit(partition);
            }
        }
    }

    /// For each series, the first position that this point or a later one can need.
    pub fn first_packs(&self) -> SortedMap<String, u64> {
        let mut firsts: SortedMap<_, _> =
            self.series.iter().map(|(name, it)| (name.clone(), it.next_position())).collect();
        for partition in self.copies() {
            if let Some((first, own)) = firsts.get_mut(&partition.series).zip(partition.marks.first_pack()) {
                *first = own.min(*first);
            }
        }
        firsts
    }

    pub fn pack_key(&self, series: &str, position: u64) -> Option<String> {
        self.series.get(series)?.key(series, position)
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
        self.log.trim(start);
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
