//! The names of topics, for the tools of a stopped node. The log knows a topic only by its id, but a namespace also
//! stores the node's last view of the cluster, which has the names. After a crash, it may lack the newest ones.

use crate::start_error::StartError;
use base::{DeviceName, PartitionId, PartitionIndex, TopicId};
use nvme_tools::{StoredTopics, ToolError};
use std::collections::BTreeSet;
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
    view: View,
    stored: BTreeSet<PartitionId>,
    /// Why no names are known.
    obstacle: Option<String>,
}

impl TopicNames {
    /// A namespace that cannot be recovered has no names. The tools still work on it with ids.
    pub fn read(device: &DeviceName) -> Result<TopicNames, StartError> {
        let without_names = |reason: String| TopicNames { obstacle: Some(reason), ..TopicNames::default() };
        let StoredTopics { partitions, view } = match nvme_tools::stored_topics(device) {
            Ok(stored) => stored,
            Err(error @ (ToolError::Refused(_) | ToolError::Bug(_))) => return Ok(without_names(error.to_string())),
            Err(error) => return Err(error.into()),
        };
        Ok(match view.map(|saved| view::decode_view(&saved.bytes)) {
            Some(Ok(view)) => TopicNames { view, stored: partitions, obstacle: None },
            Some(Err(error)) => without_names(error.to_string()),
            None => without_names("the namespace holds no metadata".to_owned()),
        })
    }

    /// `None` for a deleted topic, or for a partition that was imported without a topic.
    pub fn topic_of(&self, partition: PartitionId) -> Option<&str> {
        self.view.topic_by_id(partition.topic).map(|topic| &*topic.name)
    }

    /// A name of 22 characters may look like an id. It counts as a name, unless a stored partition has that id.
    pub fn resolve(&self, given: &PartitionName) -> Result<PartitionId, StartError> {
        let by_name = self.view.topic(&given.topic).map(|topic| PartitionId { topic: topic.id, index: given.index });
        let topic = &given.topic;
        let reason = match (given.as_id(), by_name, &self.obstacle) {
            (Some(id), None, _) => return Ok(id),
            (Some(id), ..) if self.stored.contains(&id) => return Ok(id),
            (_, Some(id), _) if self.stored.contains(&id) => return Ok(id),
            (_, Some(_), _) => format!("the node stores no partition {} of the topic {topic}", given.index.0),
            (None, None, None) => {
                format!(
                    "the node knows no topic {topic}; before an import, create it and stop the node. After a crash, \
                     give a topic that was only seconds old by its id"
                )
            }
            (None, None, Some(obstacle)) => format!("give the id of {topic}, because no names are known: {obstacle}"),
        };
        Err(StartError::Invalid(format!("{reason}; `pollux dump DIR partitions` lists what is stored")))
    }
}
