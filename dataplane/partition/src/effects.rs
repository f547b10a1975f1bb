//! What requests cause outside of their partitions: outcomes, jobs for helper threads, reads of the device, timers.
//! `Effects` remembers which request a job, a read or a timer belongs to.

use crate::changes::retries::RetryQueue;
use crate::copying::CopyOutput;
use crate::leader::catch_ups::CatchUps;
use crate::leader::redirects::Redirects;
use crate::leader::unannounced::Unannounced;
use crate::pace::give_way::ClientActivity;
use crate::remote::calls::{Caller, Reply, TierCalls, TierRequest};
use crate::remote::read_ahead::{RemoteRange, RemoteReadAhead};
use crate::remote::waits::RemoteWaits;
use crate::tokens::{QueuedBatchId, ReadOwner, RequestToken};
use arena::BufferRef;
use base::{CoreId, IdMap, Monotonic, Now, TimerToken, TimerWheel, WallMillis, Work};
use handoff::{
    DirectAnswer, EntryIndex, FetchProgress, NewsLists, Outcome, PartitionNotice, PendingRequestId, Verification,
};
use link::{ReplicaReport, TierToControlPlane};
use nvme_log::{ReadTicket, Store};
use std::collections::VecDeque;
use std::time::Duration;

/// What the core takes from its partitions after each batch of inputs.
#[derive(Default)]
pub struct PartitionOutputs {
    /// Answers to commands, each with the core that sent the command.
    pub outcomes: Vec<(CoreId, Outcome)>,
    /// Jobs for helper threads.
    pub work: Vec<(JobId, Box<dyn Work>)>,
    pub notices: Vec<PartitionNotice>,
    /// The answers to `Partitions::on_tier_call`.
    pub surveys: VecDeque<TierToControlPlane>,
    /// Changes of defects and repairs, for the control plane.
    pub reports: Vec<ReplicaReport>,
    pub copies: Vec<CopyOutput>,
    pub counts: PartitionCounts,
}

impl PartitionOutputs {
    /// True if there is nothing to send. There may still be counts.
    pub fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
            && self.work.is_empty()
            && self.notices.is_empty()
            && self.surveys.is_empty()
            && self.reports.is_empty()
            && self.copies.is_empty()
    }
}

/// Counts for the metrics.
#[derive(Debug, Default)]
pub struct PartitionCounts {
    /// Batches that producers appended, and their bytes.
    pub batches: u64,
    pub bytes: u64,
    /// Entries of Produce requests that got an error.
    pub refused: u64,
    /// Batches that got another codec.
    pub recompressed: u64,
    /// Fetches that had to wait for records.
    pub fetch_waits: u64,
    /// None while there is nothing to count, so that other requests pay one comparison.
    pub transactions: Option<TransactionCounts>,
    pub replicas: Option<ReplicaCounts>,
    /// When the acknowledged batches of producers were appended, and how many at each time.
    pub append_times: Vec<(Monotonic, u64)>,
}

/// What a leader has done about its other replicas.
#[derive(Debug, Default)]
pub struct ReplicaCounts {
    pub throttled_bytes: u64,
    /// Reads of followers that gave way to clients.
    pub yields: u64,
    /// Reads of consumers that were sent to a follower.
    pub redirects: u64,
}

#[derive(Debug, Default)]
pub struct TransactionCounts {
    /// Partitions that the transaction coordinator was asked about, and those that it did not confirm.
    pub verifications: u64,
    pub verification_failures: u64,
    /// Transaction markers that were appended, and those that got an error.
    pub commit_markers: u64,
    pub abort_markers: u64,
    pub markers_refused: u64,
    /// Set when the open transactions were measured anew.
    pub gauges: Option<TransactionGauges>,
}

/// The open transactions in the partitions that a core leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionGauges {
    /// A transaction counts once in each of its partitions.
    pub open: u64,
    /// When the first batch of the oldest one was appended.
    pub oldest_began: Option<WallMillis>,
    /// The largest distance between the last stable offset and the high watermark of a partition.
    pub stable_lag_max: u64,
    /// Kafka's PartitionsWithLateTransactionsCount.
    pub late_partitions: u64,
}

/// The partitions with followers that a core leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderMetrics {
    pub under_replicated: u64,
    pub under_min_isr: u64,
    pub cut_off: u64,
    /// Batches that wait for the high watermark.
    pub waiting_batches: u64,
    /// Totals of the ISR changes that the core has asked for.
    pub shrinks: u64,
    pub early_shrinks: u64,
    pub expansions: u64,
    pub failed_updates: u64,
}

/// Names a job that a helper thread runs. The finished job comes back with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u64);

/// What a request needs in order to work: the time, the logs, and the place for what it causes.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub store: &'a mut Store,
    pub effects: &'a mut Effects,
}

/// What a job was sent for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JobOwner {
    CheckBatch(QueuedBatchId),
    CheckRestore(QueuedBatchId),
    /// Find a record by its time, for an entry of a ListOffsets request.
    FindTime(ReadOwner),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Timer {
    ProduceDeadline(RequestToken),
    CoordinatorAppendDeadline(RequestToken),
    MarkersDeadline(RequestToken),
    ContinueRestores,
    /// The transaction coordinator has not answered the question with this number.
    VerificationDeadline(u64),
    DeleteRecordsDeadline(RequestToken),
    /// The search of a ListOffsets request gave way to other work and continues now.
    ContinueSearch(ReadOwner),
    ExpireProducers,
    ReportRetention,
    WatchTransactions,
    UpdateSettings,
    RetryRefused,
    Review,
    /// More followers have to be woken than one turn may.
    Announce,
    /// A throttled follower may get its portion.
    ServeHeld,
    UpdateThrottles,
    /// A copy to another drive may go on, at its current or at its future replica.
    FeedCopies,
    FillFutures,
    Shares,
    /// Requests to the tier process may be due.
    TierCalls,
    /// A fetch may still wait for remote records.
    FetchDelayed(RequestToken),
    /// The tier process has refused this entry of a fetch. If the fetch still waits, it tries again.
    RepeatFetch(PendingRequestId, EntryIndex),
}

pub(crate) struct Effects {
    /// Coordinators get their answers through this core, which holds the link to the control plane.
    link_core: CoreId,
    outputs: PartitionOutputs,
    /// Answers to the batches of this core's own sessions.
    direct_answers: Vec<DirectAnswer>,
    timers: TimerWheel<Timer>,
    jobs: IdMap<JobId, JobOwner>,
    next_job: u64,
    reads: IdMap<ReadTicket, (ReadOwner, Option<usize>)>,
    unannounced: Unannounced,
    news_lists: NewsLists,
    catch_ups: CatchUps,
    redirects: Redirects,
    clients: ClientActivity,
    /// What the store refused for lack of room.
    pub(crate) retries: RetryQueue,
    pub(crate) tier: TierCalls,
    /// It fires at the next deadline of `tier`, or earlier.
    tier_timer: Option<(Monotonic, TimerToken)>,
    remote_ahead: RemoteReadAhead,
    remote_waits: RemoteWaits,
}

impl Effects {
    pub(crate) fn new(now: Now, link_core: CoreId, catch_ups: CatchUps) -> Effects {
        Effects {
            link_core,
            outputs: PartitionOutputs::default(),
            direct_answers: Vec::new(),
            timers: TimerWheel::new(now.monotonic),
            jobs: IdMap::default(),
            next_job: 0,
            reads: IdMap::default(),
            unannounced: Unannounced::default(),
            news_lists: NewsLists::default(),
            catch_ups,
            redirects: Redirects::default(),
            clients: ClientActivity::default(),
            retries: RetryQueue::default(),
            tier: TierCalls::default(),
            tier_timer: None,
            remote_ahead: RemoteReadAhead::default(),
            remote_waits: RemoteWaits::default(),
        }
    }

    pub(crate) fn outputs(&mut self) -> &mut PartitionOutputs {
        &mut self.outputs
    }

    pub(crate) fn unannounced(&mut self) -> &mut Unannounced {
        &mut self.unannounced
    }

    pub(crate) fn news_lists(&mut self) -> &mut NewsLists {
        &mut self.news_lists
    }

    pub(crate) fn catch_ups(&mut self) -> &mut CatchUps {
        &mut self.catch_ups
    }

    pub(crate) fn clients(&mut self) -> &mut ClientActivity {
        &mut self.clients
    }

    pub(crate) fn replica_counts(&mut self) -> &mut ReplicaCounts {
        self.outputs.counts.replicas.get_or_insert_default()
    }

    pub(crate) fn counts(&mut self) -> &mut PartitionCounts {
        &mut self.outputs.counts
    }

    pub(crate) fn transaction_counts(&mut self) -> &mut TransactionCounts {
        self.outputs.counts.transactions.get_or_insert_default()
    }

    pub(crate) fn answer_directly(&mut self, answer: DirectAnswer) {
        self.outputs.counts.refused += u64::from(answer.produced.result.is_err());
        self.direct_answers.push(answer);
    }

    pub(crate) fn direct_answers(&mut self) -> &mut Vec<DirectAnswer> {
        &mut self.direct_answers
    }

    pub(crate) fn answer(&mut self, to: CoreId, outcome: Outcome) {
        self.outputs.outcomes.push((to, outcome));
    }

    /// Ends the wait of a fetch, so that it reads all its partitions again.
    pub(crate) fn repeat_fetch(&mut self, request_id: PendingRequestId, index: EntryIndex) {
        let entries = vec![FetchProgress { index, readable: 0, urgent: true }];
        self.answer(request_id.core, Outcome::FetchProgress { request_id, entries });
    }

    pub(crate) fn answer_coordinator(&mut self, outcome: Outcome) {
        self.outputs.outcomes.push((self.link_core, outcome));
    }

    pub(crate) fn notify(&mut self, notice: PartitionNotice) {
        self.outputs.notices.push(notice);
    }

    /// The newest notice, if it is a question to the transaction coordinator.
    pub(crate) fn unsent_verification(&mut self) -> Option<&mut Verification> {
        match self.outputs.notices.last_mut()? {
            PartitionNotice::VerifyTransaction(verification) => Some(verification),
            _ => None,
        }
    }

    pub(crate) fn set_timer(&mut self, deadline: Monotonic, timer: Timer) -> TimerToken {
        self.timers.insert(deadline, timer)
    }

    /// Sets a timer for the next turn, after the other work of this turn.
    pub(crate) fn set_timer_for_next_turn(&mut self, now: Now, timer: Timer) {
        self.timers.insert(now.monotonic + Duration::from_nanos(1), timer);
    }

    pub(crate) fn cancel_timer(&mut self, timer: Option<TimerToken>) {
        if let Some(timer) = timer {
            self.timers.cancel(timer);
        }
    }

    /// Appends at most `budget` timers whose deadline has passed.
    pub(crate) fn take_expired_timers(&mut self, now: Now, budget: usize, expired: &mut Vec<Timer>) {
        self.timers.expire(now.monotonic, budget, expired);
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next_deadline()
    }

    /// Returns the id of the request.
    pub(crate) fn ask_tier(&mut self, now: Now, caller: Caller, request: TierRequest) -> u64 {
        let id = self.tier.ask(now.monotonic, caller, request);
        self.arm_tier_timer();
        id
    }

    pub(crate) fn redirects(&mut self) -> &mut Redirects {
        &mut self.redirects
    }

    pub(crate) fn remote_waits(&mut self) -> &mut RemoteWaits {
        &mut self.remote_waits
    }

    /// See `RemoteReadAhead::read`.
    pub(crate) fn read_remote(
        &mut self,
        now: Now,
        owner: ReadOwner,
        wanted: RemoteRange,
    ) -> (RemoteRange, Option<BufferRef>) {
        let piece = self.remote_ahead.read(now.monotonic, &mut self.tier, owner, wanted);
        self.arm_tier_timer();
        piece
    }

    pub(crate) fn on_read_ahead(&mut self, now: Now, id: u64, reply: Reply) -> Option<(ReadOwner, Reply)> {
        self.remote_ahead.on_reply(now.monotonic, id, reply)
    }

    pub(crate) fn read_remote_ahead(&mut self, now: Now, range: RemoteRange) {
        self.remote_ahead.prepare(now.monotonic, &mut self.tier, range);
        self.arm_tier_timer();
    }

    /// Follows each call that may give `tier` an earlier deadline.
    pub(crate) fn arm_tier_timer(&mut self) {
        if let Some(due) = self.tier.next_deadline()
            && self.tier_timer.is_none_or(|(armed, _)| due < armed)
        {
            self.disarm_tier_timer();
            self.tier_timer = Some((due, self.set_timer(due, Timer::TierCalls)));
        }
    }

    pub(crate) fn disarm_tier_timer(&mut self) {
        let timer = self.tier_timer.take();
        self.cancel_timer(timer.map(|(_, timer)| timer));
    }

    pub(crate) fn send_job(&mut self, owner: JobOwner, work: Box<dyn Work>) {
        let id = JobId(self.next_job);
        self.next_job += 1;
        self.jobs.insert(id, owner);
        self.outputs.work.push((id, work));
    }

    pub(crate) fn finish_job(&mut self, id: JobId) -> Option<JobOwner> {
        self.jobs.remove(&id)
    }

    /// Notes who waits for a read of the device. `piece` is the index of the piece of a `LogRead`; none for an index of
    /// the store.
    pub(crate) fn await_read(&mut self, ticket: ReadTicket, owner: ReadOwner, piece: Option<usize>) {
        self.reads.insert(ticket, (owner, piece));
    }

    /// Who has waited for a read. None if the read was not for a request of a partition.
    pub(crate) fn finish_read(&mut self, ticket: ReadTicket) -> Option<(ReadOwner, Option<usize>)> {
        self.reads.remove(&ticket)
    }
}
