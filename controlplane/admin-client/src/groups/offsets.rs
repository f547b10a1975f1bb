//! Reads the offsets that groups have stored.

use super::model::GroupKind;
use base::SortedMap;
use client::{
    ClientResult as Result, Cluster, CoordinatorType, ErrorKind, PerKey, Session, Subject, TopicPartition,
    ask_coordinators, check,
};
use wire::ApiKey;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{DescribeShareGroupOffsetsRequest, OffsetFetchRequest};

/// The last version of OffsetFetch that has a single group.
const SINGLE_GROUP_VERSION: i16 = 7;
/// The last version of OffsetFetch that has the names of topics.
const NEWEST_VERSION: i16 = 9;

#[derive(Clone, Debug, Default)]
pub struct StoredOffset {
    /// None in a partition of a share group from which nobody has fetched yet.
    pub offset: Option<i64>,
    /// Only the broker knows the lag of a share group.
    pub share_lag: Option<i64>,
    /// The text that a consumer has committed with the offset.
    pub metadata: String,
}

pub type StoredOffsets = SortedMap<TopicPartition, StoredOffset>;

/// What a response says about one partition.
struct Entry {
    partition: TopicPartition,
    error_code: i16,
    stored: StoredOffset,
}

pub fn stored_offsets(cluster: &mut Cluster, groups: &[(&str, GroupKind)]) -> PerKey<StoredOffsets> {
    let names = |is_share: bool| -> Vec<&str> {
        groups.iter().filter(|(_, kind)| (*kind == GroupKind::Share) == is_share).map(|(name, _)| *name).collect()
    };
    let mut offsets = ask_coordinators(cluster, CoordinatorType::Group, &names(false), committed_offsets);
    offsets.extend(ask_coordinators(cluster, CoordinatorType::Group, &names(true), share_offsets));
    offsets
}

fn committed_offsets(session: &mut Session, names: &[&str]) -> Result<PerKey<StoredOffsets>> {
    if session.version(ApiKey::OffsetFetch, NEWEST_VERSION)? <= SINGLE_GROUP_VERSION {
        return names.iter().map(|name| committed_offsets_of_one(session, name)).collect();
    }
    let asked = |name: &&str| OffsetFetchRequestGroup { group_id: (*name).into(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: names.iter().map(asked).collect(), ..Default::default() };
    let groups = session.call(NEWEST_VERSION, &request)?.groups.into_iter().map(|group| {
        let entries = group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                entry(&topic.name, it.partition_index, it.error_code, it.committed_offset, it.metadata.as_deref())
            })
        });
        collected(&group.group_id, group.error_code, entries.collect())
    });
    Ok(groups.collect())
}

fn committed_offsets_of_one(session: &mut Session, name: &str) -> Result<(String, Result<StoredOffsets>)> {
    let request = OffsetFetchRequest { group_id: name.into(), topics: None, ..Default::default() };
    let response = session.call(SINGLE_GROUP_VERSION, &request)?;
    let entries = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            entry(&topic.name, it.partition_index, it.error_code, it.committed_offset, it.metadata.as_deref())
        })
    });
    Ok(collected(name, response.error_code, entries.collect()))
}

fn share_offsets(session: &mut Session, names: &[&str]) -> Result<PerKey<StoredOffsets>> {
    let groups = names.iter().map(|name| DescribeShareGroupOffsetsRequestGroup {
        group_id: (*name).into(),
        topics: None,
        ..Default::default()
    });
    let request = DescribeShareGroupOffsetsRequest { groups: groups.collect(), ..Default::default() };
    let groups = session.call(1, &request)?.groups.into_iter().map(|group| {
        let mut entries = Vec::new();
        for topic in &group.topics {
            for found in &topic.partitions {
                let mut entry =
                    entry(&topic.topic_name, found.partition_index, found.error_code, found.start_offset, None);
                entry.stored.share_lag = Some(found.lag).filter(|lag| *lag >= 0);
                entries.push(entry);
            }
        }
        collected(&group.group_id, group.error_code, entries)
    });
    Ok(groups.collect())
}

fn entry(topic: &str, partition: i32, error_code: i16, offset: i64, metadata: Option<&str>) -> Entry {
    let metadata = metadata.unwrap_or_default().to_owned();
    let stored = StoredOffset { offset: (offset >= 0).then_some(offset), share_lag: None, metadata };
    Entry { partition: TopicPartition::new(topic, partition), error_code, stored }
}

/// Leaves out the topics that were deleted, and those that the user may not see.
fn collected(group: &str, error_code: i16, entries: Vec<Entry>) -> (String, Result<StoredOffsets>) {
    let offsets = entries.into_iter().filter_map(|it| match check(it.error_code, None, it.partition.subject()) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Denied) => None,
        checked => Some(checked.map(|()| (it.partition, it.stored))),
    });
    (group.to_owned(), check(error_code, None, Subject::Group(group)).and_then(|()| offsets.collect()))
}
