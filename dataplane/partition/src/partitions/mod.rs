//! All partitions of one core. `Partitions` hands each input (a command, an assignment, an event of the store, a
//! finished job, a timer) to the component that it concerns, and collects the outputs.

pub(crate) mod copies;
pub(crate) mod moving;
mod roles;
mod usage;

use crate::changes::delete_records::Deletions;
use crate::changes::retention_report::RetentionReport;
use crate::changes::retries::Retry;
use crate::changes::settings_updates::SettingsUpdates;
use crate::copying::futures::FutureReplicas;
use crate::copying::sources::CopySources;
use crate::effects::{Context, Effects, JobId, JobOwner, PartitionOutputs, Timer};
use crate::fetch::FetchRequest;
use crate::fetch::publishing::{check_published, publish, publish_records};
use crate::fetch::read_window::WindowRequest;
use crate::fetch::recent_records::answer_at_once;
use crate::fetch::waiting_fetches::{Change, WaitingFetches};
use crate::follower::{FollowChange, FollowedLeaders};
use crate::leader::catch_ups::CatchUps;
use crate::leader::throttling::serve_held;
use crate::leader::{Leader, tell_offsets};
use crate::pace::throttle::ReplicationThrottles;
use crate::partition_table::PartitionTable;
use crate::produce::append::Appender;
use crate::produce::append_queue::ProduceId;
use crate::produce::coordinator_append::on_coordinator_append;
use crate::produce::{on_direct_append, on_note_refusals, on_produce, on_verified, restore};
use crate::producers::producer_expiry::ProducerExpiry;
use crate::read::describe::{on_describe_logs, on_describe_producers, on_epoch_ends};
use crate::read::list_offsets::OffsetLookup;
use crate::read::read_requests::{ReadRequest, ReadRequests};
use crate::repair::replica_repair::ReplicaRepair;
use crate::sharing::acquire::AcquireRequest;
use crate::sharing::coordinator_commands::{on_list_ends, on_prune};
use crate::sharing::shares::Shares;
use crate::sharing::start_lookup::StartLookup;
use crate::tiering::copy_source::CopyReads;
use crate::tiering::steps::TierSteps;
use crate::tokens::{PartitionToken, ReadOwner, RequestToken};
use crate::transactions::markers::{on_markers_deadline, on_write_markers};
use base::{CoreId, Monotonic, NodeId, Now, PartitionId, SortedMap, TopicId, Work};
use batch::long_check::LongCheck;
use handoff::{
    Command, DirectAnswer, DirectAppend, DirectRequestId, DriveFacts, Fetch, Internal, ReaderKind, RefusedBatch,
};
use link::{RepairOrder, ShareAnswer, ShareCall, TopicUsage};
use nvme_log::{LogEvent, LogSlot, Store};
use settings::BrokerSettings;
use share::{ShareCounts, SharePartitions};
use std::any::Any;
use std::ops::Range;
use tier_link::{RemoteAnswer, RemoteError};
use usage::UsageCollector;

/// Timers that one call handles.
const TIMERS_PER_TURN: usize = 256;

#[derive(Clone, Debug)]
pub struct PartitionOptions {
    pub node: NodeId,
    pub core: CoreId,
    /// The core that holds the link to the control plane. Answers for coordinators go there.
    pub link_core: CoreId,
    /// The most bytes that one compressed batch may inflate to.
    pub inflate_max: usize,
    /// The memory for share partitions.
    pub share_budget: usize,
    /// All cores of a node get the same.
    pub throttles: ReplicationThrottles,
}

pub struct Partitions {
    node: NodeId,
    core: CoreId,
    table: PartitionTable,
    appender: Appender,
    reads: ReadRequests,
    waiting_fetches: WaitingFetches,
    deletions: Deletions,
    retention_report: RetentionReport,
    tier_steps: TierSteps,
    copy_reads: CopyReads,
    shares: Shares,
    followed: FollowedLeaders,
    /// The replicas that have a defect or are withdrawn.
    repairs: SortedMap<PartitionId, ReplicaRepair>,
    leader: Leader,
    throttles: ReplicationThrottles,
    throttle_releases: u64,
    settings: SettingsUpdates,
    producer_expiry: ProducerExpiry,
    effects: Effects,
    futures: FutureReplicas,
    sources: CopySources,
    drive: DriveFacts,
    /// Orders for replicas that have no log yet.
    early_orders: SortedMap<PartitionId, RepairOrder>,
    /// The number of the last image of assignments.
    image: u64,
    /// Removals that are not durable. If the namespace stops, they never will be.
    unrecorded_removals: usize,
    /// The number of partitions that this node leads.
    leaders: usize,
    /// The namespace has stopped, and with it all partitions.
    stopped: bool,
    usage: UsageCollector,
    /// Answers of the tier process to followers.
    tier_answers: Vec<(u64, Result<RemoteAnswer, RemoteError>)>,
    /// Holds expired timers. The memory is reused.
    expired: Vec<Timer>,
}

impl Partitions {
    pub fn new(now: Now, options: PartitionOptions, broker: BrokerSettings) -> Partitions {
        let mut effects = Effects::new(now, options.link_core, CatchUps::new(options.throttles.leader()));
        effects.remote_waits().set(&broker);
        Partitions {
            node: options.node,
            core: options.core,
            table: PartitionTable::default(),
            appender: Appender::new(&broker),
            reads: ReadRequests::default(),
            waiting_fetches: WaitingFetches::default(),
            shares: Shares::new(options.share_budget),
            deletions: Deletions::default(),
            retention_report: RetentionReport::default(),
            tier_steps: TierSteps::default(),
            copy_reads: CopyReads::default(),
            followed: FollowedLeaders::default(),
            repairs: SortedMap::new(),
            leader: Leader::new(&broker),
            throttles: options.throttles,
            throttle_releases: 0,
            producer_expiry: ProducerExpiry::new(now, &broker, &mut effects),
            settings: SettingsUpdates::new(broker, options.inflate_max),
            effects,
            futures: FutureReplicas::default(),
            sources: CopySources::default(),
            drive: DriveFacts::default(),
            early_orders: SortedMap::new(),
            image: 0,
            unrecorded_removals: 0,
            leaders: 0,
            stopped: false,
            usage: UsageCollector::default(),
            tier_answers: Vec::new(),
            expired: Vec::new(),
        }
    }

    /// Lets sampled batches tell their times more exactly than the turns do. `clock` counts like `Now::monotonic`.
    pub fn set_sample_clock(&mut self, clock: fn() -> u64) {
        self.appender.set_sample_clock(clock);
    }

    /// Begins a command. Its outcome comes now or later.
    pub fn on_command(&mut self, now: Now, store: &mut Store, command: Command) {
        let Partitions { table, appender, effects, .. } = self;
        let context = &mut Context { now, store, effects };
        match command {
            Command::Produce(produce) => {
                context.effects.clients().note(now.monotonic);
                on_produce(context, table, appender, produce);
            }
            Command::NoteRefusals(refusals) => on_note_refusals(context, appender, refusals),
            Command::Fetch(fetch) => self.on_fetch(now, store, fetch),
            Command::ReadWindow(window) => self.read(now, store, ReadRequest::Window(WindowRequest::new(window))),
            Command::Cancel(request_id) => {
                self.waiting_fetches.end(table, request_id);
                self.reads.cancel_wait(request_id);
            }
            Command::FollowerAlive { node, max_wait } => self.leader.on_follower_alive(now.monotonic, node, max_wait),
            Command::ListOffsets(list) => {
                let lookup = OffsetLookup::new(store, table, list);
                self.read(now, store, ReadRequest::ListOffsets(lookup));
            }
            Command::EpochEnds(ends) => on_epoch_ends(context, table, ends),
            Command::DeleteRecords(delete) => self.deletions.on_delete_records(context, table, delete),
            Command::DescribeProducers(describe) => on_describe_producers(context, table, describe),
            Command::DescribeLogs(describe) => on_describe_logs(context, table, &self.futures, self.drive, describe),
            Command::Share(command) => {
                self.shares.tell(context, table, |shares, now, logs| shares.on_command(now, logs, command))
            }
            Command::ShareAcquire(command) => {
                effects.clients().note(now.monotonic);
                self.read(now, store, ReadRequest::ShareAcquire(Box::new(AcquireRequest::new(self.core, command))));
            }
            Command::Internal(Internal::ListEnds { id, partitions }) => on_list_ends(effects, table, id, partitions),
            Command::Internal(Internal::Prune { partition, expected_epoch, before }) => {
                on_prune(store, table, partition, expected_epoch, before);
            }
            Command::Internal(Internal::Append(append)) => on_coordinator_append(context, table, appender, append),
            Command::Internal(Internal::Read(read)) => self.read(now, store, ReadRequest::Coordinator(read.into())),
            Command::Internal(Internal::WriteMarkers(markers)) => on_write_markers(context, table, appender, markers),
        }
    }

    /// The transaction coordinator has answered the `Verification` with this number: one of Kafka's error codes for
    /// each partition. Without codes, no answer will come.
    pub fn on_verified(&mut self, now: Now, store: &mut Store, number: u64, error_codes: &[i16]) {
        let Partitions { table, appender, effects, .. } = self;
        on_verified(&mut Context { now, store, effects }, table, appender, number, error_codes);
    }

    /// The partitions of some core have reported this batch with `PartitionNotice::Refused`.
    pub fn on_refused(&mut self, now: Now, batch: RefusedBatch) {
        self.appender.refused.note(now.monotonic, batch);
    }

    /// The partitions of some core have reported these batches with `PartitionNotice::RefusalsSettled`.
    pub fn on_refusals_settled(&mut self, batches: &[RefusedBatch]) {
        self.appender.refused.forget(batches);
    }

    /// The control plane is gone, and answers no `Verification` and no `ShareCall` that it got.
    pub fn on_link_down(&mut self, now: Now, store: &mut Store) {
        self.repairs().forget_orders(store);
        self.early_orders.clear();
        let context = &mut Context { now, store, effects: &mut self.effects };
        self.shares.tell(context, &self.table, SharePartitions::on_link_down);
        for number in self.appender.parked.open_questions() {
            self.on_verified(now, store, number, &[]);
        }
    }

    #[inline]
    pub fn has_share_calls(&self) -> bool {
        self.shares.partitions().has_calls()
    }

    /// Calls for one message to the control plane. The caller takes them once in a turn, after its commands.
    pub fn take_share_calls(&mut self, now: Now, store: &mut Store) -> Vec<ShareCall> {
        let context = &mut Context { now, store, effects: &mut self.effects };
        self.shares.tell(context, &self.table, |shares, now, logs| {
            shares.begin_calls(now, logs);
            std::mem::take(&mut shares.outputs().calls)
        })
    }

    pub fn on_share_answer(&mut self, now: Now, store: &mut Store, answer: ShareAnswer) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        let searches = self.shares.tell(context, &self.table, |shares, now, logs| {
            shares.on_answer(now, logs, answer);
            std::mem::take(&mut shares.outputs().searches)
        });
        for search in searches {
            let lookup = StartLookup::new(now, store, &self.table, search);
            self.read(now, store, ReadRequest::ShareStart(lookup));
        }
    }

    pub fn share_counts(&self) -> ShareCounts {
        self.shares.partitions().counts()
    }

    /// Appends a batch for a session of this core. The answer comes through `direct_answers`.
    pub fn append_directly(&mut self, now: Now, store: &mut Store, append: DirectAppend) {
        let Partitions { table, appender, effects, .. } = self;
        let context = &mut Context { now, store, effects };
        context.effects.clients().note(now.monotonic);
        on_direct_append(context, table, appender, append);
        appender.run_checks(context, table);
    }

    /// A request with such a batch in this partition waits for replicas no longer.
    pub fn expire_directly(&mut self, now: Now, store: &mut Store, request: DirectRequestId, partition: PartitionId) {
        let Partitions { table, appender, effects, .. } = self;
        if let Some((_, partition)) = table.find_mut(partition) {
            appender.expire(&mut Context { now, store, effects }, partition, ProduceId::Direct(request));
        }
    }

    /// Answers to the batches of `append_directly`. The caller takes them out.
    pub fn direct_answers(&mut self) -> &mut Vec<DirectAnswer> {
        self.effects.direct_answers()
    }

    #[inline]
    pub fn on_log_event(&mut self, now: Now, store: &mut Store, event: LogEvent) {
        match event {
            LogEvent::Durable { slot, .. } => self.on_durable(now, store, slot),
            LogEvent::AppendFailed { slot, .. } => {
                if let Some(token) = self.table.token_of_log(slot) {
                    self.fail(now, store, token);
                }
            }
            LogEvent::ReadDone { ticket, result } => {
                if let Some((owner, piece)) = self.effects.finish_read(ticket)
                    && self.reads.on_read(owner, piece, result)
                {
                    self.continue_entry(now, store, owner);
                }
            }
            LogEvent::LogStartMoved { slot, to } => self.on_log_start_moved(now, store, slot, to),
            LogEvent::LogStartStaged { slot } => {
                if let Some(partition) = self.table.token_of_log(slot).and_then(|token| self.table.get(token)) {
                    publish(store, &mut self.effects, partition);
                }
            }
            LogEvent::Expired { slot, records } => {
                if let Some(partition) = self.table.token_of_log(slot).and_then(|token| self.table.get(token)) {
                    self.retention_report.on_expired(now, &mut self.effects, &partition.replica, &records);
                }
            }
            LogEvent::SegmentRead { ticket, result } => {
                let context = &mut Context { now, store, effects: &mut self.effects };
                if let Some(result) = self.sources.on_producers(context, ticket, result) {
                    self.copy_reads.on_read(context, &self.table, ticket, result);
                }
            }
            LogEvent::NamespaceStopped { .. } => self.on_namespace_stopped(now, store),
            LogEvent::Deleted { .. } => self.unrecorded_removals -= 1,
            LogEvent::Room => {
                if self.effects.retries.on_room() {
                    self.retry_some(now, store);
                }
            }
            LogEvent::DamageChanged { slot } | LogEvent::Truncated { slot, .. } => {
                self.repairs().on_log_changed(store, slot)
            }
            LogEvent::Surveyed(_)
            | LogEvent::Cleaned { .. }
            | LogEvent::Unreadable { .. }
            | LogEvent::Damaged { .. }
            | LogEvent::Repaired { .. }
            | LogEvent::Unrepaired { .. }
            | LogEvent::Scrubbed { .. }
            | LogEvent::Evicted { .. }
            | LogEvent::ScrubEnded { .. }
            | LogEvent::Committed { .. }
            | LogEvent::ViewSaved { .. }
            | LogEvent::Pressure { .. }
            | LogEvent::Stopped => {}
        }
    }

    /// The same for `LogEvent::Durable`.
    #[inline]
    pub fn on_durable(&mut self, now: Now, store: &mut Store, log: LogSlot) {
        if let Some(token) = self.table.token_of_log(log) {
            self.advance(now, store, token);
        }
    }

    /// A helper thread has finished a job.
    pub fn on_work(&mut self, now: Now, store: &mut Store, id: JobId, work: Box<dyn Work>) {
        match self.effects.finish_job(id) {
            Some(JobOwner::CheckBatch(batch)) => {
                let check: Box<LongCheck> = (work as Box<dyn Any>).downcast().expect("the job is a check");
                let context = &mut Context { now, store, effects: &mut self.effects };
                self.appender.checks_mut().on_job_finished();
                self.appender.on_checked(context, &mut self.table, batch, check.into_outcome());
            }
            Some(JobOwner::CheckRestore(append)) => {
                let context = &mut Context { now, store, effects: &mut self.effects };
                restore::on_checked(context, &mut self.table, &mut self.appender, append, work);
            }
            Some(JobOwner::FindTime(owner)) => {
                self.reads.on_job(owner, work);
                self.continue_entry(now, store, owner);
            }
            None => {}
        }
    }

    /// Handles expired timers, and continues with long checks and long lists of waiting fetches.
    pub fn on_time(&mut self, now: Now, store: &mut Store) {
        if cfg!(debug_assertions) {
            self.table.iter_from(0).take(64).for_each(|(_, partition)| check_published(store, partition));
        }
        self.appender.run_checks(&mut Context { now, store, effects: &mut self.effects }, &mut self.table);
        self.appender.checks_mut().end_turn();
        self.waiting_fetches.continue_work(store, &mut self.table);
        let mut expired = std::mem::take(&mut self.expired);
        self.effects.take_expired_timers(now, TIMERS_PER_TURN, &mut expired);
        for timer in expired.drain(..) {
            let Partitions { table, appender, effects, settings, deletions, leader, .. } = self;
            let context = &mut Context { now, store, effects };
            match timer {
                Timer::ProduceDeadline(request) => appender.on_produce_deadline(context, table, request),
                Timer::CoordinatorAppendDeadline(request) => appender.on_coordinator_deadline(effects, table, request),
                Timer::MarkersDeadline(request) => on_markers_deadline(context, table, appender, request),
                Timer::ContinueRestores => restore::on_next_turn(context, table, appender),
                Timer::VerificationDeadline(number) => on_verified(context, table, appender, number, &[]),
                Timer::DeleteRecordsDeadline(request) => deletions.on_deadline(effects, table, leader.peers(), request),
                Timer::ContinueSearch(owner) => self.continue_entry(now, store, owner),
                Timer::ReportRetention => self.retention_report.end_period(),
                Timer::ExpireProducers => {
                    appender.expire_refusals(now.monotonic);
                    self.producer_expiry.check_some(context, table, &mut appender.guards, settings.broker());
                }
                Timer::WatchTransactions => {
                    let timeout_max_ms = settings.broker().typed().transaction_max_timeout_ms;
                    appender.transaction_watch.look_at_some(context, table, timeout_max_ms);
                }
                Timer::UpdateSettings => settings.update_some(context, table),
                Timer::Shares => self.shares.on_timer(context, table),
                Timer::TierCalls => self.on_tier_timer(now, store),
                Timer::FetchDelayed(request) => self.reads.on_fetch_delayed(effects, request),
                Timer::RepeatFetch(request_id, index) => effects.repeat_fetch(request_id, index),
                Timer::ServeHeld => serve_held(context),
                Timer::UpdateThrottles => self.throttles.set_rates(now.monotonic, settings.broker()),
                Timer::Review => self.review_some(now, store),
                Timer::Announce => _ = self.wake_followers(now, store),
                Timer::RetryRefused => self.retry_some(now, store),
                Timer::FeedCopies => {
                    self.sources.on_timer();
                    self.feed_copies(now, store);
                }
                Timer::FillFutures => {
                    self.futures.on_timer();
                    self.fill_futures(now, store);
                }
            }
        }
        self.expired = expired;
    }

    /// When `on_time` has to be called next.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let goes_on = self.waiting_fetches.has_work() || self.appender.checks().has_work() || self.has_share_calls();
        if goes_on { Some(Monotonic::ZERO) } else { self.effects.next_deadline() }
    }

    /// The caller empties the outputs after each batch of inputs.
    #[inline]
    pub fn outputs(&mut self) -> &mut PartitionOutputs {
        self.waiting_fetches.send_news(&mut self.effects);
        self.effects.outputs()
    }

    /// The settings of all topics follow from these, apart from what topics set themselves.
    pub fn set_broker_settings(&mut self, broker: BrokerSettings) {
        self.appender.set_verifies(broker.typed().transaction_partition_verification_enable);
        self.effects.remote_waits().set(&broker);
        self.effects.set_timer(Monotonic::ZERO, Timer::UpdateThrottles);
        self.settings.set_broker(broker, &self.table, &mut self.effects);
    }

    pub fn broker_settings(&self) -> &BrokerSettings {
        self.settings.broker()
    }

    pub fn has_follow_changes(&self) -> bool {
        self.followed.has_changes()
    }

    /// Any input may cause such changes. The caller takes them before it uses a `FollowedLog` again.
    pub fn take_follow_changes(&mut self) -> Vec<FollowChange> {
        self.followed.take_changes()
    }

    /// Tells what DescribeLogDirs says about the drive of this core.
    pub fn set_drive(&mut self, drive: DriveFacts) {
        self.drive = drive;
    }

    /// The number of partitions that this core leads.
    pub fn leader_count(&self) -> usize {
        if self.stopped { 0 } else { self.leaders }
    }

    /// Commands without an outcome.
    pub fn pending(&self) -> usize {
        self.appender.requests.len() + self.appender.markers.len() + self.reads.len() + self.deletions.len()
    }

    /// Fetches that wait for records.
    pub fn waiting_fetches(&self) -> usize {
        self.waiting_fetches.len()
    }

    fn on_fetch(&mut self, now: Now, store: &mut Store, mut fetch: Fetch) {
        if let ReaderKind::Follower(follower) = fetch.reader {
            self.count_fetch(now, store, follower, &fetch);
            let context = &mut Context { now, store, effects: &mut self.effects };
            if answer_at_once(context, self.core, &self.table, follower, &mut fetch) {
                return;
            }
        } else {
            self.effects.clients().note(now.monotonic);
        }
        self.read(now, store, ReadRequest::Fetch(FetchRequest::new(self.core, fetch)));
    }

    /// Begins a request that reads records.
    fn read(&mut self, now: Now, store: &mut Store, request: ReadRequest) {
        let (token, entries) = self.reads.add(request);
        self.continue_read(now, store, token, entries);
    }

    fn continue_entry(&mut self, now: Now, store: &mut Store, owner: ReadOwner) {
        self.continue_read(now, store, owner.request, owner.entry..owner.entry + 1);
    }

    fn continue_read(&mut self, now: Now, store: &mut Store, request: RequestToken, entries: Range<usize>) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        if let Some(fetch) = self.reads.advance(context, &self.table, &mut self.shares, request, entries) {
            self.waiting_fetches.add(store, &mut self.table, fetch);
        }
    }

    /// More of a log may be durable, here or on followers.
    fn advance(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        let Some(partition) = self.table.get_mut(token) else { return };
        if self.appender.advance(&mut Context { now, store, effects: &mut self.effects }, partition) {
            if !partition.fetch_waiters.is_empty() {
                self.waiting_fetches.notify(store, token, partition, Change::MoreRecords);
            }
            if partition.published.get().is_some() {
                publish_records(&mut Context { now, store, effects: &mut self.effects }, self.core, partition);
            }
            let seen_by_all = partition.replica.last_stable_offset(store);
            partition.byte_count.forget_below(seen_by_all);
            if partition.replica.leadership().has_followers() {
                tell_offsets(store, &mut self.effects, &partition.replica);
            }
            let id = partition.replica.id();
            self.notify_shares(now, store, id);
        }
    }

    /// Tries again some of what the store refused for lack of room.
    fn retry_some(&mut self, now: Now, store: &mut Store) {
        let (count, more) = self.effects.retries.begin_turn();
        for _ in 0..count {
            let Some(retry) = self.effects.retries.pop() else { break };
            let Partitions { table, appender, effects, .. } = self;
            let context = &mut Context { now, store, effects };
            match retry {
                Retry::Append(token) => {
                    if let Some(partition) = table.get_mut(token) {
                        partition.append_queue.unblock();
                        appender.run_queue(context, token, partition);
                    }
                }
                // The first attempt has reported all errors but this one, and nobody waits for the result.
                Retry::Assign(assignment) => drop(self.apply(now, store, *assignment)),
                Retry::Remove(removal) => drop(self.remove(now, store, removal)),
                Retry::DeleteRecords(request) => self.deletions.delete(context, table, request),
            }
        }
        if more || self.place_next(now, store) {
            self.effects.set_timer_for_next_turn(now, Timer::RetryRefused);
        }
    }

    /// The sizes of some partitions from this slot on, and the slot at which to continue. `take_produced` then has
    /// their traffic.
    pub fn measure(&mut self, store: &Store, slot: usize) -> (Vec<(TopicId, TopicUsage)>, Option<usize>) {
        self.usage.measure(&mut self.table, store, slot)
    }

    /// What producers have appended to the partitions that were measured or dropped. Each batch is returned once.
    pub fn take_produced(&mut self) -> Vec<(TopicId, TopicUsage)> {
        self.usage.take()
    }

    fn notify_fetches(&mut self, store: &Store, token: PartitionToken, change: Change) {
        if let Some(partition) = self.table.get(token) {
            self.waiting_fetches.notify(store, token, partition, change);
            publish(store, &mut self.effects, partition);
        }
    }
}

/// Copies on other drives of the node. `PartitionCopies` has their inputs.
impl Partitions {
    pub fn has_replica(&self, partition: PartitionId) -> bool {
        self.table.token(partition).is_some()
    }

    fn fill_futures(&mut self, now: Now, store: &mut Store) {
        self.futures.advance(&mut Context { now, store, effects: &mut self.effects }, self.core);
    }

    fn feed_copies(&mut self, now: Now, store: &mut Store) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for read in self.sources.advance(context, &self.table, self.throttles.moves()) {
            self.read(now, store, ReadRequest::Copy(Box::new(read)));
        }
    }
}
