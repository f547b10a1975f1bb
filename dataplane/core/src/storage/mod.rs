//! The partitions of one core, and the log that stores them.

pub(crate) mod assignments_in_progress;
pub(crate) mod cache_growth;
mod cleaner_orders;
pub(crate) mod cleaner_report;
pub(crate) mod device_requests;
mod ending;
mod examination;
pub(crate) mod following;
pub(crate) mod host_memory;
mod leader_report;
pub(crate) mod log_event_queue;
pub(crate) mod moves;
mod outputs;
pub(crate) mod partition_report;
pub(crate) mod scrub_report;
mod share_report;
mod store_report;
mod transaction_report;
pub(crate) mod unreadable;
mod wear_meter;

use crate::context::CoreContext;
use crate::drives::CoreDrive;
use crate::drives::services::DriveServices;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::{CleanerNews, CoreMessage, NodeMessage, StorageMessage};
use crate::storage::assignments_in_progress::{AssignmentsInProgress, LocalPartitions};
use crate::storage::cache_growth::CacheGrowth;
use crate::storage::cleaner_orders::{on_cleaner_order, tell_cleaner};
use crate::storage::cleaner_report::{count_pass, count_survey};
use crate::storage::ending::Ending;
use crate::storage::following::{FollowStep, Following};
use crate::storage::leader_report::count_leaders;
use crate::storage::log_event_queue::LogEventQueue;
use crate::storage::partition_report::PartitionReport;
use crate::storage::share_report::count_shares;
use crate::tier::TierConnection;
use arena::{Arena, Buffer};
use base::{CoreId, Monotonic, Now, PartitionId, RepeatedEvents, TopicId, Work};
use counters::{CoreCounters, Counter, Histogram};
use handoff::{Command, DirectAnswer, DirectAppend, DirectRequestId, DriveFacts};
use link::{ShareAnswer, TopicUsage};
use net::{StreamEvent, Streams};
use nvme_log::{LogEvent, PressureLevel, ReadError, SlabPoolReply, StopReason, Store};
use nvme_plan::{Completion, DeviceError, Plan};
use offload::Offload;
use partition::{JobId, PartitionCopies, Partitions};
use scrub_report::{ScrubReport, report_repaired, report_unrepaired};
use session::{ArrivingBatch, first_id_of};
use settings::BrokerSettings;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use view::View;

/// On a node with several drives, the assignments of the others wait so long for a drive that does not take its own.
const ASSIGNMENTS_WAIT_MAX: Duration = Duration::from_millis(100);

pub(crate) struct Storage {
    drive: CoreDrive,
    /// Only the first core of a drive has these.
    services: Option<Box<DriveServices>>,
    /// The memory of the store.
    arena: Arena,
    store: Store,
    partitions: Partitions,
    following: Following,
    /// `None` without tiered storage.
    tier: Option<Box<TierConnection>>,
    /// `None` if the caches have fixed sizes.
    cache_growth: Option<CacheGrowth>,
    /// What the store has told and the loop has not handled yet.
    events: LogEventQueue,
    /// Assignments that are not applied and durable yet.
    assignments: Option<AssignmentsInProgress>,
    /// They are confirmed then, even if the store has not taken them.
    assignments_due: Option<Monotonic>,
    report: Option<PartitionReport>,
    /// The number of the last request for a report.
    report_number: u64,
    scrub_report: ScrubReport,
    pressure: PressureLevel,
    watch: examination::DriveWatch,
    /// Keeps a full namespace from filling the log with warnings.
    refused_slabs: RepeatedEvents,
    ending: Ending,
}

impl Storage {
    /// `arena` is the memory of the store.
    pub(crate) fn new(mut drive: CoreDrive, mut store: Store, arena: &Arena, partitions: Partitions) -> Storage {
        if drive.is_absent {
            store.stop_namespace(StopReason::Device(DeviceError::Gone));
        }
        Storage {
            cache_growth: CacheGrowth::new(arena),
            services: drive.services.take().map(|seed| Box::new(DriveServices::new(Arc::clone(&drive.cores), *seed))),
            drive,
            arena: arena.clone(),
            store,
            partitions,
            following: Following::default(),
            tier: None,
            events: LogEventQueue::default(),
            assignments: None,
            assignments_due: None,
            report: None,
            report_number: 0,
            scrub_report: ScrubReport::default(),
            pressure: PressureLevel::None,
            watch: Default::default(),
            refused_slabs: RepeatedEvents::default(),
            ending: Ending::default(),
        }
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn serves(&self, partition: base::PartitionId) -> bool {
        self.partitions.has_replica(partition)
    }

    pub(crate) fn stored(&mut self) -> moves::Stored<'_> {
        moves::Stored { partitions: &mut self.partitions, store: &mut self.store }
    }

    pub(crate) fn following(&mut self) -> &mut Following {
        &mut self.following
    }

    pub(crate) fn connect_to_tier(&mut self, core: CoreId, socket: Option<PathBuf>) {
        let Some(path) = socket else { return };
        self.store.reserve_for_copies();
        self.tier = Some(Box::new(TierConnection::new(core, path)));
    }

    /// Returns whether the event is about a connection to a leader or to the tier process.
    #[inline]
    pub(crate) fn takes(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: &StreamEvent) -> bool {
        if let Some(tier) = &mut self.tier
            && tier.takes(core, &mut self.partitions, &mut self.store, event)
        {
            self.send_outputs(core);
            return true;
        }
        self.following.takes(core, event)
    }

    #[inline]
    pub(crate) fn send_to_tier(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if let Some(tier) = &mut self.tier {
            tier.send(core, &mut self.partitions);
            core.counters.add(Counter::RemoteFetchTimeouts, self.partitions.take_fetch_timeouts());
        }
    }

    /// Returns the work done.
    #[inline]
    pub(crate) fn follow(
        &mut self,
        step: FollowStep,
        core: &mut CoreContext<impl Streams, impl Offload>,
        view: &View,
    ) -> usize {
        if !self.following.is_active() && !self.partitions.has_follow_changes() {
            return 0;
        }
        let count = self.following.run(step, core, &mut self.partitions, &mut self.store, view);
        if self.partitions.has_fetch_news() || self.partitions.has_reports() {
            self.send_outputs(core);
        }
        count
    }

    pub(crate) fn scrub_report_mut(&mut self) -> &mut ScrubReport {
        &mut self.scrub_report
    }

    /// The outputs are sent with the next `send_outputs`.
    pub(crate) fn on_command(&mut self, now: Now, command: Command) {
        self.partitions.on_command(now, &mut self.store, command);
    }

    /// A buffer in which to receive the request, if the log can write the batch from there.
    pub(crate) fn lend_buffer(&mut self, batch: ArrivingBatch) -> Option<Buffer> {
        self.store.lend_buffer(batch.partition, batch.frame_len, batch.records)
    }

    /// Appends a batch for a session of this core.
    pub(crate) fn append_directly(&mut self, now: Now, append: DirectAppend) {
        self.partitions.append_directly(now, &mut self.store, append);
    }

    pub(crate) fn expire_directly(&mut self, now: Now, request: DirectRequestId, partition: PartitionId) {
        self.partitions.expire_directly(now, &mut self.store, request, partition);
    }

    /// Answers for the sessions of this core.
    pub(crate) fn direct_answers(&mut self) -> &mut Vec<DirectAnswer> {
        self.partitions.direct_answers()
    }

    /// Prepares the answer to DescribeLogDirs.
    pub(crate) fn describe_drive(&mut self) {
        let space = self.services.as_ref().map(|services| services.space()).unwrap_or_default();
        let index = self.drive.index;
        self.partitions.set_drive(DriveFacts { index, has_failed: false, total: space.capacity, usable: space.usable });
    }

    pub(crate) fn set_settings(&mut self, settings: BrokerSettings) {
        self.partitions.set_broker_settings(settings);
    }

    pub(crate) fn on_message(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, message: StorageMessage) {
        let now = core.now;
        match message {
            StorageMessage::Assign(assignments) => {
                let mut target = LocalPartitions { now, partitions: &mut self.partitions, store: &mut self.store };
                self.assignments_due = self.drive.has_others.then_some(now.monotonic + ASSIGNMENTS_WAIT_MAX);
                let set = self.assignments.insert(AssignmentsInProgress::begin(assignments, &mut target));
                // The last image may have waited for space. The partitions that this delta creates are new.
                if !set.is_image() {
                    self.partitions.repairs().end_unknown_loss(&mut self.store);
                }
            }
            StorageMessage::ReportPartitions { number } => {
                self.report = Some(PartitionReport::new(number));
                self.report_number = number;
                self.partitions.repairs().report_defects(&mut self.store);
                self.send_outputs(core);
            }
            StorageMessage::RepairOrder(order) => self.partitions.on_repair_order(now, &mut self.store, *order),
            StorageMessage::Copy(message) => {
                PartitionCopies::of(&mut self.partitions).on_message(now, &mut self.store, *message)
            }
            StorageMessage::SlabRequest(request) => {
                if let Some(services) = &mut self.services {
                    services.on_request(core, request);
                }
            }
            StorageMessage::Slabs(reply) => {
                if matches!(reply, SlabPoolReply::Blocks { is_refused: true, .. })
                    && self.refused_slabs.begins(now.monotonic, ())
                {
                    tracing::warn!(
                        directory_id = %self.drive.id,
                        "the namespace has no free blocks, so producers get KAFKA_STORAGE_ERROR when their partitions \
                         need more space; delete topics, lower retention, or enlarge data.size or the file system"
                    );
                }
                self.store.on_slab_reply(now, reply);
            }
            StorageMessage::DriveTurn => self.store.on_drive_turn(),
            StorageMessage::SaveView { bytes, metadata_offset } => {
                if let Err(error) = self.store.save_view(bytes, metadata_offset) {
                    tracing::warn!(%error, "cannot store the cluster's metadata; after a restart, clients wait for the control plane");
                }
            }
            StorageMessage::FlushMethod { durable_writes } => self.store.set_durable_writes(durable_writes),
            StorageMessage::RaiseDriveEpoch(epoch) => self.services.iter_mut().for_each(|it| it.raise_epoch(epoch)),
            StorageMessage::NamespaceStopped { reason } => self.store.stop_namespace(reason),
            StorageMessage::NoDriveLeft { reason } => self.ending.on_no_drive_left(now.monotonic, reason),
            StorageMessage::Cleaner(order) => on_cleaner_order(core, &mut self.store, order),
            StorageMessage::TransactionVerified { id, error_codes } => {
                self.partitions.on_verified(now, &mut self.store, id - first_id_of(core.id), &error_codes);
            }
            StorageMessage::ShareAnswer(ShareAnswer { id, result }) => {
                self.partitions.on_share_answer(
                    now,
                    &mut self.store,
                    ShareAnswer { id: id - first_id_of(core.id), result },
                );
            }
            StorageMessage::TierCall(call) => self.partitions.on_tier_call(now, &mut self.store, *call),
            StorageMessage::Cluster(news) => self.partitions.on_cluster_news(now, &mut self.store, news),
            StorageMessage::LinkDown => self.partitions.on_link_down(now, &mut self.store),
            StorageMessage::Refused(batch) => self.partitions.on_refused(now, *batch),
            StorageMessage::RefusalsSettled(batches) => self.partitions.on_refusals_settled(&batches),
            StorageMessage::Stop => {
                self.ending.begin_stop();
                self.services.iter_mut().for_each(|services| services.begin_stop());
                self.following.stop(&mut core.net);
                self.store.stop();
                self.report_stop(core);
            }
        }
    }

    /// A helper has measured a piece of the calibration.
    pub(crate) fn on_calibration_job(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        work: Box<dyn Work>,
    ) {
        if let Some(services) = &mut self.services {
            services.on_job(core, work);
        }
    }

    pub(crate) fn on_cleaner_job(&mut self, work: Box<dyn Work>) {
        self.store.on_cleaner_job(work);
    }

    /// Returns whether the caches shrink because the host is short of memory.
    pub(crate) fn on_cache_job(&mut self, work: Box<dyn Work>, cores: usize) -> bool {
        self.cache_growth.as_mut().is_some_and(|growth| growth.on_job(work, cores, &mut self.store))
    }

    /// The outputs of finished jobs are sent with the next `send_outputs`.
    pub(crate) fn on_job(&mut self, now: Now, id: JobId, work: Box<dyn Work>) {
        self.partitions.on_work(now, &mut self.store, id, work);
    }

    #[inline]
    pub(crate) fn on_completion(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, completion: Completion) {
        if !DriveServices::owns(completion.token) {
            return self.store.on_completion(core.now, completion, self.events.newest());
        }
        if let Some(Err(reason)) = self.services.as_mut().map(|it| it.on_completion(core, &completion)) {
            self.store.stop_namespace(reason);
        }
        // The store may have stopped before the update of the superblock was complete.
        self.report_stop(core);
    }

    fn report_stop(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let is_updating = self.services.as_ref().is_some_and(|services| services.is_updating());
        self.ending.report(core, is_updating, self.has_lost_drive());
    }

    pub(crate) fn services(&mut self) -> Option<&mut DriveServices> {
        self.services.as_deref_mut()
    }

    /// Puts the next journal commit and reads into the plan. Followers may read that commit while it is written.
    /// Share partitions write the acknowledgements of the turn.
    #[inline]
    pub(crate) fn poll(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, plan: &mut Plan) {
        self.store.poll(core.now, plan, self.events.newest());
        if self.partitions.wake_followers(core.now, &mut self.store) {
            self.send_outputs(core);
        }
        if self.partitions.has_share_calls() {
            self.send_share_calls(core);
        }
        if let Some(services) = &mut self.services
            && services.next_deadline().is_some_and(|at| at <= core.now.monotonic)
        {
            services.poll(core, &self.arena, plan, self.ending.stopped_at().is_some());
        }
    }

    /// As with forwarded requests, the id of a call names the core that waits for the answer.
    #[inline(never)]
    fn send_share_calls(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let mut calls = self.partitions.take_share_calls(core.now, &mut self.store);
        calls.iter_mut().for_each(|call| call.id += first_id_of(core.id));
        if !calls.is_empty() {
            core.send_to_node(NodeMessage::ShareCalls(calls));
        }
        self.send_outputs(core);
    }

    pub(crate) fn poll_background(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, plan: &mut Plan) {
        if let Some(work) = self.cache_growth.as_mut().and_then(|it| it.poll(core.now.monotonic, &mut self.store)) {
            core.jobs.submit(core.now.monotonic, JobOwner::CacheGrowth, work);
        }
        self.store.poll_background(core.now, plan, self.events.newest());
        if let Some(work) = self.store.take_cleaner_job() {
            core.jobs.submit(core.now.monotonic, JobOwner::Cleaner, work);
        }
    }

    /// The next event of the log within the turn's budget. It tells the partitions of durable appends by itself.
    #[inline]
    pub(crate) fn next_event(&mut self, now: Now, budget: &mut usize) -> Option<LogEvent> {
        if self.events.is_empty() {
            return None;
        }
        while let Some(log) = self.events.pop_durable(budget) {
            self.partitions.on_durable(now, &mut self.store, log);
        }
        self.events.pop_within(budget)
    }

    pub(crate) fn on_event(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: LogEvent) {
        match &event {
            LogEvent::Committed { bytes, took, .. } => {
                self.watch.on_committed(*took);
                let page = core.counters.page();
                page.add(Counter::Commits, 1);
                page.add(Counter::ProduceInPlace, self.store.take_appends_in_place());
                page.add(Counter::CommitBytes, *bytes as u64);
                page.record(Histogram::Commit, *took + core.watchdog.elapsed());
            }
            LogEvent::ReadDone { result: Err(ReadError::Corrupt), .. } => core.counters.add(Counter::ReadsCorrupt, 1),
            LogEvent::DamageChanged { slot } => self.scrub_report.on_changed(&core.counters, &self.store, *slot),
            LogEvent::Deleted { partition } => self.scrub_report.count(&core.counters, *partition, &[]),
            LogEvent::Room => self.following.on_room(),
            _ => {}
        }
        match event {
            LogEvent::NamespaceStopped { reason } => {
                self.following.stop(&mut core.net);
                self.ending.on_namespace_stopped(core, &self.drive, reason);
                // A failed drive gets no further request.
                self.services.take_if(|_| self.drive.has_others);
                self.report_stop(core);
                self.partitions.on_log_event(core.now, &mut self.store, event);
            }
            LogEvent::Pressure { level } => self.pressure = level,
            LogEvent::Surveyed(survey) => {
                count_survey(&core.counters, &survey);
                tell_cleaner(core, CleanerNews::Surveyed(survey.dirtiest));
            }
            LogEvent::Cleaned { partition, result } => {
                count_pass(&core.counters, &result);
                core.counters.set(Counter::CleanerRunningPasses, 0);
                tell_cleaner(core, CleanerNews::PassEnded { partition, result: Box::new(result) });
            }
            LogEvent::Scrubbed { bytes } => core.counters.add(Counter::ScrubReadBytes, bytes),
            LogEvent::Evicted { segments } => core.counters.add(Counter::EvictedSegments, segments),
            LogEvent::ScrubEnded { began } => self.scrub_report.on_cycle_ended(&core.counters, began),
            LogEvent::Repaired { class } => report_repaired(&core.counters, class),
            LogEvent::Unrepaired { class } => report_unrepaired(&core.counters, class),
            LogEvent::ViewSaved { .. } => {}
            LogEvent::Stopped => {
                self.ending.on_store_stopped();
                self.report_stop(core);
            }
            other => self.partitions.on_log_event(core.now, &mut self.store, other),
        }
    }

    pub(crate) fn send_outputs(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        outputs::send(core, self.partitions.outputs(), self.report_number, self.drive.id);
    }

    /// Asks the first core of the drive for free slabs, gives slabs back, and tells the core that is next on the drive.
    pub(crate) fn send_store_requests(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if let Some(next) = self.store.take_drive_turn() {
            core.mesh.send(self.drive.core(next), CoreMessage::Storage(StorageMessage::DriveTurn));
        }
        while let Some(request) = self.store.take_slab_request() {
            core.mesh.send(self.drive.cores[0], CoreMessage::Storage(StorageMessage::SlabRequest(request)));
        }
    }

    /// Applies some of the new assignments. Returns how many.
    pub(crate) fn apply_assignments(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> usize {
        let Some(assignments) = self.assignments.as_mut().filter(|assignments| !assignments.is_applied()) else {
            return 0;
        };
        let mut target = LocalPartitions { now: core.now, partitions: &mut self.partitions, store: &mut self.store };
        let count = assignments.apply_some(&mut target);
        self.send_outputs(core);
        count
    }

    /// Tells core 0 when all assignments are applied and the store had room for their records. The journal has these
    /// records before those of any later append, so nobody can act on an assignment that a power cut then undoes.
    /// It also waits until removals are durable, because the control plane forgets a removal that is confirmed.
    /// One of several drives may miss a removal: the next start deletes its stray partition.
    pub(crate) fn confirm_assignments(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let Storage { partitions, store, .. } = self;
        let is_overdue =
            self.assignments_due.is_some_and(|due| due <= core.now.monotonic || store.stop_reason().is_some());
        let is_done = |set: &mut AssignmentsInProgress| {
            let is_stored = set.is_applied() && partitions.waiting_assignments() == 0;
            (is_stored && partitions.repairs().end_unknown_loss(store)) || (set.is_applied() && is_overdue)
        };
        if let Some(done) = self.assignments.take_if(is_done) {
            self.assignments_due = None;
            self.services.iter_mut().for_each(|services| services.allow_calibration());
            core.send_to_node(NodeMessage::AssignmentsApplied { core: core.id, number: done.number() });
        }
    }

    /// Sends the next part of a report that core 0 has asked for. Returns the work done.
    pub(crate) fn report_partitions(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> usize {
        let Some(report) = self.report.take() else { return 0 };
        let (part, rest) = report.next_part(core.id, self.drive.id, &self.store, &self.partitions);
        self.report = rest;
        core.send_to_node(part);
        1
    }

    /// See `Partitions::measure`.
    pub(crate) fn measure(&mut self, slot: usize) -> (Vec<(TopicId, TopicUsage)>, Option<usize>) {
        // The replicas of a failed drive may be on other drives now.
        if self.has_lost_drive() { (Vec::new(), None) } else { self.partitions.measure(&self.store, slot) }
    }

    pub(crate) fn take_produced(&mut self) -> Vec<(TopicId, TopicUsage)> {
        self.partitions.take_produced()
    }

    pub(crate) fn on_time(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.partitions.on_time(core.now, &mut self.store);
        self.send_outputs(core);
    }

    /// Called when the device is lost, or a write or flush of a superblock fails.
    pub(crate) fn stop_namespace(&mut self, reason: StopReason) {
        self.store.stop_namespace(reason);
    }

    /// Whether the producers of this core have to wait for the journal. They never wait for one of several drives,
    /// because they may write to the others.
    #[inline]
    pub(crate) fn holds_producers(&self) -> bool {
        self.pressure != PressureLevel::None && !self.drive.has_others
    }

    fn has_lost_drive(&self) -> bool {
        self.drive.has_others && self.store.stop_reason().is_some()
    }

    pub(crate) fn ending(&self) -> &Ending {
        &self.ending
    }

    /// Whether there are assignments or a report to go on with.
    pub(crate) fn has_assignments(&self) -> bool {
        self.assignments.is_some() || self.report.is_some()
    }

    /// Whether the next turn has work though nothing arrives.
    pub(crate) fn has_work(&self) -> bool {
        let goes_on = |assignments: &AssignmentsInProgress| {
            !assignments.is_applied() || self.partitions.waiting_assignments() == 0
        };
        !self.events.is_empty()
            || (self.store.needs_another_turn() && !self.has_lost_drive())
            || self.report.is_some()
            || self.assignments.as_ref().is_some_and(goes_on)
    }

    /// Whether the log has nothing to do until a request completes or somebody calls it. If not, a turn that did
    /// something is followed by another one.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.store.is_at_rest() || self.has_lost_drive()
    }

    /// When `on_time` has something to do.
    pub(crate) fn next_timer(&self) -> Option<Monotonic> {
        self.partitions.next_deadline()
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let look = self.cache_growth.as_ref().and_then(CacheGrowth::next_deadline);
        Monotonic::earliest([
            self.store.next_deadline(),
            self.partitions.next_deadline(),
            self.following.next_deadline(),
            self.tier.as_ref().and_then(|tier| tier.next_deadline()),
            look,
            self.services.as_ref().and_then(|services| services.next_deadline()),
            self.assignments_due,
            self.ending.failed().map(|(ends_at, _)| ends_at),
        ])
    }

    pub(crate) fn set_gauges(&self, counters: &CoreCounters) {
        count_leaders(counters, self.partitions.leader_metrics());
        count_shares(counters, self.partitions.share_counts());
        self.following.set_gauges(counters);
        store_report::set_gauges(counters, &self.store, &self.partitions);
    }

    /// One of several drives must not keep the requests of its producers in memory while it hangs. Returns whether it does.
    pub(crate) fn look_for_hang(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> bool {
        let hangs = self.drive.has_others && !self.has_lost_drive() && self.watch.hangs(&self.store);
        if hangs {
            self.partitions.refuse_blocked(core.now, &mut self.store);
            self.send_outputs(core);
        }
        hangs
    }

    /// Answers `CoreMessage::Examine`.
    pub(crate) fn examine(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.watch.report(core, &mut self.store, &self.partitions, self.pressure, self.services.as_deref());
    }
}
