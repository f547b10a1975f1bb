//! Names the partitions that have a fault, in one line for any number of them.

use crate::nodes::Survey;
use base::{SortedMap, SortedSet};
use client::{PartitionMetadata, TopicMetadata};
use inquiry::LeaderDefect;

const NAMED_TOPICS_MAX: usize = 10;
/// A topic with more partitions gets only their number.
const NAMED_PARTITIONS_MAX: usize = 3;

pub(super) struct PartitionList<'a> {
    /// The internal topics come last. They have many partitions, and would hide those of the applications.
    topics: Vec<(&'a TopicMetadata, Vec<i32>)>,
    /// The partitions of topics that the user may not describe.
    hidden: usize,
}

impl<'a> PartitionList<'a> {
    pub fn of(survey: &'a Survey, has_fault: impl Fn(&TopicMetadata, &PartitionMetadata) -> bool) -> PartitionList<'a> {
        let mut topics = Vec::new();
        for topic in survey.metadata.topics.values().flatten() {
            let faulty = topic.partitions.iter().filter(|found| has_fault(topic, found));
            let indexes: Vec<i32> = faulty.map(|found| found.partition).collect();
            if !indexes.is_empty() {
                topics.push((topic, indexes));
            }
        }
        topics.sort_by_key(|(topic, _)| topic.is_internal);
        PartitionList { topics, hidden: 0 }
    }

    pub fn of_defects(survey: &'a Survey, defects: &[LeaderDefect], is_suspect: bool) -> PartitionList<'a> {
        let mut by_topic: SortedMap<base::Uuid, SortedSet<i32>> = SortedMap::new();
        for defect in defects.iter().filter(|defect| defect.is_suspect == is_suspect) {
            by_topic.entry(defect.topic_id.parse().unwrap_or_default()).or_default().insert(defect.partition);
        }
        let mut list = PartitionList::of(survey, |topic, found| {
            by_topic.get(&topic.id).is_some_and(|indexes| indexes.contains(&found.partition))
        });
        list.hidden = by_topic.values().map(SortedSet::len).sum::<usize>().saturating_sub(list.count());
        list
    }

    pub fn count(&self) -> usize {
        self.hidden + self.topics.iter().map(|(_, indexes)| indexes.len()).sum::<usize>()
    }

    /// `None` if no partition has the fault.
    pub fn problem(&self, fault: &str, cure: &str) -> Option<String> {
        let (named, others) = self.topics.split_at(self.topics.len().min(NAMED_TOPICS_MAX));
        let mut parts = Vec::new();
        for (TopicMetadata { name, .. }, indexes) in named {
            match indexes.len() {
                ..=NAMED_PARTITIONS_MAX => parts.extend(indexes.iter().map(|index| format!("{name}/{index}"))),
                count => parts.push(format!("{count} of {name}")),
            }
        }
        if !others.is_empty() {
            parts.push(format!("{} of further topics", others.iter().map(|(_, it)| it.len()).sum::<usize>()));
        }
        if self.hidden > 0 {
            parts.push(format!("{} of topics that you may not describe", self.hidden));
        }
        (!parts.is_empty()).then(|| format!("partitions {fault}: {}{cure}", parts.join(", ")))
    }
}
