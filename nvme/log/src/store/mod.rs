//! The log of one core. `Store` composes the components that do the work: it gives each its turn, and hands every
//! completion to the right one.

pub mod copying;
pub mod moving;
mod reading;
pub mod reindexing;
pub mod repairing;
pub mod tiered;
pub mod vitals;

use crate::api::*;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::checkpoint::saved_view::SavedView;
use crate::cleaner::Cleaner;
use crate::cleaning::PassOptions;
use crate::clearing::Clearing;
use crate::config::{LogConfig, ReserveUse, StoreOptions};
use crate::deletion::producer_expiry::ProducerExpiry;
use crate::deletion::retention::Retention;
use crate::deletion::truncation::TruncationTurn;
use crate::deletion::truncations::Truncations;
use crate::device::device_requests::Purpose;
use crate::journal::ring_zeroes::RingZeroes;
use crate::partition::restart_state::RestartState;
use crate::read::page_cache::PageCache;
use crate::read::read_scheduler::ReadScheduler;
use crate::read::tail_cache::TailCache;
use crate::resources::Resources;
use crate::scrub::Scrub;
use crate::seed::{LoadedStore, StoreSeed, load};
use crate::space::unused_blocks::UnusedBlocks;
use crate::tiering::TierWork;
use crate::write::acknowledge::Acknowledgements;
use crate::write::append::{Appender, BatchSource};
use crate::write::changes::{self, HighWatermarks};
use crate::write::copy_out::CopyOut;
use arena::{Arena, Buffer, BufferRef};
use base::{LeaderEpoch, Monotonic, Now, Offset, PartitionId, Random, ShardId, Tenancy, WallMillis, Work};
use batch::{BatchHeader, CheckedBatch};
use nvme_format::blob::GivenUp;
use nvme_format::record::JournalChange;
use nvme_plan::{Completion, DeviceError, Plan};
use repairing::LogRepairs;
use std::ops::Range;
use std::time::Duration;

pub struct Store {
    resources: Resources,
    appender: Appender,
    copy_out: CopyOut,
    tail_cache: TailCache,
    reads: ReadScheduler,
    truncations: Truncations,
    checkpointer: Checkpointer,
    retention: Retention,
    producer_expiry: ProducerExpiry,
    unused_blocks: UnusedBlocks,
    cleaner: Cleaner,
    scrub: Scrub,
    clearing: Clearing,
    tier: TierWork,
    high_watermarks: HighWatermarks,
    acknowledgements: Acknowledgements,
    ring_zeroes: RingZeroes,
    /// Time for which a reader may use the place of bytes on the device (nvme/README.md rule 7).
    lease_time: Duration,
    /// A clean stop was asked for.
    is_stopping: bool,
    was_full: bool,
    /// Why the namespace has stopped.
    stop_reason: Option<StopReason>,
    /// `poll_background` has staged a record in a new commit.
    staged_in_background: bool,
}

impl Store {
    /// Makes the store of a core, on the thread that will run it.
    pub fn from_seed(mut seed: StoreSeed, options: StoreOptions, arena: Arena, random: Random) -> Store {
        let (cores, map, new_ring, geometry) = (seed.cores, seed.map, seed.new_ring, seed.geometry.clone());
        let LoadedStore { mut resources, checkpointer, tail_cache } = load(&mut seed, &options, arena);
        resources.page_cache = PageCache::new(options.durability, cores, &map);
        if geometry.large_folios {
            resources.page_cache.use_large_folios();
        }
        let ring_zeroes = RingZeroes::new(new_ring, &mut resources.journal);
        Store {
            scrub: Scrub::new(seed.namespace, map, resources.numbers, &options),
            clearing: Clearing::new(cores, &options),
            resources,
            cleaner: Cleaner::new(map, cores, Random::from_seed(random.clone().next_u64()), options.read_deadline),
            appender: Appender::new(geometry.direct_write_from, random),
            copy_out: CopyOut::default(),
            tier: TierWork::new(options.read_deadline),
            tail_cache,
            reads: ReadScheduler::new(cores, &geometry, options.read_deadline),
            truncations: Truncations::default(),
            checkpointer,
            retention: Retention::new(options.retention_interval),
            producer_expiry: ProducerExpiry::default(),
            unused_blocks: UnusedBlocks::default(),
            high_watermarks: HighWatermarks::new(options.high_watermark_interval),
            acknowledgements: Acknowledgements::new(options.durability, options.cache_flush_interval, cores),
            ring_zeroes,
            lease_time: options.lease_time,
            is_stopping: false,
            was_full: false,
            stop_reason: None,
            staged_in_background: false,
        }
    }

    /// The part of a turn for which clients wait. Adds requests in the order in which the device must get them, and the
    /// events since the last turn. `poll_background` is the rest of the turn.
    pub fn poll(&mut self, now: Now, plan: &mut Plan, events: &mut Vec<LogEvent>) {
        if self.stop_reason.is_none() {
            let Store { resources, checkpointer, truncations, reads, .. } = self;
            resources.journal.drop_unused();
            self.appender.poll(resources);
            self.high_watermarks.poll(now, resources);
            // A change behind the last commit would be lost in a clean stop.
            if !self.is_stopping {
                self.retention.poll(now, resources, truncations, self.cleaner.slot());
            }
            truncations.poll(TruncationTurn::new(now, resources, reads, checkpointer));
            reads.poll(now, resources);
            let is_checkpointed = !checkpointer.is_busy() || resources.space.is_checkpoint_stuck();
            if self.is_stopping && is_checkpointed && !self.acknowledgements.any_waits() {
                resources.journal.end(&mut resources.memory, &resources.partitions);
            }
            checkpointer.poll(now, resources);
            let Resources { partitions, journal, memory, requests, backpressure, events, space, .. } = resources;
            journal.poll_marker(now, memory);
            journal.submit(now, requests, memory, partitions);
            // Without space for a checkpoint, a pause of producers would never end. They must get `Full` instead.
            let (used, ring) = journal.ring_use();
            let soon_freed = if space.is_checkpoint_stuck() { 0 } else { used };
            backpressure.end_turn(now, requests.is_idle(), (soon_freed, ring), events);
        } else {
            self.reads.poll(now, &mut self.resources);
            self.truncations.take_reads(&mut self.reads, &mut self.resources);
        }
        self.end_poll(now, plan, events);
    }

    /// The part of a turn for which nobody waits. The owner calls it when the responses have been sent, since copying
    /// bytes takes longer than a produce request.
    ///
    /// The plan may get direct writes too. So the owner must submit it before the plan of the next `poll`, or else remove
    /// their padding (nvme/CACHES.md#large-folios).
    pub fn poll_background(&mut self, now: Now, plan: &mut Plan, events: &mut Vec<LogEvent>) {
        let had_staged = self.resources.journal.has_staged();
        if self.tier.is_in_use() {
            self.poll_tier(now);
        }
        let resources = &mut self.resources;
        if self.stop_reason.is_none() {
            self.acknowledgements.poll(now, resources);
            self.tail_cache.poll(now.monotonic, resources);
            self.copy_out.poll(now, self.tail_cache.take_inline_bytes(), resources);
            let has_pass_ended =
                self.cleaner.is_busy() && self.cleaner.poll(now, resources, &mut self.reads, &self.truncations);
            if has_pass_ended && !self.is_stopping {
                self.scrub.notice(&resources.damage);
                self.retention.on_pass_ended(now, resources, &self.truncations);
            }
            self.producer_expiry.poll(now, &self.truncations, resources);
            if !self.is_stopping {
                self.unused_blocks.poll(now, resources);
            }
            if self.scrub.is_due(now.monotonic) {
                self.scrub.poll(now, self.is_stopping, &mut self.checkpointer, &self.truncations, resources);
            }
            let Resources { space, replaced, read_cache, journal, requests, backpressure, partitions, .. } = resources;
            if !replaced.is_empty() {
                replaced.expire(now.monotonic + space.lease_cut(), read_cache);
            }
            if space.poll(now, journal.commits().flushed(), partitions.len(), requests) {
                backpressure.on_freed();
            }
            self.ring_zeroes.poll(now, self.is_stopping, resources);
            self.clearing.poll(now, self.is_stopping, &mut self.checkpointer, resources);
        }
        self.staged_in_background = !had_staged && resources.journal.has_staged();
        self.end_poll(now, plan, events);
    }

    #[inline(never)]
    fn poll_tier(&mut self, now: Now) {
        self.tier.reads_mut().poll(now, &mut self.reads, &mut self.resources);
        self.scrub.notice(&self.resources.damage);
        if self.takes_changes() {
            self.tier.delete(now, &self.truncations, &mut self.resources);
            if self.resources.space.level() != SpaceLevel::Plenty {
                // Retention rolls the active segments that hold the space.
                self.retention.hasten(now);
            }
        }
    }

    /// Returns whether the owner must not sleep after `poll_background`, because the next turn has something to do at
    /// once: requests for the slab pool, a record to commit, or callers to tell of room.
    pub fn needs_another_turn(&self) -> bool {
        let Resources { space, backpressure, .. } = &self.resources;
        space.has_requests() || self.staged_in_background || backpressure.has_room_to_report()
    }

    /// Returns whether `poll` has nothing to do until a request completes, a deadline comes, or the owner calls another
    /// function. If not, the next step of some work may follow at once. Then the owner must not sleep after a turn that
    /// did something, but call `poll` once more.
    #[inline]
    pub fn is_at_rest(&self) -> bool {
        self.resources.journal.is_at_rest()
            && self.appender.is_at_rest()
            && self.reads.is_at_rest()
            && self.truncations.is_empty()
            && self.checkpointer.is_at_rest()
            && !self.resources.backpressure.anyone_waits()
            && !self.is_stopping
            && self.stop_reason.is_none()
    }

    /// When `poll` has something to do though no request completes.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let Resources { journal, space, requests, backpressure, .. } = &self.resources;
        let deadlines = [
            journal.next_deadline(),
            requests.next_deadline(),
            self.acknowledgements.next_deadline(&self.resources),
            self.high_watermarks.next_deadline(),
            space.next_deadline(),
            self.checkpointer.next_deadline(),
            self.truncations.next_deadline(),
            self.producer_expiry.next_deadline(),
            (!self.is_stopping).then(|| self.unused_blocks.next_deadline()),
            self.ring_zeroes.next_deadline(self.is_stopping, journal),
            self.tail_cache.next_deadline(&self.resources),
            self.reads.next_deadline(),
            self.cleaner.next_deadline(),
            self.scrub.next_deadline(),
            backpressure.next_deadline(requests.is_idle()),
            (!self.is_stopping).then(|| self.retention.next_deadline()),
        ];
        let earliest = Monotonic::earliest(deadlines).filter(|_| self.stop_reason.is_none());
        if self.tier.is_in_use() { self.with_tier_deadline(earliest) } else { earliest }
    }

    #[inline]
    pub fn on_completion(&mut self, now: Now, completion: Completion, events: &mut Vec<LogEvent>) {
        let Some(purpose) = self.resources.requests.on_completion(now, completion.token) else { return };
        let is_gone = completion.result == Err(DeviceError::Gone);
        match (purpose, completion.result) {
            (Purpose::Read(target), _) => {
                self.reads.on_read(now, target, completion, &mut self.resources);
                self.scrub.notice(&self.resources.damage);
            }
            (Purpose::ReadAhead(span), _) => self.reads.on_read_ahead(now, span, completion, &mut self.resources),
            (Purpose::ScrubRead(_), _) => self.scrub.on_read(now, completion, &mut self.checkpointer),
            (Purpose::ClearingRead, _) => self.clearing.on_read(now, completion, &mut self.resources),
            (Purpose::CleanerRead(read), _) => self.cleaner.on_read(read, completion),
            (Purpose::CopyRead(read), _) => self.tier.reads_mut().on_read(read, completion),
            (Purpose::Eviction, _) => self.resources.page_cache.on_evicted(),
            (Purpose::Trim, _) => {
                self.resources.space.on_trimmed(now, &mut self.resources.requests);
                self.resources.backpressure.on_freed();
            }
            (purpose, Ok(())) => self.on_written(now, purpose),
            (purpose, Err(error)) => {
                if let Purpose::Commit { sequence } | Purpose::CommitFlush { sequence } = purpose {
                    self.resources.journal.commits_mut().on_failed(now, sequence, &mut self.resources.requests);
                }
                purpose.stop_reason(error).into_iter().for_each(|reason| self.stop_namespace(reason));
            }
        }
        if is_gone {
            self.stop_namespace(StopReason::Device(DeviceError::Gone));
        }
        self.resources.hand_out_events(events);
    }

    #[inline(always)]
    fn end_poll(&mut self, now: Now, plan: &mut Plan, events: &mut Vec<LogEvent>) {
        self.resources.requests.submit(now, plan);
        if !self.resources.events.is_empty() {
            events.append(&mut self.resources.events);
        }
    }

    fn on_written(&mut self, now: Now, purpose: Purpose) {
        let resources = &mut self.resources;
        match purpose {
            Purpose::Commit { sequence } => {
                if resources.journal.on_written(now, sequence, &mut resources.requests) {
                    self.acknowledgements.on_commit(now, resources);
                }
            }
            Purpose::CommitFlush { sequence } => {
                if resources.journal.on_flushed(now, sequence, &mut resources.requests) {
                    self.acknowledgements.on_commit(now, resources);
                }
            }
            Purpose::PeriodicFlush { sequence } => {
                resources.journal.commits_mut().on_periodic_flush(now, sequence);
                self.acknowledgements.on_flush(sequence, resources);
            }
            Purpose::DirectWrite(write, version) => self.appender.on_direct_written(write, version, resources),
            Purpose::CopyOut(write, index) => self.copy_out.on_written(write, index, resources),
            Purpose::Checkpoint => self.checkpointer.on_written(),
            Purpose::RingZeroes => self.ring_zeroes.on_written(resources),
            Purpose::CleanerWrite(_) | Purpose::CleanerFlush => self.cleaner.on_written(),
            Purpose::ScrubRepair(_) => self.scrub.on_written(now),
            Purpose::Withdrawal => {}
            Purpose::Clearing => self.clearing.on_written(now, resources),
            read_or_hint => unreachable!("the caller handles {read_or_hint:?}"),
        }
    }

    /// The namespace has failed on this core or on another. Nothing more is written (nvme/README.md rule 6).
    pub fn stop_namespace(&mut self, reason: StopReason) {
        if self.stop_reason.is_some() {
            return;
        }
        self.stop_reason = Some(reason);
        let Resources { partitions, journal, events, .. } = &mut self.resources;
        journal.fail();
        events.push(LogEvent::NamespaceStopped { reason });
        self.cleaner.on_namespace_stopped(events);
        for (slot, partition) in partitions.iter().filter(|(_, partition)| partition.durable_end() < partition.end()) {
            events.push(LogEvent::AppendFailed { slot, from: partition.durable_end() });
        }
    }

    /// Begins a clean stop: a last checkpoint, and a commit that marks the stop. Appends are refused from now on.
    /// `LogEvent::Stopped` is the end.
    pub fn stop(&mut self) {
        if !self.is_stopping {
            self.is_stopping = true;
            self.cleaner.stop();
            self.checkpointer.request_last();
            self.resources.backpressure.stop();
        }
    }

    /// The next request for the slab pool.
    #[inline]
    pub fn take_slab_request(&mut self) -> Option<SlabPoolRequest> {
        self.resources.space.take_request()
    }

    pub fn on_slab_reply(&mut self, now: Now, reply: SlabPoolReply) {
        let before = self.resources.space.level();
        self.resources.space.on_reply(now, &reply);
        self.clearing.on_slab_reply(now, &reply, &mut self.resources);
        if matches!(reply, SlabPoolReply::Level(SpaceLevel::Exhausted) | SlabPoolReply::Blocks { is_refused: true, .. })
        {
            self.retention.hasten(now);
        }
        match reply {
            SlabPoolReply::Level(level) if level > before => self.unused_blocks.hasten(&mut self.resources),
            SlabPoolReply::Blocks { is_refused: true, .. } => self.resources.backpressure.on_freed(),
            SlabPoolReply::Level(_) | SlabPoolReply::Blocks { .. } => self.resources.backpressure.on_slab(now),
            SlabPoolReply::Clear(_) => {}
        }
    }

    /// Appends a checked batch at the end of a log.
    #[inline]
    pub fn append_batch(
        &mut self,
        now: Now,
        slot: LogSlot,
        batch: &CheckedBatch<'_>,
        mode: AppendMode,
    ) -> Result<Appended, AppendError> {
        self.append(now, slot, (batch.header(), BatchSource::Borrowed(batch.bytes()), mode))
    }

    /// Returns a buffer in which to receive a request of `request_len` bytes. `batch` is the byte range of its
    /// batch for this partition. `None` if the store would copy the batch anyway, or has lent too much.
    pub fn lend_buffer(&mut self, partition: PartitionId, request_len: usize, batch: Range<usize>) -> Option<Buffer> {
        self.appender.lend(self.find(partition)?, request_len, batch, &self.resources)
    }

    /// As `append_batch`, for the checked batch with this header at byte `at` of a request. If the request is in a
    /// buffer of `lend_buffer`, a successful append may keep that buffer. Then `request` is empty.
    #[inline]
    pub fn append_from_request(
        &mut self,
        now: Now,
        slot: LogSlot,
        header: &BatchHeader,
        (request, at): (&mut BufferRef, usize),
        mode: AppendMode,
    ) -> Result<Appended, AppendError> {
        self.append(now, slot, (header, BatchSource::InRequest(request, at..at + header.size as usize), mode))
    }

    /// Returns how many batches were written from a buffer of `lend_buffer` since the last call.
    pub fn take_appends_in_place(&mut self) -> u64 {
        self.appender.take_in_place_count()
    }

    fn append(
        &mut self,
        now: Now,
        slot: LogSlot,
        batch: (&BatchHeader, BatchSource<'_>, AppendMode),
    ) -> Result<Appended, AppendError> {
        if self.is_stopping || self.stop_reason.is_some() {
            return Err(AppendError::Stopped);
        }
        if self.truncations.is_running(slot) {
            self.resources.backpressure.on_refused();
            return Err(AppendError::Pressure);
        }
        let result = self.appender.append_batch(now, slot, batch, &mut self.resources, &mut self.tail_cache);
        if result == Err(AppendError::Full) {
            self.was_full = true;
            self.checkpointer.reclaim(now, &self.resources);
        }
        result
    }

    /// Creates an empty partition. `created_at` is the offset of its creation in the metadata log.
    pub fn create(
        &mut self,
        now: Now,
        partition: PartitionId,
        created_at: i64,
        config: LogConfig,
    ) -> Result<LogSlot, ChangeError> {
        let slot = changes::create(&mut self.resources, now, partition, created_at)?;
        self.configure(slot, config)?;
        Ok(slot)
    }

    /// Deletes a partition. Its extents are freed when that is durable.
    pub fn delete(&mut self, slot: LogSlot) -> Result<(), ChangeError> {
        changes::delete(&mut self.resources, slot)?;
        self.truncations.cancel(slot);
        self.tier.on_deleted(slot);
        Ok(())
    }

    pub fn configure(&mut self, slot: LogSlot, config: LogConfig) -> Result<(), ChangeError> {
        self.acknowledgements.note_config(&config);
        let partition = self.resources.partitions.get_mut(slot).ok_or(ChangeError::Unknown)?;
        if config.compaction.is_some() && partition.config().compaction.is_none() {
            self.resources.space.reserves_mut().add_compacted(partition.compacted_bytes());
        }
        partition.configure(config);
        self.tier.on_configured(slot, partition);
        Ok(())
    }

    /// Lets the appends of a log use the internal reserve when those of other logs are refused.
    pub fn allow_reserve(&mut self, slot: LogSlot, reserve_use: ReserveUse) {
        if let Some(partition) = self.resources.partitions.get_mut(slot) {
            partition.allow_reserve(reserve_use);
        }
    }

    /// Makes a change, unless the partition is being truncated.
    fn change(&mut self, slot: LogSlot, change: JournalChange<'_>) -> Result<(), ChangeError> {
        if self.truncations.is_running(slot) {
            self.resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        changes::change(&mut self.resources, slot, change)
    }

    /// Notes that a leader epoch begins at the end of the log.
    pub fn start_epoch(&mut self, slot: LogSlot, epoch: LeaderEpoch, offset: Offset) -> Result<(), ChangeError> {
        let partition = self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if partition.epochs().latest().is_some_and(|last| epoch <= last.epoch) {
            return Err(ChangeError::StaleEpoch);
        }
        if offset != partition.end() {
            return Err(ChangeError::OutOfRange);
        }
        self.change(slot, JournalChange::EpochStarted { epoch, offset })
    }

    /// Moves the log start forward. `LogEvent::LogStartMoved` follows when that is durable.
    pub fn set_log_start(&mut self, slot: LogSlot, to: Offset) -> Result<(), ChangeError> {
        let partition = self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if to > partition.durable_end() {
            return Err(ChangeError::OutOfRange);
        }
        let log_start = partition.log_start();
        if to <= partition.durable_log_start() && self.resources.journal.is_idle() {
            self.resources.events.push(LogEvent::LogStartMoved { slot, to: partition.durable_log_start() });
            return Ok(());
        }
        // The record of the present log start may not be durable yet. This one will be durable after it.
        self.change(slot, JournalChange::LogStartMoved { to: to.max(log_start) })
    }

    /// The log has other replicas. It keeps in memory what makes a truncation above its high watermark fast.
    pub fn mark_replicated(&mut self, slot: LogSlot, catches_up: bool) {
        self.resources.partitions.get_mut(slot).into_iter().for_each(|log| log.mark_replicated(catches_up));
    }

    /// Removes all records, producers and leader epochs. The log continues at the offset, which may also lie before its
    /// start. `LogEvent::LogStartMoved` follows when that is durable.
    pub fn restart_at(&mut self, slot: LogSlot, at: Offset) -> Result<(), ChangeError> {
        if !self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?.may_restart_at(at) {
            self.resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        self.change(slot, JournalChange::Restarted { at })
    }

    /// Removes all records, and continues with this state. A crash leaves the old log, or the new one with its whole
    /// state. `LogEvent::LogStartMoved` follows when that is durable. A large state counts as a truncation meanwhile.
    /// After an error, the caller may try again with the same state.
    pub fn restart_with(&mut self, now: Now, slot: LogSlot, state: &mut RestartState) -> Result<(), ChangeError> {
        let Store { resources, reads, truncations, checkpointer, .. } = self;
        truncations.restart(slot, state, TruncationTurn::new(now, resources, reads, checkpointer))
    }

    /// Removes the records from an offset on, the batch that contains it, and the leader epochs that start there or later.
    /// An offset before the local start is out of range, because the log does not know the producers there.
    pub fn truncate(&mut self, now: Now, slot: LogSlot, to: Offset) -> Result<TruncateOutcome, ChangeError> {
        let Store { resources, reads, truncations, checkpointer, .. } = self;
        let outcome = truncations.start(slot, to, TruncationTurn::new(now, resources, reads, checkpointer));
        reads.poll(now, resources);
        outcome
    }

    /// Notes the partition's high watermark. The journal gets it from time to time.
    #[inline]
    pub fn record_high_watermark(&mut self, now: Now, slot: LogSlot, offset: Offset) {
        self.high_watermarks.advance(now, slot, offset, &mut self.resources.partitions);
    }

    /// Forgets producers that wrote nothing since `before`. Thousands of them take several turns.
    pub fn expire_producers(&mut self, now: Now, slot: LogSlot, before: WallMillis) {
        self.producer_expiry.begin(now, slot, before, &self.truncations, &mut self.resources);
    }

    pub fn repairs(&mut self) -> LogRepairs<'_> {
        let Store { resources, reads, truncations, checkpointer, scrub, .. } = self;
        LogRepairs::new(resources, reads, truncations, checkpointer, scrub)
    }

    /// Ends the suspicion that records are lost: the operator accepts the log as it is.
    pub fn accept_loss(&mut self, slot: LogSlot) -> Result<(), ChangeError> {
        let end = self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?.end();
        self.change(slot, JournalChange::LossAccepted { end })
    }

    /// Gives up ranges of an extent that cannot be read, for an operator. They hold whole batches and whole stretches.
    /// Readers skip them.
    pub fn give_up(&mut self, slot: LogSlot, tenancy: Tenancy, ranges: &[GivenUp]) -> Result<(), ChangeError> {
        let partition = self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        let extent = partition.parts().extent(tenancy).ok_or(ChangeError::Unknown)?;
        if ranges.iter().any(|range| range.from >= range.to || u64::from(range.to) > extent.state().len) {
            return Err(ChangeError::OutOfRange);
        }
        self.change(slot, JournalChange::GivenUp { tenancy, ranges: ranges.to_vec() })
    }

    /// Stores a snapshot of the node's view of the cluster, on core 0. `LogEvent::ViewSaved`
    /// follows when it is durable.
    pub fn save_view(&mut self, bytes: Vec<u8>, metadata_offset: i64) -> Result<(), ChangeError> {
        if self.resources.journal.has_ended() {
            return Err(ChangeError::Stopped);
        }
        if self.resources.shard != ShardId(0) {
            return Err(ChangeError::Unknown);
        }
        self.checkpointer.save_view(SavedView { metadata_offset, bytes });
        Ok(())
    }

    /// Looks for the log that the cleaner should clean next, at some logs in each turn. `LogEvent::Surveyed` follows.
    pub fn survey_logs(&mut self) {
        self.cleaner.survey(&mut self.resources);
    }

    /// Begins a pass over what `Partition::cleanable` allows now. `LogEvent::Cleaned` follows. Returns false if a pass
    /// is under way, the store stops, or the log has nothing to clean or is being truncated.
    pub fn clean(&mut self, now: Now, slot: LogSlot, options: PassOptions) -> bool {
        !self.truncations.is_running(slot) && self.cleaner.begin(now, slot, options, &self.resources)
    }

    /// Changes `PassOptions::bytes_per_second` of the pass under way.
    pub fn limit_cleaning(&mut self, bytes_per_second: Option<u64>) {
        self.cleaner.limit(bytes_per_second);
    }

    /// The next job of a pass, for a helper thread. The owner asks after each `poll_background`.
    #[inline]
    pub fn take_cleaner_job(&mut self) -> Option<Box<dyn Work>> {
        self.cleaner.take_job()
    }

    /// The job has run.
    pub fn on_cleaner_job(&mut self, work: Box<dyn Work>) {
        self.cleaner.on_job(work);
    }

    /// Asks for a checkpoint now.
    pub fn checkpoint(&mut self) {
        self.checkpointer.request();
    }

    /// Sets whether commits are written durably or followed by a flush, whichever the node has measured to be faster.
    pub fn set_durable_writes(&mut self, durable: bool) {
        self.resources.journal.commits_mut().set_durable_writes(durable);
    }
}
