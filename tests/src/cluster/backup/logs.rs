//! What clients see of a whole cluster: its records, its settings, and the offsets of its groups.

use crate::cluster::tier::setup::wall_millis;
use crate::{Result, wait};
use admin_client::SettingsOwner;
use base::SortedMap;
use client::records::{Reader, ReaderOptions, Record};
use client::{ClientConfig, Cluster as Client, OffsetSpec, Properties, TopicPartition};
use harness::cluster::{RECOVERY, eventually};
use std::net::SocketAddr;
use std::time::Duration;

pub(super) type Offsets = SortedMap<TopicPartition, i64>;
/// By offset.
pub(super) type Records = SortedMap<i64, Record>;

pub(super) fn connect(broker: SocketAddr) -> Result<Client> {
    let properties = Properties::read(None, &[format!("bootstrap.servers={broker}")])?;
    Ok(Client::connect(&ClientConfig::new(properties)?)?)
}

/// Those of all topics but the internal ones.
fn partitions(client: &mut Client) -> Result<Vec<TopicPartition>> {
    let topics = client.metadata(None)?.topics.into_values().collect::<client::ClientResult<Vec<_>>>()?;
    Ok(topics.iter().filter(|topic| !topic.is_internal).flat_map(|topic| topic.topic_partitions()).collect())
}

pub(super) fn offsets(client: &mut Client, which: OffsetSpec) -> Result<Offsets> {
    let partitions = partitions(client)?;
    Ok(client::partition_offsets(client, &partitions, which)?)
}

/// The offsets of each group, by its name.
pub(super) fn group_offsets(client: &mut Client) -> Result<SortedMap<String, Offsets>> {
    let mut groups = SortedMap::new();
    for listed in admin_client::list_groups(client)? {
        let offsets = admin_client::group_details(client, &listed.name)?.offsets.into_iter();
        let known = offsets.filter_map(|it| Some((TopicPartition::new(&it.topic, it.partition), it.offset?)));
        groups.insert(listed.name, known.collect());
    }
    Ok(groups)
}

/// The settings that were set for this owner.
pub(super) fn own_settings(client: &mut Client, owner: SettingsOwner<'_>) -> Result<SortedMap<String, Option<String>>> {
    let own =
        admin_client::describe_settings(client, owner)?.into_iter().filter(|entry| entry.source == owner.source());
    Ok(own.map(|entry| (entry.name, entry.value)).collect())
}

/// Reads the committed records of each partition before its offset in `ends`. Waits for open transactions.
pub(super) fn read_committed(client: &mut Client, ends: &Offsets) -> Result<SortedMap<TopicPartition, Records>> {
    let wait_max = Duration::from_millis(50);
    let mut reader = Reader::new(ReaderOptions { read_committed: true, wait_max, ..Default::default() });
    let mut logs = SortedMap::new();
    for (partition, start) in
        client::partition_offsets(client, &Vec::from_iter(ends.keys().cloned()), OffsetSpec::Start)?
    {
        reader.assign(&partition.topic, partition.partition, start, Some(ends[&partition]));
        logs.insert(partition, Records::new());
    }
    let read = wait::until("the committed records", RECOVERY, || {
        reader.fetch(client, wait_max)?;
        while let Some(record) = reader.take()? {
            let partition = TopicPartition::new(&record.topic, record.partition);
            logs.entry(partition).or_default().insert(record.offset, record);
        }
        Ok(reader.is_done().then_some(()))
    });
    let unfinished = Vec::from_iter(reader.cursors().filter(|cursor| !cursor.is_done()));
    read.map_err(|fault| wait::reworded(&fault, format!("{fault}: {unfinished:?}")))?;
    Ok(logs)
}

/// How far the partitions and the groups had come at a moment, at least.
pub(super) struct Progress {
    pub time_ms: i64,
    pub stable_ends: Offsets,
    pub groups: SortedMap<String, Offsets>,
}

impl Progress {
    pub(super) fn look(client: &mut Client) -> Result<Progress> {
        eventually(|| {
            let stable_ends = offsets(client, OffsetSpec::StableEnd)?;
            let groups = group_offsets(client)?;
            Ok(Progress { time_ms: wall_millis(), stable_ends, groups })
        })
    }
}

/// A cluster after a restore, before any client has used it.
pub(super) struct Restored {
    pub ends: Offsets,
    pub logs: SortedMap<TopicPartition, Records>,
    pub groups: SortedMap<String, Offsets>,
}

impl Restored {
    /// Fails if a transaction is open, or if the offset of a group lies beyond its log.
    pub(super) fn read(broker: SocketAddr) -> Result<Restored> {
        let client = &mut connect(broker)?;
        let ends = offsets(client, OffsetSpec::End)?;
        let stable_ends = offsets(client, OffsetSpec::StableEnd)?;
        if stable_ends != ends {
            return Err(
                format!("a transaction is open: the logs end at {ends:?}, and are stable to {stable_ends:?}").into()
            );
        }
        let groups = group_offsets(client)?;
        for (group, offsets) in &groups {
            if let Some((partition, offset)) = offsets.iter().find(|(it, offset)| ends.get(it) < Some(offset)) {
                let end = ends.get(partition);
                return Err(format!("{group} has the offset {offset} in {partition:?}, which ends at {end:?}").into());
            }
        }
        Ok(Restored { logs: read_committed(client, &ends)?, ends, groups })
    }

    pub(super) fn record(&self, partition: &TopicPartition, offset: i64) -> Option<&Record> {
        self.logs.get(partition)?.get(&offset)
    }
}
