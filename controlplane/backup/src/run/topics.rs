//! Brings the topics of the next point in line with the cluster's, and reports what was deleted, cut or lost.

use super::administration::shows_authorizer;
use super::renewal::copy_again;
use crate::error::{BackupError, Result};
use crate::format::finding::FindingKind;
use crate::format::point::{FormerTopic, Partition, Point};
use crate::origin::read_origins;
use crate::pattern::{Pattern, any_matches};
use admin_client::{hidden_topics, list_acls};
use base::{GROUP_TOPIC, is_internal_topic};
use client::{ClientError, Cluster, ErrorKind, Metadata, TopicMetadata, TopicPartition};
use terminal::{format_time, note};

pub(super) struct Selection {
    /// Empty for all topics.
    chosen: Vec<Pattern>,
    excluded: Vec<Pattern>,
    has_warned: bool,
}

impl Selection {
    pub fn new(chosen: Vec<Pattern>, excluded: Vec<Pattern>) -> Selection {
        Selection { chosen, excluded, has_warned: false }
    }

    /// Such a pattern may be misspelt. It may also be meant for topics that come and go, so it is no error.
    pub fn warn_of_idle_exclusions(&mut self, metadata: &Metadata) {
        if std::mem::replace(&mut self.has_warned, true) {
            return;
        }
        for pattern in self.excluded.iter().filter(|it| !metadata.topics.keys().any(|name| it.matches(name))) {
            note(&format!("warning: --exclude {} matches no topic", pattern.0));
        }
    }

    /// Brokers rebuild their internal topics from what a restore brings back.
    pub fn topics<'a>(&self, metadata: &'a Metadata) -> Result<Vec<&'a TopicMetadata>> {
        let listed = metadata.topics.iter().filter(|(name, _)| self.has(name));
        let topics = listed.map(|(_, topic)| topic.as_ref().map_err(ClientError::clone));
        Ok(topics.filter(|topic| !topic.as_ref().is_ok_and(|topic| topic.is_internal)).collect::<Result<_, _>>()?)
    }

    /// The partitions without a leader that a round would read.
    pub fn leaderless<'a>(&'a self, metadata: &'a Metadata) -> impl Iterator<Item = TopicPartition> + 'a {
        let topics = metadata.topics.values().flatten();
        topics.filter(|it| it.name == GROUP_TOPIC || !it.is_internal && self.has(&it.name)).flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|it| it.leader.is_none());
            partitions.map(move |it| TopicPartition::new(&topic.name, it.partition))
        })
    }

    /// Fails if the backup has topics, and the cluster has none left. A cluster with an authorizer passes, because it may
    /// be hiding its topics from this user. `ensure_any` reports that case.
    pub fn ensure_not_all_deleted(&self, cluster: &mut Cluster, metadata: &Metadata, point: &Point) -> Result<()> {
        let had_topics = point.whole.is_some() && !point.topics.is_empty();
        let shows_none = metadata.topics.values().all(|topic| topic.as_ref().is_ok_and(|it| it.is_internal));
        if self.chosen.is_empty() && had_topics && shows_none && !shows_authorizer(&list_acls(cluster)) {
            return Err(BackupError::AllTopicsDeleted);
        }
        Ok(())
    }

    /// A point without topics would hide the earlier ones, and let their retention run. Topics may appear later, so a
    /// continuous run outlives this error.
    pub fn ensure_any(&self, found: &[&TopicMetadata]) -> Result<()> {
        let text = match self.chosen.first() {
            _ if !found.is_empty() => return Ok(()),
            Some(pattern) => unmatched(pattern),
            None if self.excluded.is_empty() => "the cluster shows no topic that can be copied".to_owned(),
            None => "--exclude leaves no topic that can be copied".to_owned(),
        };
        let advice = "`pollux topic list` shows what this user may see";
        Err(ClientError::new(ErrorKind::Refused, format!("{text}, so no restore point was made; {advice}")).into())
    }

    /// Brokers leave a topic out of their metadata if the user may not describe it.
    pub fn report_hidden(&self, cluster: &mut Cluster, metadata: &Metadata, point: &mut Point) -> Result<()> {
        if !point.administration.has_authorizer {
            return Ok(());
        }
        for name in hidden_topics(cluster, metadata)?.iter().filter(|name| self.has(name) && !is_internal_topic(name)) {
            let text = format!("this user may not describe the topic {name}; grant that, or add --exclude {name}");
            point.findings.add(FindingKind::Missing, text);
        }
        Ok(())
    }

    fn has(&self, name: &str) -> bool {
        (self.chosen.is_empty() || any_matches(&self.chosen, name)) && !any_matches(&self.excluded, name)
    }
}

fn unmatched(pattern: &Pattern) -> String {
    format!("--topic {} matches no topic that is copied", pattern.0)
}

/// The points of another cluster would push those of this one out of the backup.
pub(super) fn ensure_same_cluster(point: &mut Point, metadata: &Metadata) -> Result<()> {
    let id = metadata.cluster_id.as_deref().unwrap_or_default();
    if point.cluster_id.is_empty() {
        id.clone_into(&mut point.cluster_id);
    }
    if point.cluster_id == id {
        return Ok(());
    }
    Err(BackupError::Refused(format!(
        "the store holds the backup of the cluster {}, and this cluster has the id {id}; give each cluster a directory \
         or a prefix of its own",
        point.cluster_id
    )))
}

/// A copy of a half-restored topic would hide the restore point that has the whole one.
pub(super) fn without_unfinished_restores<'a>(
    cluster: &mut Cluster,
    point: &mut Point,
    topics: &[&'a TopicMetadata],
) -> Result<Vec<&'a TopicMetadata>> {
    let is_new = |topic: &&&TopicMetadata| point.topics.get(&topic.name).is_none_or(|it| it.id != topic.id.to_string());
    let new: Vec<String> = topics.iter().filter(is_new).map(|topic| topic.name.clone()).collect();
    let mut topics = topics.to_vec();
    for (name, _) in read_origins(cluster, &new)?.unfinished() {
        point
            .findings
            .add(FindingKind::Unreadable, format!("the topic {name} is missing, because it is being restored"));
        topics.retain(|topic| topic.name != name);
    }
    Ok(topics)
}

pub(super) fn follow_topics(point: &mut Point, selection: &Selection, found: &[&TopicMetadata]) {
    for pattern in selection.chosen.iter().filter(|pattern| !found.iter().any(|topic| pattern.matches(&topic.name))) {
        point.findings.add(FindingKind::Missing, unmatched(pattern));
    }
    let known: Vec<String> = point.topics.keys().cloned().collect();
    for name in known.iter().cloned() {
        let stored = &point.topics[&name];
        let now = found.binary_search_by(|topic| topic.name.cmp(&name)).ok().map(|index| found[index]);
        let (kind, event) = match now {
            Some(now) if now.id.to_string() == stored.id && now.partitions.len() >= stored.partitions.len() => continue,
            Some(_) => (FindingKind::Recreated, "was deleted and created again"),
            None if selection.has(&name) => (FindingKind::Deleted, "was deleted, or this user may no longer see it"),
            None => (FindingKind::Deleted, "is no longer chosen"),
        };
        let id = stored.id.clone();
        point.topics.remove(&name);
        point.findings.add(kind, format!("the topic {name} {event}{}", earlier_records(point)));
        let time_ms = point.time_ms;
        point.former_topics.extend(point.whole.map(|point| FormerTopic { name, id, point, time_ms }));
    }
    for now in found {
        // It was only left out for a while.
        point
            .former_topics
            .retain(|former| former.name != now.name || now.id.is_zero() || former.id != now.id.to_string());
        if known.binary_search(&now.name).is_err() && point.former_topics.iter().any(|former| former.name == now.name) {
            point.findings.add(FindingKind::Recreated, format!("the topic {} has the name of a former one", now.name));
        }
        let topic = point.topics.entry(now.name.clone()).or_default();
        topic.id = now.id.to_string();
        // A partition that moves has more replicas for a while.
        topic.replication_factor = now.partitions.iter().map(|it| it.replicas.len() as i16).min().unwrap_or(1);
        topic.partitions.resize_with(now.partitions.len(), || {
            let mut partition = Partition::default();
            copy_again(&mut partition, &mut point.next_copy);
            // Records that were deleted before the first run are no finding.
            partition.due_from = point.whole.map(|_| 0);
            partition
        });
    }
}

/// Follows the start of a log.
pub(super) fn follow_start(point: &mut Point, name: &TopicPartition, start: i64) {
    let Partition { start: earlier, log, .. } = partition_of(point, name);
    // A new leader may have kept more of the same log. Only the last batch can tell that from a log that began again.
    if start < *earlier && log.last.is_none() {
        let event = format!("has begun again at offset {start}, after it had started at {earlier}");
        replace_copy(point, name, FindingKind::Truncated, &event);
    }
    let partition = partition_of(point, name);
    let due_from = partition.due_from.take().or(partition.copied_to());
    partition.trim(start);
    if let Some(end) = due_from.filter(|end| *end < start) {
        let text =
            format!("{}: the offsets {end} to {} were deleted before they were copied", name.subject(), start - 1);
        let topic = &point.topics[&name.topic];
        let keeps_all = ["retention.ms", "retention.bytes"].iter().all(|name| topic.setting(name) == Some("-1"));
        point.findings.add(if keeps_all { FindingKind::Trimmed } else { FindingKind::Expired }, text);
    }
}

/// Reports why the copy of a partition differs from its log, and begins another.
pub(super) fn replace_copy(point: &mut Point, name: &TopicPartition, kind: FindingKind, event: &str) {
    let text = format!("{} {event}, so it was copied again{}", name.subject(), earlier_records(point));
    point.findings.add(kind, text);
    begin_copy(point, name);
}

pub(super) fn begin_copy(point: &mut Point, name: &TopicPartition) {
    let mut next_copy = point.next_copy;
    copy_again(partition_of(point, name), &mut next_copy);
    point.next_copy = next_copy;
}

/// Leaves a partition that cannot be read as it was last copied, and reports that.
pub(super) fn keep_earlier_copy(point: &mut Point, name: &TopicPartition, reason: &ClientError) {
    let subject = name.subject();
    if name.topic == GROUP_TOPIC {
        let text = format!("the offsets of the groups in {subject} are old or missing: {reason}");
        return point.findings.add(FindingKind::Missing, text);
    }
    let time_ms = point.time_ms;
    let partition = partition_of(point, name);
    if let Some(former) = partition.former.take() {
        *partition = *former;
    }
    let text = match partition.first_bytes {
        Some(_) => format!("the records since {}", format_time(*partition.read_ms.get_or_insert(time_ms))),
        None => format!("the records from offset {} on", partition.log.end),
    };
    point.findings.add(FindingKind::Missing, format!("{subject} lacks {text}: {reason}"));
}

pub(super) fn partition_of<'a>(point: &'a mut Point, name: &TopicPartition) -> &'a mut Partition {
    &mut point.topics.get_mut(&name.topic).expect("the point follows the topics").partitions[name.partition as usize]
}

fn earlier_records(point: &Point) -> String {
    point.whole.map(|number| format!("; the restore point {number} has it as it was")).unwrap_or_default()
}
