//! The names of topics, for the tools of a stopped node. A namespace knows a topic only by its id. The names come from the
//! metadata log in the data directory. Without that, they come from the namespace's saved view, which may lack the changes
//! of the last seconds before a crash.

use crate::directories::controlplane_path;
use crate::drives::for_tools::ToolDrive;
use crate::start_error::StartError;
use base::{DeviceName, PartitionId, PartitionIndex, SortedMap, TopicId};
use daemon::LoggedTopics;
use nvme_tools::{StoredTopics, ToolError};
use std::fmt;
use std::str::FromStr;
use view::View;

/// A partition as an operator names it: the name or the id of a topic, a hyphen, and a number.
#[derive(Clone, Debug)]
pub struct PartitionName {
    topic: String,
    index: PartitionIndex,
}

impl PartitionName {
    /// The partition that this means if the topic is given by its id.
    pub fn as_id(&self) -> Option<PartitionId> {
        Some(PartitionId { topic: TopicId(self.topic.parse().ok()?), index: self.index })
    }
}

impl FromStr for PartitionName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PartitionName, &'static str> {
        const EXPECTED: &str = "expected TOPIC-PARTITION: a topic's name or id, a hyphen and a partition number";
        let (topic, index) = text.rsplit_once('-').ok_or(EXPECTED)?;
        let name =
            PartitionName { topic: topic.to_owned(), index: PartitionIndex(index.parse().map_err(|_| EXPECTED)?) };
        let is_name = !topic.is_empty() && topic.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        if is_name || name.as_id().is_some() { Ok(name) } else { Err(EXPECTED) }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index.0)
    }
}

#[derive(Default)]
pub struct TopicNames {
    names: SortedMap<TopicId, String>,
    /// The devices that have each partition. During a move, these are two.
    stored: SortedMap<PartitionId, Vec<DeviceName>>,
    /// The drives that cannot be read, of a node that has several.
    unreadable: Vec<String>,
    source: NameSource,
}

#[derive(Default)]
enum NameSource {
    #[default]
    MetadataLog,
    SavedView,
    /// Says why no names are known.
    None(String),
}

impl TopicNames {
    /// `data` is a data directory, or a namespace itself. A namespace that cannot be recovered has no names. The tools still
    /// work on it with ids.
    pub fn read(data: &DeviceName, drives: &[ToolDrive]) -> Result<TopicNames, StartError> {
        let mut stored: SortedMap<PartitionId, Vec<DeviceName>> = SortedMap::new();
        let mut unreadable = Vec::new();
        let mut views = Vec::new();
        for drive in drives {
            match nvme_tools::stored_topics(&drive.device) {
                Ok(StoredTopics { partitions, view }) => {
                    partitions.into_iter().for_each(|id| stored.entry(id).or_default().push(drive.device.clone()));
                    views.extend(view);
                }
                Err(error) if drives.len() > 1 => {
                    tracing::warn!("the drive {} cannot be read, and may have newer records: {error}", drive.title());
                    unreadable.push(drive.title());
                }
                Err(error @ (ToolError::Refused(_) | ToolError::Bug(_))) => {
                    return Ok(TopicNames { source: NameSource::None(error.to_string()), ..TopicNames::default() });
                }
                Err(error) => return Err(error.into()),
            }
        }
        let view = views.into_iter().max_by_key(|view| view.metadata_offset);
        let view = match view {
            Some(saved) => view::decode_view(&saved.bytes).map_err(|error| error.to_string()),
            None => Err("the namespace holds no metadata".to_owned()),
        };
        let (names, source) = match (logged_topics(data, view.as_ref().ok()), view) {
            (Some(logged), _) => {
                (logged.topics.into_iter().map(|(name, id)| (id, name)).collect(), NameSource::MetadataLog)
            }
            (None, Ok(view)) => {
                (view.topics().map(|topic| (topic.id, topic.name.to_string())).collect(), NameSource::SavedView)
            }
            (None, Err(reason)) => (SortedMap::new(), NameSource::None(reason)),
        };
        Ok(TopicNames { names, stored, unreadable, source })
    }

    /// The device with all records of a partition. If no drive has the partition, that is the first one.
    pub fn device_of(&self, partition: PartitionId, drives: &[ToolDrive]) -> Result<DeviceName, StartError> {
        match self.stored.get(&partition).map(Vec::as_slice) {
            Some([only]) => Ok(only.clone()),
            Some(copies) => {
                let ends = copies.iter().map(|device| Ok((nvme_tools::log_end(device, partition)?, device)));
                let ends = ends.collect::<Result<Vec<_>, ToolError>>()?;
                Ok(ends.into_iter().max_by_key(|(end, _)| *end).expect("a stored partition has a copy").1.clone())
            }
            None if self.unreadable.is_empty() => Ok(drives[0].device.clone()),
            None => {
                Err(StartError::Invalid(format!("no drive has the partition {partition}{}", self.unless_unreadable())))
            }
        }
    }

    fn unless_unreadable(&self) -> String {
        match &self.unreadable[..] {
            [] => String::new(),
            drives => format!(", unless it lies on {}", drives.join(" or ")),
        }
    }

    /// `None` for a deleted topic, or for a partition that was imported without a topic.
    pub fn topic_of(&self, partition: PartitionId) -> Option<&str> {
        self.names.get(&partition.topic).map(String::as_str)
    }

    /// A name of 22 characters may look like an id. It counts as a name, unless a stored partition has that id.
    pub fn resolve(&self, given: &PartitionName) -> Result<PartitionId, StartError> {
        let topic = &given.topic;
        let by_name = self.names.iter().find(|(_, name)| *name == topic);
        let by_name = by_name.map(|(id, _)| PartitionId { topic: *id, index: given.index });
        let unknown = format!("the node knows no topic {topic}; before an import, create it and stop the node");
        let reason = match (given.as_id(), by_name, &self.source) {
            (Some(id), None, _) => return Ok(id),
            (Some(id), ..) if self.stored.contains_key(&id) => return Ok(id),
            (_, Some(id), _) if self.stored.contains_key(&id) => return Ok(id),
            (_, Some(_), _) => format!(
                "the node stores no partition {} of the topic {topic}{}",
                given.index.0,
                self.unless_unreadable()
            ),
            (None, None, NameSource::MetadataLog) => unknown,
            (None, None, NameSource::SavedView) => format!(
                "{unknown}. After a crash, only the metadata log knows the newest topics: give the data directory, or the \
                 topic's id"
            ),
            (None, None, NameSource::None(why)) => format!("give the id of {topic}, because no names are known: {why}"),
        };
        Err(StartError::Invalid(format!("{reason}; `pollux dump DIR partitions` lists what is stored")))
    }
}

/// The topics of a data directory, unless its metadata log is missing, damaged, or knows less than the saved view.
fn logged_topics(data: &DeviceName, saved: Option<&View>) -> Option<LoggedTopics> {
    let DeviceName::Path(data) = data else { return None };
    let logged = daemon::logged_topics(&controlplane_path(data)).map_err(|error| error.to_string());
    let logged = logged.and_then(|logged| match (&logged, saved.and_then(View::provenance)) {
        (Some(logged), Some(saved)) if saved.cluster_id != logged.cluster_id => {
            Err("the metadata log belongs to another cluster".to_owned())
        }
        (Some(logged), Some(saved)) if saved.metadata_offset > logged.metadata_offset => {
            Err("the metadata log lacks its newest records".to_owned())
        }
        _ => Ok(logged),
    });
    logged.unwrap_or_else(|reason| {
        tracing::warn!("the names of topics come from the namespace, which may lack the newest ones: {reason}");
        None
    })
}
