//! Derives the numbers of partitions of a topology's internal topics from those of its source topics.
//!
//! The results equal Kafka's also where they depend on the order of the subtopologies. Otherwise one broker would refuse
//! the topics that the other has created.

use super::problems::Problem;
use super::topology::input_topics;
use crate::java_order::in_hash_order;
use base::{SortedMap, SortedSet};
use wire::messages::streams_group_topology_value::{Subtopology, TopicInfo};

/// In a topology, this number of partitions leaves the choice to the broker.
const UNSPECIFIED: i32 = 0;

pub(super) struct PartitionCounts<'a> {
    existing: &'a dyn Fn(&str) -> Option<i32>,
    decided: SortedMap<&'a str, i32>,
    repartition_topics: SortedSet<&'a str>,
    /// The repartition topics whose number of partitions the application has set.
    fixed: SortedSet<&'a str>,
}

impl<'a> PartitionCounts<'a> {
    /// All source topics exist.
    pub fn decide(
        subtopologies: &[&'a Subtopology],
        copartition_groups: &[Vec<&'a str>],
        existing: &'a dyn Fn(&str) -> Option<i32>,
    ) -> Result<PartitionCounts<'a>, Problem> {
        let repartition_topics = subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
        let fixed = repartition_topics.clone().filter(|topic| topic.partitions != UNSPECIFIED);
        let mut counts = PartitionCounts {
            existing,
            decided: fixed.clone().map(|topic| (topic.name.as_str(), topic.partitions)).collect(),
            repartition_topics: repartition_topics.map(|topic| topic.name.as_str()).collect(),
            fixed: fixed.map(|topic| topic.name.as_str()).collect(),
        };
        counts.propagate(subtopologies);
        counts.check_repartition_topics(subtopologies)?;
        let fixed_counts = counts.fixed.iter().map(|topic| counts.current(topic)).collect();
        for group in copartition_groups {
            counts.copartition(group, &fixed_counts)?;
        }
        let mut changelogs = Vec::new();
        for subtopology in subtopologies {
            let tasks = counts.tasks(subtopology)?;
            changelogs.extend(subtopology.state_changelog_topics.iter().map(|topic| (topic.name.as_str(), tasks)));
        }
        counts.decided.extend(changelogs);
        Ok(counts)
    }

    /// A subtopology has one task for each partition of its largest input topic.
    pub fn tasks(&self, subtopology: &Subtopology) -> Result<i32, Problem> {
        let id = &subtopology.subtopology_id;
        let largest = input_topics(subtopology).map(|topic| self.current(topic)).max();
        largest.ok_or_else(|| Problem::invalid(&format!("No source topics found for subtopology {id}")))
    }

    /// The number of partitions that an internal topic of the topology must have.
    pub fn needed(&self, topic: &TopicInfo) -> i32 {
        if topic.partitions == UNSPECIFIED { self.decided[topic.name.as_str()] } else { topic.partitions }
    }

    /// The number of partitions that an input topic has, or will have when it is created.
    fn current(&self, topic: &str) -> i32 {
        (self.existing)(topic).unwrap_or_else(|| self.decided[topic])
    }

    /// Gives each sink topic as many partitions as the largest input of its writer that is known by then. Kafka makes
    /// rounds over all subtopologies. This keeps the order of those rounds, and visits each subtopology at most twice.
    fn propagate(&mut self, subtopologies: &[&'a Subtopology]) {
        let mut visits: SortedSet<(usize, usize)> = (0..subtopologies.len()).map(|index| (0, index)).collect();
        let mut waiting_readers: SortedMap<&str, Vec<usize>> = SortedMap::new();
        let mut woken = SortedSet::new();
        while let Some((round, index)) = visits.pop_first() {
            let subtopology = subtopologies[index];
            let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| topic.name.as_str());
            let known = repartitioned.clone().filter_map(|topic| self.decided.get(topic).copied());
            let Some(count) = subtopology.source_topics.iter().map(|topic| self.current(topic)).chain(known).max()
            else {
                repartitioned.for_each(|topic| waiting_readers.entry(topic).or_default().push(index));
                continue;
            };
            for sink in &subtopology.repartition_sink_topics {
                self.decided.entry(sink).or_insert(count);
                for reader in waiting_readers.remove(sink.as_str()).unwrap_or_default() {
                    if woken.insert(reader) {
                        visits.insert((round + usize::from(reader < index), reader));
                    }
                }
            }
        }
    }

    fn check_repartition_topics(&self, subtopologies: &[&Subtopology]) -> Result<(), Problem> {
        let mut sinks = subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_sink_topics);
        let reason = if sinks.any(|topic| !self.decided.contains_key(topic.as_str())) {
            ". There may be loops in the topology that cannot be resolved."
        } else if self.repartition_topics.iter().any(|topic| !self.decided.contains_key(topic)) {
            ", because a repartition source topic is never used as a sink topic."
        } else {
            return Ok(());
        };
        Err(Problem::invalid(&format!("Failed to compute number of partitions for all repartition topics{reason}")))
    }

    /// Gives the repartition topics of a copartition group one number of partitions. The group's source topics set it.
    /// Without them, the fixed topics of the whole topology set it, as in Kafka, or else the group's largest topic.
    fn copartition(&mut self, group: &[&'a str], fixed_counts: &SortedSet<i32>) -> Result<(), Problem> {
        let (internal, sources): (Vec<&str>, Vec<&str>) =
            group.iter().partition(|topic| self.repartition_topics.contains(*topic));
        let count = if !sources.is_empty() {
            self.only_count(&sources.iter().map(|topic| self.current(topic)).collect(), &sources)?
        } else if !fixed_counts.is_empty() {
            self.only_count(fixed_counts, &internal)?
        } else {
            internal.iter().map(|topic| self.current(topic)).fold(0, i32::max)
        };
        for topic in in_hash_order(internal, |topic| topic) {
            let current = self.current(topic);
            if current != count && self.fixed.contains(topic) {
                return Err(Problem::wrong_partitions(&format!(
                    "Number of partitions [{current}] of repartition topic [{topic}] doesn't match number of \
                     partitions [{count}] of the source topic."
                )));
            }
            self.decided.insert(topic, count);
        }
        Ok(())
    }

    /// The only element of `counts`, or a problem that names `topics`.
    fn only_count(&self, counts: &SortedSet<i32>, topics: &[&str]) -> Result<i32, Problem> {
        counts.first().copied().filter(|_| counts.len() == 1).ok_or_else(|| {
            let entries =
                SortedSet::from_iter(topics).into_iter().map(|topic| format!("{topic}={}", self.current(topic)));
            let list = entries.collect::<Vec<_>>().join(", ");
            Problem::wrong_partitions(&format!(
                "Following topics do not have the same number of partitions: [{{{list}}}]"
            ))
        })
    }
}
