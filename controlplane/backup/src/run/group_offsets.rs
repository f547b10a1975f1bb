//! The offsets of groups. Only the log of `__consumer_offsets` tells which transaction has committed an offset, so a
//! backup reads that where it may. Elsewhere it asks the coordinators.

use crate::format::finding::FindingKind;
use crate::format::log::{Commit, CommitKey, GroupOffset, Log};
use crate::format::point::{GroupOffsets, Groups, OffsetsTopic, Point};
use admin_client::{GroupKind, StoredOffsets, list_groups, stored_offsets};
use base::GROUP_TOPIC;
use batch::{BatchView, Codec, Records, inflate};
use client::{ClientResult, Cluster, ErrorKind, Metadata, TopicMetadata};
use std::borrow::Cow;
use wire::{DecodeError, Decoder, GroupRecordKey, GroupRecordValue};

const INFLATED_BYTES_MAX: usize = 128 << 20;
/// While a partition has no leader, each round waits for the coordinators. So they get only a part of the timeout.
const DEGRADED_TIMEOUT_DIVISOR: u32 = 4;

type Unreadable = Box<dyn std::error::Error>;

/// `None` if the offsets do not come from the topic.
pub(super) fn follow_offsets_topic(point: &mut Point, topic: Option<&TopicMetadata>) {
    let wanted = topic.map(|topic| (topic.id.to_string(), topic.partitions.len()));
    if wanted != point.offsets_topic.as_ref().map(|read| (read.id.clone(), read.logs.len())) {
        point.groups = Groups::default();
        point.offsets_topic =
            wanted.map(|(id, count)| OffsetsTopic { id, first_reader: Some(point.run), logs: vec![Log::at(0); count] });
    }
}

/// Makes the backup read the topic again from its start.
pub(super) fn forget_offsets(point: &mut Point) {
    point.groups = Groups::default();
    if let Some(topic) = &mut point.offsets_topic {
        topic.first_reader = Some(point.run);
        topic.logs.fill(Log::at(0));
    }
}

/// Takes the offsets from a batch that `log` has just passed. Those of a transaction wait in its part.
pub(super) fn take_commits(batch: &BatchView<'_>, log: &mut Log, groups: &mut Groups) -> Result<(), Unreadable> {
    if batch.is_control() || batch.records_count() == 0 {
        return Ok(());
    }
    let header = batch.header();
    let body = match batch.codec()? {
        Codec::None => Cow::Borrowed(batch.body()),
        codec => Cow::Owned(inflate(codec, batch.body(), INFLATED_BYTES_MAX)?),
    };
    for record in Records::new(&body, header.records_count) {
        let record = record?;
        let Some((id, key)) = commit_key(record.key.unwrap_or_default())? else { continue };
        let Some(value) = record.value else {
            log.parts.iter_mut().for_each(|part| part.commits.retain(|commit| commit.key != key));
            groups.remove(&key);
            continue;
        };
        let (offset, metadata) = match GroupRecordValue::decode(id, &mut Decoder::new(value))?.0 {
            GroupRecordValue::OffsetCommit(value) => (value.offset, value.metadata),
            GroupRecordValue::LegacyOffsetCommit(value) => (value.offset, value.metadata),
            _ => continue,
        };
        let record = header.offset_at(record.offset_delta).0;
        let commit = Commit { key, value: GroupOffset { offset, metadata: metadata.to_string(), record } };
        match log.open_part(header.producer_id.0).filter(|_| batch.is_transactional()) {
            Some(part) => part.commits.push(commit),
            None => groups.commit(commit),
        }
    }
    Ok(())
}

/// The type of the record and its key. `None` if the record is no offset.
fn commit_key(bytes: &[u8]) -> Result<Option<(i16, CommitKey)>, DecodeError> {
    let key = match GroupRecordKey::decode(&mut Decoder::new(bytes)) {
        Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
        key => key?,
    };
    let id = key.id();
    let (group, topic, partition) = match key {
        GroupRecordKey::OffsetCommit(key) => (key.group, key.topic, key.partition),
        GroupRecordKey::LegacyOffsetCommit(key) => (key.group, key.topic, key.partition),
        _ => return Ok(None),
    };
    Ok(Some((id, CommitKey { group: group.to_string(), topic: topic.to_string(), partition })))
}

/// Asks for the offsets that the log does not have. Call it before the ends of the logs are taken.
///
/// While a partition has no leader, a coordinator may be absent or unable to answer. Its groups keep their offsets.
pub(super) fn ask_coordinators(cluster: &mut Cluster, point: &mut Point, metadata: &Metadata) -> ClientResult<()> {
    let lacks_leader = |topic: &TopicMetadata| topic.partitions.iter().any(|it| it.leader.is_none());
    let is_degraded = metadata.topics.values().flatten().any(lacks_leader);
    let listed = list_groups(cluster)?;
    let has_log = point.offsets_topic.is_some();
    let asked = listed.iter().filter(|group| group.kind == GroupKind::Share || !has_log);
    let asked: Vec<(&str, GroupKind)> = asked.map(|group| (group.name.as_str(), group.kind)).collect();
    let patience = cluster.config().timeout() / if is_degraded { DEGRADED_TIMEOUT_DIVISOR } else { 1 };
    let mut answers = cluster.within(patience, |cluster| stored_offsets(cluster, &asked));
    if !metadata.topic(GROUP_TOPIC).is_ok_and(lacks_leader) {
        let kind_of = |name: &str| asked.binary_search_by_key(&name, |(name, _)| *name).ok().map(|at| asked[at].1);
        point.share_groups.retain(|name, _| kind_of(name) == Some(GroupKind::Share));
        point.groups.0.retain(|name, _| has_log || kind_of(name).is_some_and(|kind| kind != GroupKind::Share));
    } else if !has_log {
        let text = format!("the offsets of some groups are old or missing: a partition of {GROUP_TOPIC} has no leader");
        point.findings.add(FindingKind::Missing, text);
    }
    for (name, kind) in asked {
        let offsets = match answers.remove(name).expect("each group has a result") {
            Ok(offsets) => by_topic(offsets),
            Err(error) if error.kind() == ErrorKind::NotFound => GroupOffsets::new(),
            Err(error) if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) => {
                let text = format!("the offsets of the group {name} are missing: {error}");
                point.findings.add(FindingKind::Unreadable, text);
                GroupOffsets::new()
            }
            Err(error) if is_degraded => {
                let text = format!("the offsets of the group {name} are old or missing: {error}");
                point.findings.add(FindingKind::Missing, text);
                continue;
            }
            Err(error) => return Err(error),
        };
        let groups = if kind == GroupKind::Share { &mut point.share_groups } else { &mut point.groups.0 };
        groups.remove(name);
        groups.extend((!offsets.is_empty()).then(|| (name.to_owned(), offsets)));
    }
    Ok(())
}

fn by_topic(offsets: StoredOffsets) -> GroupOffsets {
    let mut topics = GroupOffsets::new();
    for (name, stored) in offsets {
        if let Some(offset) = stored.offset {
            let offset = GroupOffset { offset, metadata: stored.metadata, record: 0 };
            topics.entry(name.topic).or_default().insert(name.partition, offset);
        }
    }
    topics
}
