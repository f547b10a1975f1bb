//! What a topology tells its group and its operator: the topics, the tasks and the description.

use super::tasks::{SubtopologyTasks, TaskId};
use crate::java_order::{self, in_hash_order};
use base::{ColdSort, SortedMap, SortedSet};
use wire::KafkaString;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::streams_group_describe_response as described;
use wire::messages::streams_group_heartbeat_response::{Status, TopicPartition};
use wire::messages::streams_group_topology_value::{StreamsGroupTopologyValue, Subtopology, TopicInfo};

/// A topology that has been compared with the topics of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredTopology {
    /// `None` while source topics are missing or numbers of partitions do not fit.
    pub subtopologies: Option<SortedMap<KafkaString, ConfiguredSubtopology>>,
    pub topics_to_create: Vec<CreatableTopic>,
    /// The topology is ready if it has no problem.
    pub problem: Option<Status>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredSubtopology {
    pub tasks: u32,
    /// Each list names a topic once, and each internal topic has its number of partitions.
    pub(super) topics: Subtopology,
}

impl ConfiguredTopology {
    pub fn describe(&self, epoch: i32) -> described::Topology {
        describe(epoch, self.subtopologies.iter().flatten().map(|(_, subtopology)| &subtopology.topics))
    }

    /// The tasks to assign. There are none until the topology is ready.
    pub fn task_counts(&self) -> Vec<SubtopologyTasks> {
        let ready = self.subtopologies.iter().filter(|_| self.problem.is_none()).flatten();
        let counts = ready.map(|(id, subtopology)| SubtopologyTasks {
            id: id.clone(),
            tasks: subtopology.tasks,
            is_stateful: !subtopology.topics.state_changelog_topics.is_empty(),
        });
        counts.collect()
    }

    /// The partitions that these tasks read, for interactive queries. Unknown subtopologies and topics have none.
    pub fn partitions_of<'a>(
        &self,
        tasks: impl Iterator<Item = &'a TaskId>,
        partitions: &dyn Fn(&str) -> Option<u32>,
    ) -> Vec<TopicPartition> {
        let Some(subtopologies) = &self.subtopologies else { return Vec::new() };
        let mut indexes_by_subtopology: SortedMap<&str, SortedSet<i32>> = SortedMap::new();
        for task in tasks {
            indexes_by_subtopology.entry(&task.subtopology).or_default().insert(task.partition);
        }
        let mut found = Vec::new();
        for (id, indexes) in indexes_by_subtopology {
            let Some(subtopology) = subtopologies.get(id) else { continue };
            for topic in in_hash_order(distinct(input_topics(&subtopology.topics)), |topic| topic) {
                let count = partitions(topic).map_or(0, signed_count);
                let partitions: Vec<i32> = indexes.range(0..count).copied().collect();
                if !partitions.is_empty() {
                    found.push(TopicPartition { topic: topic.clone(), partitions, ..Default::default() });
                }
            }
        }
        found
    }
}

/// The source topics, repartition topics and changelog topics, which must all exist before tasks are assigned.
pub fn required_topics(topology: &StreamsGroupTopologyValue) -> SortedSet<KafkaString> {
    topology.subtopologies.iter().flat_map(topics_required_by).cloned().collect()
}

/// The topology as the client sent it.
pub fn describe_topology(topology: &StreamsGroupTopologyValue) -> described::Topology {
    describe(topology.epoch, topology.subtopologies.iter())
}

pub(super) fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &KafkaString> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

pub(super) fn topics_required_by(subtopology: &Subtopology) -> impl Iterator<Item = &KafkaString> {
    input_topics(subtopology).chain(subtopology.state_changelog_topics.iter().map(|topic| &topic.name))
}

/// The first occurrence of each name.
pub(super) fn distinct<'a>(names: impl IntoIterator<Item = &'a KafkaString>) -> impl Iterator<Item = &'a KafkaString> {
    let mut seen = SortedSet::new();
    names.into_iter().filter(move |name| seen.insert(*name))
}

/// A number of partitions as the protocol has it.
pub(super) fn signed_count(count: u32) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

fn describe<'a>(epoch: i32, subtopologies: impl Iterator<Item = &'a Subtopology>) -> described::Topology {
    let subtopologies = subtopologies.map(|subtopology| described::Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: sorted(subtopology.source_topics.clone(), |name| name),
        repartition_sink_topics: sorted(subtopology.repartition_sink_topics.clone(), |name| name),
        state_changelog_topics: describe_topics(&subtopology.state_changelog_topics),
        repartition_source_topics: describe_topics(&subtopology.repartition_source_topics),
        ..Default::default()
    });
    let subtopologies = sorted(subtopologies.collect(), |subtopology| &subtopology.subtopology_id);
    described::Topology { epoch, subtopologies: Some(subtopologies), ..Default::default() }
}

fn describe_topics(topics: &[TopicInfo]) -> Vec<described::TopicInfo> {
    let topics = topics.iter().map(|topic| {
        let configs = topic.topic_configs.iter().map(|config| described::KeyValue {
            key: config.key.clone(),
            value: config.value.clone(),
            ..Default::default()
        });
        described::TopicInfo {
            name: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: configs.collect(),
            ..Default::default()
        }
    });
    sorted(topics.collect(), |topic| &topic.name)
}

fn sorted<T>(mut items: Vec<T>, name: impl Fn(&T) -> &str) -> Vec<T> {
    items.cold_sort_by(|left, right| java_order::compare(name(left), name(right)));
    items
}
