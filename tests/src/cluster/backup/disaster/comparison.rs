//! Compares a restored cluster with what the test has seen of the destroyed one.

use super::profiles;
use crate::Result;
use crate::cluster::backup::logs::{self, Progress, Records, Restored};
use crate::cluster::backup::store::{Point, SETTLING_MS};
use crate::cluster::tier::setup::ensure;
use admin_client::SettingsOwner;
use base::SortedMap;
use client::{Cluster as Client, TopicPartition};

/// The settings of each topic and group.
pub(super) type Settings = SortedMap<String, SortedMap<String, Option<String>>>;

pub(super) struct Source {
    /// The committed records. Streams has deleted most of those in its repartition topic.
    pub records: SortedMap<TopicPartition, Records>,
    /// The last entry is newer than all restore points.
    pub history: Vec<Progress>,
    pub settings: Settings,
    pub destroyed_ms: i64,
}

/// What the restore point says about the cleaner of the compacted topic.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cleaner {
    Lagged,
    /// So a record may be missing whose successor came after the restore point.
    Overtook,
}

pub(super) fn settings(client: &mut Client) -> Result<Settings> {
    let mut settings = Settings::new();
    for topic in client.metadata(None)?.topics.into_keys().filter(|topic| !base::is_internal_topic(topic)) {
        settings.insert(format!("topic {topic}"), logs::own_settings(client, SettingsOwner::Topic(&topic))?);
    }
    for group in admin_client::list_groups(client)? {
        let own = logs::own_settings(client, SettingsOwner::Group(&group.name))?;
        settings.insert(format!("group {}", group.name), own);
    }
    Ok(settings)
}

/// Only the Streams application has transactions.
fn has_transactions(topic: &str) -> bool {
    topic.starts_with("streams-") || ["counts", "pairs"].contains(&topic)
}

impl Source {
    /// Returns a line with the figures.
    pub(super) fn compare(&self, restored: &Restored, point: Point, cleaner: Cleaner) -> Result<String> {
        let settled = self.history.iter().rfind(|it| it.time_ms + SETTLING_MS <= point.time_ms);
        let settled = settled.ok_or("the restore point is older than the first look at the source")?;
        ensure(restored.logs.keys().eq(self.records.keys()), format!("the partitions are {:?}", restored.ends))?;
        let mut equal = 0;
        let mut left_out = 0;
        for (partition, source) in &self.records {
            let log = &restored.logs[partition];
            let end = restored.ends[partition];
            let due = settled.stable_ends.get(partition).copied().unwrap_or(0);
            let compared = compare_log(partition, source, log, end, cleaner).and_then(|missing| {
                ensure(end >= due, format!("it ends at {end}, and had reached {due} before the restore point"))?;
                let is_excused = |offset: &&i64| has_transactions(&partition.topic) && **offset >= due;
                match missing.iter().find(|offset| !is_excused(offset)) {
                    Some(offset) => Err(format!("it ends at {end}, and lacks {:?}", source[offset]).into()),
                    None => Ok(missing.len()),
                }
            });
            left_out += compared.map_err(|fault| format!("the restored {partition:?}: {fault}"))?;
            equal += log.keys().filter(|offset| source.contains_key(offset)).count();
        }
        let offsets = self.compare_groups(restored, settled)?;
        let partitions = self.records.len();
        Ok(format!(
            "{equal} records in {partitions} partitions are equal, {left_out} of the last transactions were left out, \
             and {offsets} offsets of groups are right"
        ))
    }

    /// Each offset lies between the one before the restore point and the last one. Returns their number.
    fn compare_groups(&self, restored: &Restored, settled: &Progress) -> Result<usize> {
        let last = self.history.last().ok_or("the test has never looked at the source")?;
        let mut count = 0;
        for (group, offsets) in &settled.groups {
            for (partition, earliest) in offsets {
                let latest = last.groups[group][partition];
                let found = restored.groups.get(group).and_then(|offsets| offsets.get(partition));
                let is_right = found.is_some_and(|found| (*earliest..=latest).contains(found));
                ensure(is_right, format!("{group} has {found:?} in {partition:?}, instead of {earliest} to {latest}"))?;
                count += 1;
            }
        }
        ensure(count > 0, "no group had an offset before the restore point").map(|()| count)
    }

    pub(super) fn compare_settings(&self, restored: &Settings) -> Result<()> {
        self.settings.iter().try_for_each(|(owner, settings)| {
            let found = restored.get(owner);
            ensure(found == Some(settings), format!("{owner} has the settings {found:?} instead of {settings:?}"))
        })
    }

    /// The compacted topic must be as after the first restore.
    pub(super) fn compare_profiles(&self, client: &mut Client, first: &Restored, cleaner: Cleaner) -> Result<()> {
        let ends = profiles::ends(client)?;
        logs::read_committed(client, &ends)?.iter().try_for_each(|(partition, log)| {
            let end = ends[partition];
            let missing = compare_log(partition, &self.records[partition], log, end, cleaner)?;
            ensure(
                missing.is_empty() && end == first.ends[partition],
                format!("{partition:?} lacks {missing:?} of {end}"),
            )
        })
    }
}

/// Fails if a restored record differs from that of the source. Returns the offsets before `end` that the restored log
/// lacks, apart from those whose key has a later record in a compacted log.
fn compare_log(
    partition: &TopicPartition,
    source: &Records,
    restored: &Records,
    end: i64,
    cleaner: Cleaner,
) -> Result<Vec<i64>> {
    let is_purged = partition.topic.ends_with("-repartition");
    let known_from = if is_purged { source.keys().next().copied().unwrap_or(end) } else { 0 };
    if let Some((offset, record)) = restored.range(known_from..).find(|(offset, it)| source.get(offset) != Some(it)) {
        return Err(format!("it has {record:?} instead of {:?}", source.get(offset)).into());
    }
    let successors = if cleaner == Cleaner::Overtook { source } else { restored };
    let newest = SortedMap::from_iter(successors.values().map(|record| (&record.key, record.offset)));
    let is_compacted = partition.topic == profiles::TOPIC;
    let missing = source.range(..end).filter(|(offset, record)| {
        let is_replaced = is_compacted && newest.get(&record.key) > Some(offset);
        !restored.contains_key(offset) && !is_replaced
    });
    Ok(missing.map(|(offset, _)| *offset).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::records::Record;

    /// Each letter is the key of a record, and a dot is a gap.
    fn log(keys: &str) -> Records {
        let records = (0..).zip(keys.chars()).filter(|(_, key)| *key != '.').map(|(offset, key)| {
            let key = Some(key.to_string().into());
            (
                offset,
                Record { topic: "t".into(), partition: 0, offset, timestamp: 0, key, value: None, headers: vec![] },
            )
        });
        records.collect()
    }

    #[test]
    fn changed_foreign_and_lost_records_are_found() {
        let missing = |topic, keys| {
            compare_log(&TopicPartition::new(topic, 0), &log("ab.ab"), &log(keys), 4, Cleaner::Lagged).ok()
        };
        assert_eq!(missing("plain", "ab.a"), Some(vec![]));
        assert_eq!(missing("plain", ".b.a"), Some(vec![0]));
        assert_eq!(missing("plain", "ab.c"), None);
        assert_eq!(missing("plain", "abba"), None);
        assert_eq!(missing(profiles::TOPIC, ".b.a"), Some(vec![]));
        assert_eq!(missing(profiles::TOPIC, "a..a"), Some(vec![1]));
    }
}
