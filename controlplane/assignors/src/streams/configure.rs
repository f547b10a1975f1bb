//! Compares a topology with the topics of the cluster, and lists the internal topics that are missing.

use super::partition_counts::PartitionCounts;
use super::problems::{Problem, TopologyError, missing_internal_topics};
use super::topology::{ConfiguredSubtopology, ConfiguredTopology, distinct, signed_count, topics_required_by};
use crate::java_order::in_hash_order;
use base::{SortedMap, SortedSet};
use wire::KafkaString;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::streams_group_topology_value::{StreamsGroupTopologyValue, Subtopology, TopicInfo};

/// The most tasks of a topology that is ready. A short request could otherwise ask for billions, with many subtopologies
/// that read the same large topic.
const TASKS_MAX: u64 = 1_000_000;
/// In CreateTopics, this asks for `default.replication.factor`.
const DEFAULT_REPLICATION_FACTOR: i16 = -1;

/// `partitions` gives the number of partitions of a topic that exists. The caller has checked that the names in
/// `required_topics` are legal.
pub fn configure_topology(
    topology: &StreamsGroupTopologyValue,
    partitions: &dyn Fn(&str) -> Option<u32>,
) -> Result<ConfiguredTopology, TopologyError> {
    match configure(topology, &|topic| partitions(topic).map(signed_count)) {
        Ok(configured) => Ok(configured),
        Err(Problem::Topics(status)) => {
            Ok(ConfiguredTopology { subtopologies: None, topics_to_create: Vec::new(), problem: Some(status) })
        }
        Err(Problem::Refused(error)) => Err(error),
    }
}

fn configure(
    topology: &StreamsGroupTopologyValue,
    existing: &dyn Fn(&str) -> Option<i32>,
) -> Result<ConfiguredTopology, Problem> {
    if topology.epoch < 0 {
        return Err(Problem::malformed());
    }
    let subtopologies = as_map(&topology.subtopologies, |subtopology| &subtopology.subtopology_id)?;
    let copartition_groups = copartition_groups(&subtopologies).ok_or_else(Problem::malformed)?;
    let sources = subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
    let missing: SortedSet<&str> = sources.map(KafkaString::as_str).filter(|topic| existing(topic).is_none()).collect();
    if !missing.is_empty() {
        return Err(Problem::missing_sources(&Vec::from_iter(missing)));
    }
    let counts = PartitionCounts::decide(&subtopologies, &copartition_groups, existing)?;
    let mut configured = SortedMap::new();
    for subtopology in &subtopologies {
        configured.insert(subtopology.subtopology_id.clone(), configure_subtopology(subtopology, &counts)?);
    }

    let internal = configured.values().flat_map(|ConfiguredSubtopology { topics, .. }| {
        topics.repartition_source_topics.iter().chain(&topics.state_changelog_topics)
    });
    let by_name: SortedMap<&str, &TopicInfo> = internal.clone().map(|topic| (topic.name.as_str(), topic)).collect();
    for name in in_hash_order(distinct(subtopologies.iter().copied().flat_map(topics_required_by)), |name| name) {
        if let Some(TopicInfo { partitions: expected, .. }) = by_name.get(name.as_str())
            && let Some(found) = existing(name).filter(|found| found != expected)
        {
            return Err(Problem::wrong_partitions(&format!(
                "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
            )));
        }
    }
    let mut missing = in_hash_order(distinct(internal.map(|topic| &topic.name)).map(KafkaString::as_str), |name| name);
    missing.retain(|name| existing(name).is_none());
    let tasks: u64 = configured.values().map(|subtopology| u64::from(subtopology.tasks)).sum();
    if missing.is_empty() && tasks > TASKS_MAX {
        return Err(Problem::invalid(&format!("The topology has {tasks} tasks, and the limit is {TASKS_MAX}.")));
    }
    Ok(ConfiguredTopology {
        topics_to_create: missing.iter().map(|name| creatable(by_name[name])).collect(),
        problem: (!missing.is_empty()).then(|| missing_internal_topics(&missing)),
        subtopologies: Some(configured),
    })
}

/// The entries in the order in which Kafka visits them. Their keys must differ.
fn as_map<T>(entries: &[T], key: impl Fn(&T) -> &KafkaString) -> Result<Vec<&T>, Problem> {
    if distinct(entries.iter().map(&key)).count() < entries.len() {
        return Err(Problem::malformed());
    }
    Ok(in_hash_order(entries, |entry| key(entry)))
}

/// The sets of topics that need equal numbers of partitions. `None` if an index is out of range.
fn copartition_groups<'a>(subtopologies: &[&'a Subtopology]) -> Option<Vec<Vec<&'a str>>> {
    let mut groups = Vec::new();
    for subtopology in subtopologies {
        for group in &subtopology.copartition_groups {
            let mut topics = Vec::new();
            for &index in &group.source_topics {
                topics.push(subtopology.source_topics.get(usize::try_from(index).ok()?)?);
            }
            for &index in &group.repartition_source_topics {
                topics.push(&subtopology.repartition_source_topics.get(usize::try_from(index).ok()?)?.name);
            }
            if !topics.is_empty() {
                groups.push(in_hash_order(distinct(topics).map(KafkaString::as_str), |topic| topic));
            }
        }
    }
    Some(groups)
}

fn configure_subtopology(
    subtopology: &Subtopology,
    counts: &PartitionCounts,
) -> Result<ConfiguredSubtopology, Problem> {
    let topics = Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: distinct(&subtopology.source_topics).cloned().collect(),
        repartition_sink_topics: distinct(&subtopology.repartition_sink_topics).cloned().collect(),
        repartition_source_topics: configure_topics(&subtopology.repartition_source_topics, counts)?,
        state_changelog_topics: configure_topics(&subtopology.state_changelog_topics, counts)?,
        ..Default::default()
    };
    Ok(ConfiguredSubtopology { tasks: positive(counts.tasks(subtopology)?)? as u32, topics })
}

fn configure_topics(topics: &[TopicInfo], counts: &PartitionCounts) -> Result<Vec<TopicInfo>, Problem> {
    let topics = as_map(topics, |topic| &topic.name)?.into_iter().map(|topic| {
        Ok(TopicInfo {
            name: topic.name.clone(),
            partitions: positive(counts.needed(topic))?,
            replication_factor: topic.replication_factor,
            topic_configs: as_map(&topic.topic_configs, |config| &config.key)?.into_iter().cloned().collect(),
            ..Default::default()
        })
    });
    topics.collect()
}

fn positive(count: i32) -> Result<i32, Problem> {
    if count > 0 { Ok(count) } else { Err(Problem::malformed()) }
}

fn creatable(topic: &TopicInfo) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions,
        replication_factor: match topic.replication_factor {
            0 => DEFAULT_REPLICATION_FACTOR,
            factor => factor,
        },
        configs: configs.collect(),
        ..Default::default()
    }
}
