//! One manager with models of its data plane, its tier process, and a metadata topic of one partition.

use crate::model_log::{ModelLog, RECORD_BYTES};
use crate::records::{ORDERS, epochs, sample};
use base::{
    LeaderEpoch, Monotonic, NodeId, Now, Offset, PartitionId, PartitionIndex, Random, SortedMap, SortedSet, TopicId,
    Uuid, WallMillis,
};
use batch::{BatchBuilder, BatchView};
use pollux_tier_manager::*;
use settings::{BrokerSettings, NodeConfig, TierSettings, TopicSettings};
use std::ops::Range;
use std::time::Duration;
use tier_link::{ControlToTier, RemoteSegment, SegmentId, TierToControl};

pub const START: i64 = 1_700_000_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Works,
    Fails,
    /// The store does not answer. The topic takes an append, but reports a failure.
    LosesAnswers,
}

#[derive(Default)]
pub struct Models {
    pub logs: SortedMap<PartitionId, ModelLog>,
    pub values: Vec<Vec<u8>>,
    pub catalog: TierCatalog,
    pub store: Health,
    pub appends: Health,
    /// Reads see only so many records, as at a new leader.
    pub visible: Option<usize>,
    /// Each task of this partition fails.
    pub damaged: Option<PartitionId>,
    pub copies: Vec<RemoteSegment>,
    pub unanswered: Vec<u64>,
    pub cancelled: Vec<u64>,
    pub lists: SortedMap<PartitionId, SortedSet<SegmentId>>,
    open_list: SortedSet<SegmentId>,
    pub is_all_listed: bool,
    pub role_checks: Vec<RoleCheck>,
    pub surveys: usize,
    pub reads: usize,
}

pub struct Rig {
    pub manager: TierManager,
    pub settings: TierSettings,
    pub now: Now,
    pub models: Models,
    pub broker: BrokerSettings,
}

pub fn partition(index: i32) -> PartitionId {
    PartitionId { index: PartitionIndex(index), ..ORDERS }
}

/// A segment of `ORDERS` that another broker has written.
pub fn segment(offsets: Range<i64>, epoch: i32) -> RemoteSegment {
    RemoteSegment {
        id: SegmentId(Uuid((offsets.start as u128) << 64 | (offsets.end as u128) << 16 | epoch as u128)),
        base: Offset(offsets.start),
        end: Offset(offsets.end),
        bytes: (offsets.end - offsets.start) as u32 * RECORD_BYTES as u32,
        largest_timestamp: START,
        epochs: epochs(&[(epoch, offsets.start)]),
        ..sample()
    }
}

impl Rig {
    /// The log of `ORDERS` starts at 0, and has these offsets locally. The manager has no role for it yet.
    pub fn new(local: Range<i64>) -> Rig {
        let broker = NodeConfig::laptop(&[]).unwrap().broker;
        let mut settings = TierSettings::of(&broker);
        settings.metadata_topic.partitions = 1;
        let now = Now { monotonic: Monotonic::ZERO, wall: WallMillis(START) };
        let mut manager = TierManager::new(NodeId(1), "cluster", settings, Random::from_seed(1), now);
        manager.set_metadata_topic(Some(TopicId(Uuid(9))), &|_| true, now);
        manager.on_process(TierEvent::Connected, now);
        let logs = [(ORDERS, ModelLog::new(local.start, local.end, START))].into();
        Rig { manager, settings, now, models: Models { logs, ..Default::default() }, broker }
    }

    /// The leader of a tiered topic under the epoch 5.
    pub fn role(&self, config: &[&str]) -> ReplicaRole {
        let pairs = ["remote.storage.enable=true"].iter().chain(config).map(|pair| pair.split_once('=').unwrap());
        let overrides = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let policy = TopicPolicy::of(&TopicSettings::resolve(&overrides, &self.broker)).into();
        ReplicaRole {
            topic_name: "orders".into(),
            partition_count: 4,
            is_leader: true,
            leader_epoch: LeaderEpoch(5),
            policy,
        }
    }

    pub fn assign(&mut self, role: &ReplicaRole) {
        self.models.logs.keys().for_each(|partition| self.manager.set_replica(*partition, role.clone(), self.now));
    }

    /// No time passes.
    pub fn lead(&mut self, config: &[&str]) {
        self.assign(&self.role(config));
        self.pass(0);
    }

    pub fn follow(&mut self) {
        self.assign(&ReplicaRole { is_leader: false, leader_epoch: LeaderEpoch(6), ..self.role(&[]) });
        self.pass(0);
    }

    pub fn with_partitions(mut self, count: i32) -> Rig {
        self.models.logs = (0..count).map(|index| (partition(index), self.log().clone())).collect();
        self
    }

    pub fn configure(&mut self, change: impl FnOnce(&mut TierSettings)) {
        change(&mut self.settings);
        self.manager.set_settings(self.settings);
    }

    pub fn log(&mut self) -> &mut ModelLog {
        self.models.logs.get_mut(&ORDERS).unwrap()
    }

    pub fn status(&self) -> TierStatus {
        self.manager.status(self.now)
    }

    /// Another broker writes all records of a segment up to this state.
    pub fn record(&mut self, segment: &RemoteSegment, until: SegmentState) {
        self.models.append(TierRecord::Segment(segment.clone()).encode());
        let states = [SegmentState::CopyFinished, SegmentState::DeleteStarted, SegmentState::DeleteFinished];
        for state in &states[..until as usize] {
            self.models.append(TierRecord::update(segment, *state, NodeId(2), START).encode());
        }
    }

    pub fn finish(&mut self, ranges: &[(i64, i64)], epoch: i32) {
        ranges.iter().for_each(|(base, end)| self.record(&segment(*base..*end, epoch), SegmentState::CopyFinished));
    }

    /// The segments of `ORDERS`. A mark follows each that is not finished: `+` for a copy, `-` for a deletion.
    pub fn stored(&self) -> String {
        let segments = self.models.catalog.partition(ORDERS).into_iter().flat_map(PartitionCatalog::segments);
        let texts = segments.map(|(it, state)| format!("{}..{}{}", it.base, it.end, ["+", "", "-"][state as usize]));
        texts.collect::<Vec<_>>().join(" ")
    }

    pub fn answer(&mut self, task: u64, result: Result<(), String>) {
        self.manager.on_process(TierEvent::Message(TierToControl::Done { task, result }), self.now);
    }

    pub fn pass(&mut self, seconds: u64) {
        let end = self.now.monotonic + Duration::from_secs(seconds);
        for _ in 0..100_000 {
            if self.step() > 0 {
                continue;
            }
            let due = self.manager.next_deadline().filter(|at| *at <= end);
            let next = due.unwrap_or(end).max(self.now.monotonic);
            self.now.wall.0 += (next.millis() - self.now.monotonic.millis()) as i64;
            self.now.monotonic = next;
            if due.is_none() {
                return;
            }
        }
        panic!("the manager does not come to rest");
    }

    /// One event. Returns the number of its outputs.
    pub fn step(&mut self) -> usize {
        self.manager.advance(self.now);
        let TierOutputs { calls, process, appends, reads, role_checks, .. } = self.manager.take_outputs();
        let count = calls.len() + process.len() + appends.len() + reads.len();
        self.models.role_checks.extend(role_checks);
        for message in process {
            if let Some((task, result)) = self.models.serve(message) {
                self.answer(task, result);
            }
        }
        for call in calls {
            self.models.surveys += 1;
            let survey = self.models.logs.get_mut(&call.partition).unwrap().carry_out(&call.step);
            self.manager.on_surveyed(call.id, survey.as_ref(), self.now);
        }
        reads.iter().for_each(|read| self.manager.on_read(read.id, self.models.read(read.offset), self.now));
        appends.iter().for_each(|it| self.manager.on_appended(it.id, self.models.append_batch(&it.batch), self.now));
        count
    }
}

impl Models {
    pub fn append(&mut self, value: Vec<u8>) {
        self.catalog.apply_value(&value);
        self.values.push(value);
    }

    fn append_batch(&mut self, batch: &[u8]) -> Result<(), String> {
        if self.appends != Health::Fails {
            let records = BatchView::parse_whole(batch).unwrap().records().unwrap();
            records.for_each(|record| self.append(record.unwrap().value.unwrap().to_vec()));
        }
        if self.appends == Health::Works { Ok(()) } else { Err("timed out".to_owned()) }
    }

    fn read(&mut self, offset: Offset) -> TopicReadResult {
        self.reads += 1;
        let Some(values) = self.values.get(offset.0 as usize..self.visible.unwrap_or(self.values.len())) else {
            return TopicReadResult::OutOfRange { log_start: Offset::ZERO };
        };
        let mut batch = BatchBuilder::new();
        batch.base_offset(offset);
        for value in values.iter().take(1000) {
            batch.append(WallMillis(START), None, Some(value), &[]);
        }
        let batches = if values.is_empty() { Vec::new() } else { batch.build() }.into();
        TopicReadResult::Slice { batches, next: offset, end: Offset(self.values.len() as i64) }
    }

    fn serve(&mut self, message: ControlToTier) -> Option<(u64, Result<(), String>)> {
        match message {
            ControlToTier::Copy { task, order } => {
                assert!(self.copies.iter().all(|earlier| earlier.id != order.segment.id));
                self.copies.push(order.segment.clone());
                return self.run(task, &order.segment, SegmentState::CopyStarted);
            }
            ControlToTier::Delete { task, segment } => return self.run(task, &segment, SegmentState::DeleteStarted),
            ControlToTier::Cancel { task } => self.cancelled.push(task),
            ControlToTier::Segments(part) => {
                let list =
                    if part.is_whole { &mut self.open_list } else { self.lists.get_mut(&part.partition).unwrap() };
                part.added.iter().for_each(|segment| assert!(list.insert(segment.id)));
                part.removed.iter().for_each(|id| _ = list.remove(id));
                if part.is_whole && part.last {
                    self.lists.insert(part.partition, std::mem::take(&mut self.open_list));
                }
            }
            ControlToTier::Forget(partition) => drop(self.lists.remove(&partition)),
            ControlToTier::Hello { .. } => self.is_all_listed = false,
            ControlToTier::AllListed => self.is_all_listed = true,
            _ => {}
        }
        None
    }

    fn run(&mut self, task: u64, segment: &RemoteSegment, state: SegmentState) -> Option<(u64, Result<(), String>)> {
        assert_eq!(self.catalog.partition(segment.partition).unwrap().state(segment.id), Some(state));
        assert!(self.lists.get(&segment.partition).is_none_or(|list| !list.contains(&segment.id)));
        let is_damaged = state == SegmentState::CopyStarted && self.damaged == Some(segment.partition);
        match self.store {
            Health::Works if !is_damaged => Some((task, Ok(()))),
            Health::Works | Health::Fails => Some((task, Err("refused".to_owned()))),
            Health::LosesAnswers => {
                self.unanswered.push(task);
                None
            }
        }
    }
}
