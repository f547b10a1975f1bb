//! The shards of one kind of coordinator on this node: one for each partition of its topic that the node leads.

use crate::job::JobId;
use crate::messages::{AppendId, AppendResult, Output, ReadId, ReadResult, TopicEvent};
use crate::runtime::{Shard, ShardContext, SharedByShards, StateMachine, Timers};
use crate::statistics::LoadTimes;
use base::{
    LeaderEpoch, Monotonic, Now, PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId, coordinator_partition,
};
use wire::ErrorCode;

pub(crate) struct Shards<M: StateMachine> {
    /// Each shard begins with a copy of this.
    empty: M,
    settings: M::Settings,
    batch_bytes_max: usize,
    /// Id and number of partitions of the topic.
    topic: Option<(TopicId, u32)>,
    shards: SortedMap<PartitionIndex, Shard<M>>,
    /// The shards that may have changed since `end_turn`. A request touches one, so a turn need not visit the others.
    touched: SortedSet<PartitionIndex>,
    /// The deadlines that the shards had at `end_turn`.
    deadlines: Timers<PartitionIndex>,
    loads: LoadTimes,
}

impl<M: StateMachine> Shards<M> {
    pub fn new(empty: M, settings: M::Settings, batch_bytes_max: usize) -> Shards<M> {
        Shards {
            empty,
            settings,
            batch_bytes_max,
            topic: None,
            shards: SortedMap::new(),
            touched: SortedSet::new(),
            deadlines: Timers::new(),
            loads: LoadTimes::default(),
        }
    }

    pub fn settings(&self) -> &M::Settings {
        &self.settings
    }

    pub fn set_settings(&mut self, settings: M::Settings) {
        self.shards.values_mut().for_each(|shard| shard.set_settings(settings.clone(), self.batch_bytes_max));
        self.settings = settings;
    }

    pub fn loads(&self) -> LoadTimes {
        self.loads
    }

    /// The operations whose records are not committed yet.
    pub fn queued_operations(&self) -> usize {
        self.shards.values().map(Shard::queued_operations).sum()
    }

    /// The state of the active shards.
    pub fn machines(&self) -> impl Iterator<Item = &M> {
        self.shards.values().filter_map(Shard::machine)
    }

    /// The state of a shard, if it is active.
    pub fn machine(&self, at: PartitionIndex) -> Option<&M> {
        self.shards.get(&at)?.machine()
    }

    /// The shard that waits for the result of this job. It is active.
    pub fn end_job(&mut self, id: JobId) -> Option<&mut Shard<M>> {
        self.touch_first(|shard| shard.end_job(id))
    }

    fn touch_first(&mut self, mut is_wanted: impl FnMut(&mut Shard<M>) -> bool) -> Option<&mut Shard<M>> {
        let (at, shard) = self.shards.iter_mut().find_map(|(at, shard)| is_wanted(shard).then_some((*at, shard)))?;
        self.touched.insert(at);
        Some(shard)
    }

    /// The partition of a group or a transactional id. `None` while the topic does not exist.
    pub fn partition_of(&self, key: &str) -> Option<PartitionIndex> {
        self.topic.map(|(_, partitions)| coordinator_partition(key, partitions))
    }

    /// The active shard of a group or a transactional id, or the error for its requests.
    pub fn of_key(&self, key: &str) -> Result<PartitionIndex, ErrorCode> {
        let at = self.partition_of(key).ok_or(ErrorCode::NotCoordinator)?;
        let shard = self.shards.get(&at).filter(|shard| !shard.is_stalled()).ok_or(ErrorCode::NotCoordinator)?;
        shard.refusal().map_or(Ok(at), Err)
    }

    /// The shard of a partition, if it is active.
    pub fn active(&mut self, at: PartitionIndex) -> Option<&mut Shard<M>> {
        self.touched.insert(at);
        self.shards.get_mut(&at).filter(|shard| shard.refusal().is_none())
    }

    pub fn contains(&self, at: PartitionIndex) -> bool {
        self.shards.contains_key(&at)
    }

    pub fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    /// All shards, each with the error for its requests unless it is active.
    pub fn refusals(&self) -> impl Iterator<Item = (PartitionIndex, Option<ErrorCode>)> {
        self.shards.iter().map(|(at, shard)| (*at, shard.refusal()))
    }

    /// As `refusals`, without the shards that this node no longer leads. Another node lists their content.
    pub fn to_list(&self) -> Vec<(PartitionIndex, Option<ErrorCode>)> {
        self.refusals().filter(|(_, refusal)| *refusal != Some(ErrorCode::NotCoordinator)).collect()
    }

    /// Does nothing if the append is not one of these shards.
    pub fn on_appended(&mut self, context: &mut ShardContext<'_>, id: AppendId, result: AppendResult) {
        if let Some(shard) = self.touch_first(|shard| shard.awaits_append(id)) {
            shard.on_appended(context, id, result);
        }
    }

    /// Does nothing if the read is not one of these shards.
    pub fn on_read(&mut self, context: &mut ShardContext<'_>, id: ReadId, result: &ReadResult) {
        if let Some(shard) = self.touch_first(|shard| shard.awaits_read(id)) {
            shard.on_read(context, id, result);
        }
    }

    pub fn on_topic_event(&mut self, context: &mut ShardContext<'_>, event: TopicEvent) {
        match event {
            TopicEvent::Exists { topic, partitions } => self.on_topic(context, topic, partitions),
            TopicEvent::Leading { partition, epoch } => self.on_leading(context, partition, epoch),
            TopicEvent::Resigned { partition, epoch } => {
                if self.shards.get(&partition).is_some_and(|shard| epoch.is_none_or(|epoch| epoch >= shard.epoch())) {
                    self.drop_shard(context, partition);
                }
            }
            TopicEvent::BatchBytesMax(bytes) => {
                self.batch_bytes_max = bytes as usize;
                self.set_settings(self.settings.clone());
            }
        }
    }

    /// If the topic was deleted and created again, the shards of the old topic are dropped.
    fn on_topic(&mut self, context: &mut ShardContext<'_>, id: TopicId, partitions: u32) {
        if self.topic.is_some_and(|(old, _)| old != id) || partitions == 0 {
            self.shards.values_mut().for_each(|shard| shard.unload(context, ErrorCode::NotCoordinator));
            self.shards.clear();
            self.deadlines.clear();
        }
        self.topic = (partitions > 0).then_some((id, partitions));
    }

    fn on_leading(&mut self, context: &mut ShardContext<'_>, index: PartitionIndex, epoch: LeaderEpoch) {
        let Some((topic, _)) = self.topic else { return };
        if let Some(shard) = self.shards.get(&index) {
            let must_load = epoch > shard.epoch() || (epoch == shard.epoch() && shard.has_failed());
            if !must_load {
                return;
            }
        }
        self.drop_shard(context, index);
        let partition = PartitionId { topic, index };
        let machine = self.empty.emptied();
        let shard = Shard::load(context, partition, epoch, machine, self.settings.clone(), self.batch_bytes_max);
        self.shards.insert(index, shard);
    }

    fn drop_shard(&mut self, context: &mut ShardContext<'_>, index: PartitionIndex) {
        self.touched.insert(index);
        if let Some(mut shard) = self.shards.remove(&index) {
            shard.unload(context, ErrorCode::NotCoordinator);
        }
    }

    /// Runs the timers that are due at `until`.
    pub fn on_time(&mut self, context: &mut ShardContext<'_>, until: Monotonic) {
        self.touched.extend(self.shards.keys());
        self.shards.values_mut().for_each(|shard| shard.on_time(context, until));
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.touched.is_empty() {
            self.deadlines.next()
        } else {
            self.shards.values().filter_map(Shard::next_deadline).min()
        }
    }

    /// Appends the collected records, one append for each shard that is not appending already. Counts the loads that
    /// have ended.
    pub fn end_turn(&mut self, now: Now, shared: &mut SharedByShards, outputs: &mut Vec<Output>) {
        // A deadline may be that of records that have waited for others.
        self.touched.extend(std::iter::from_fn(|| self.deadlines.pop_due(now.monotonic)));
        while let Some(at) = self.touched.pop_first() {
            self.deadlines.cancel(&at);
            let Some(shard) = self.shards.get_mut(&at) else { continue };
            shard.flush(now, shared, outputs);
            if let Some(deadline) = shard.next_deadline() {
                self.deadlines.set(at, deadline);
            }
            if let Some(time) = shard.take_load_time(now.monotonic) {
                self.loads.add(time);
            }
        }
    }
}
