//! The logs that a round reads: those of the chosen topics, and those of `__consumer_offsets`.

use super::group_offsets::forget_offsets;
use super::topics::{begin_copy, follow_start, partition_of, replace_copy};
use crate::format::finding::FindingKind;
use crate::format::log::Log;
use crate::format::point::Point;
use base::{GROUP_TOPIC, SortedMap, Uuid};
use client::{
    ClientError, ClientResult, Cluster, OffsetSpec, TopicMetadata, TopicPartition, epoch_ends, partition_offsets,
};

pub(super) struct Source {
    pub name: TopicPartition,
    pub topic_id: Uuid,
    pub leader: i32,
    /// A fetch fails if the leader has another. So no log changes unnoticed after `follow_logs`.
    pub leader_epoch: i32,
}

/// Why partitions cannot be read.
pub(super) type Obstacles = SortedMap<TopicPartition, ClientError>;

impl Source {
    /// The partitions that have a leader and are not given up, and what keeps the others from being read.
    pub fn readable(topics: &[&TopicMetadata], given_up: &Obstacles) -> ClientResult<(Vec<Source>, Obstacles)> {
        let mut sources = Vec::new();
        let mut obstacles = Obstacles::new();
        for topic in topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let name = TopicPartition::new(&topic.name, index);
                if partition.partition != index {
                    return Err(ClientError::unanswered(name.subject()));
                }
                match given_up.get(&name).map_or_else(|| topic.leader(index), |error| Err(error.clone())) {
                    Err(error) => _ = obstacles.insert(name, error),
                    Ok(leader) => {
                        sources.push(Source { name, topic_id: topic.id, leader, leader_epoch: partition.leader_epoch })
                    }
                }
            }
        }
        // A point in which nothing is new would only make the backup look young.
        match obstacles.iter().find(|(name, _)| name.topic != GROUP_TOPIC) {
            Some((_, error)) if sources.iter().all(Source::has_group_offsets) => Err(error.clone()),
            _ => Ok((sources, obstacles)),
        }
    }

    pub fn has_group_offsets(&self) -> bool {
        self.name.topic == GROUP_TOPIC
    }

    pub fn log<'a>(&self, point: &'a mut Point) -> &'a mut Log {
        match self.has_group_offsets() {
            true => &mut point.offsets_topic.as_mut().expect("the point follows it").logs[self.name.partition as usize],
            false => &mut partition_of(point, &self.name).log,
        }
    }

    /// The log has lost records that the backup had read.
    pub fn on_truncation(&self, point: &mut Point, offset: i64) {
        let event = format!("was truncated from offset {} to {offset}", self.log(point).end);
        self.on_divergence(point, &event);
    }

    /// The log is not the one that the backup had read.
    pub fn on_divergence(&self, point: &mut Point, event: &str) {
        match self.has_group_offsets() {
            true => forget_offsets(point),
            false => replace_copy(point, &self.name, FindingKind::Truncated, event),
        }
    }

    /// Whether its copy needs a pack that is lost.
    pub fn is_damaged(&self, point: &mut Point) -> bool {
        !self.has_group_offsets() && partition_of(point, &self.name).is_damaged
    }
}

/// The offsets in the order of the sources.
pub(super) fn offsets_of(cluster: &mut Cluster, sources: &[Source], which: OffsetSpec) -> ClientResult<Vec<i64>> {
    let names: Vec<TopicPartition> = sources.iter().map(|source| source.name.clone()).collect();
    let offsets = partition_offsets(cluster, &names, which)?;
    let offset_of = |name| {
        Some(offsets[name])
            .filter(|offset| *offset >= 0)
            .ok_or_else(|| ClientError::unanswered(TopicPartition::subject(name)))
    };
    names.iter().map(offset_of).collect()
}

/// Begins a new copy of each log that was truncated or has lost a pack, and moves all logs to their starts.
pub(super) fn follow_logs(cluster: &mut Cluster, point: &mut Point, sources: &[Source]) -> ClientResult<()> {
    for source in sources {
        if source.is_damaged(point) {
            begin_copy(point, &source.name);
        }
    }
    let starts = offsets_of(cluster, sources, OffsetSpec::Start)?;
    let mut earlier_epochs = SortedMap::new();
    for (source, start) in sources.iter().zip(&starts) {
        let log = source.log(point);
        if let Some(epoch) = log.epoch.filter(|epoch| *epoch != source.leader_epoch && log.end > *start) {
            earlier_epochs.insert(source.name.clone(), epoch);
        }
    }
    let mut ends = epoch_ends(cluster, &earlier_epochs);
    for (source, start) in sources.iter().zip(&starts) {
        let log = source.log(point);
        let epoch = log.epoch;
        let read_to = log.end;
        match ends.remove(&source.name).transpose()? {
            None => {}
            Some(Some(end)) if Some(end.epoch) == epoch && end.offset >= read_to => {}
            Some(end) => source.on_truncation(point, end.map_or(*start, |end| end.offset.min(read_to))),
        }
    }
    let has_gap =
        |(source, start): (&Source, &i64)| source.has_group_offsets() && (1..*start).contains(&source.log(point).end);
    if sources.iter().zip(&starts).any(has_gap) {
        forget_offsets(point);
    }
    for (source, start) in sources.iter().zip(starts) {
        if source.has_group_offsets() {
            source.log(point).trim(start);
        } else {
            follow_start(point, &source.name, start);
        }
    }
    Ok(())
}
