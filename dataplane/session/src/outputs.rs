//! What the sessions leave to be done: messages that their core carries away, and timers.

use crate::connection::end_reason::EndReason;
use crate::connection::response_part::{ResponsePart, SpareParts};
use crate::connection::window_read::WindowLists;
use crate::fetch::follower_memory::FollowerMemory;
use crate::fetch::watches::Watches;
use crate::guard::meters::Meters;
use crate::limits::{BATCHES_AT_ONCE, ITEMS_ON_THE_LOOP_MAX, SPARE_LONG_PRODUCES_MAX, SPARE_PRODUCES_MAX};
use crate::produce::arriving_batch::ArrivingBatch;
use crate::produce::ordinary_produce::OrdinaryProduce;
use crate::produce::sampling::SampledProduce;
use crate::produce::spread_path::CommandLists;
use crate::share::notes::ShareSessionNote;
use access::{Quota, QuotaUse};
use arena::BufferRef;
use base::{Call, CoreId, Monotonic, PartitionId, SlotToken, TimerToken, TimerWheel, TopicId, Work};
use handoff::{BatchTimes, Command, DirectAppend, DirectRequestId, PendingRequestId};
use link::ToControlPlane;
use net::StreamId;
use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use wire::{ApiKey, ErrorSet};

/// A request that was answered in this turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnsweredRequest {
    pub api: ApiKey,
    /// The time since the turn in which the last byte of the request arrived.
    pub took: Duration,
    /// The response has an error for a partition. Always false for requests that no partition answers.
    pub failed: bool,
}

/// Work for a helper thread, for example a response about thousands of partitions.
pub struct HelperJob {
    /// The request that waits for the result.
    pub request: PendingRequestId,
    pub work: Box<dyn Work>,
}

impl fmt::Debug for HelperJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HelperJob").field("request", &self.request).finish_non_exhaustive()
    }
}

/// The id under which other cores and helper threads answer.
pub(crate) fn to_id(core: CoreId, token: SlotToken) -> PendingRequestId {
    let bits = token.to_bits();
    PendingRequestId { core, slot: bits as u32, generation: (bits >> 32) as u32 }
}

pub(crate) fn to_token(id: PendingRequestId) -> SlotToken {
    SlotToken::from_bits(u64::from(id.generation) << 32 | u64::from(id.slot))
}

/// The request of a `HelperJob` whose result nobody needs.
pub(crate) const NO_REQUEST: PendingRequestId =
    PendingRequestId { core: CoreId(u16::MAX), slot: u32::MAX, generation: u32::MAX };

/// Has a helper thread drop a large value, which would hold the loop for too long.
pub(crate) fn drop_on_helper(outputs: &mut SessionOutputs, value: impl Any + Send) {
    outputs.work.push(HelperJob { request: NO_REQUEST, work: Call::boxed(move || drop(value)) });
}

/// The same, if the value has more items than a loop handles itself.
pub(crate) fn drop_if_long(effects: &mut Effects, items: usize, value: impl Any + Send) {
    if items > ITEMS_ON_THE_LOOP_MAX {
        drop_on_helper(&mut effects.outputs, value);
    }
}

/// Messages of one turn. The core takes them out.
#[derive(Debug, Default)]
pub struct SessionOutputs {
    pub commands: Vec<(CoreId, Command)>,
    /// Batches for partitions of this core. They have to be appended before any later command is carried out.
    pub appends: Vec<DirectAppend>,
    /// Batches that these streams are receiving. The core takes them before it polls the network again, since the
    /// streams may be at other frames afterwards.
    pub arriving: Vec<(StreamId, ArrivingBatch)>,
    /// Connections that should move to another core, since that leads the partitions of their requests.
    pub moves: Vec<(CoreId, StreamId)>,
    /// Requests with such batches whose time for replicas is over, each with one of its partitions.
    pub overdue: Vec<(DirectRequestId, PartitionId)>,
    /// For `Sessions::on_share_note` of these cores.
    pub share_notes: Vec<(CoreId, ShareSessionNote)>,
    /// Messages to the control plane.
    pub up: Vec<ToControlPlane>,
    /// Bodies of large requests that the control plane has asked for, by the requests' ids. Core 0 sends them in parts.
    pub bodies: Vec<(u64, BufferRef)>,
    /// The results come back by `Sessions::on_work`.
    pub work: Vec<HelperJob>,
    /// This core needs more producer ids.
    pub producer_ids_wanted: bool,
    pub answered: Vec<AnsweredRequest>,
    /// The errors of those among them that have some.
    pub errors: Vec<(ApiKey, ErrorSet)>,
    /// The sampled Produce requests among them.
    pub sampled: Vec<SampledProduce>,
    /// Bytes of records in fetch responses.
    pub fetched: u64,
    /// The part of them that went to consumers, by topic. A long list takes the core several turns.
    pub consumed: Vec<(TopicId, u64)>,
    /// Fetches that have begun to wait, and only for quiet partitions.
    pub fetch_waits: u64,
    /// Connections that this node ended.
    pub ended: Vec<(Option<SocketAddr>, EndReason)>,
    /// For `Sessions::on_quota_report` of all other cores. Only `Sessions::on_time` adds to it.
    pub quota_reports: Vec<Arc<[QuotaUse]>>,
}

impl SessionOutputs {
    /// The request has to be added to `answered` too.
    #[inline]
    pub(crate) fn count_errors(&mut self, api: ApiKey, errors: ErrorSet) {
        if !errors.is_empty() {
            self.errors.push((api, errors));
        }
    }

    /// Does nothing for a weight of 0. The request has to be added to `answered` too.
    #[inline]
    pub(crate) fn count_sample(&mut self, weight: u16, took: Duration, times: BatchTimes) {
        if weight > 0 {
            self.sampled.push(SampledProduce { weight, took, times });
        }
    }

    /// Counts a request that no partition answers.
    pub(crate) fn count_answer(&mut self, api: ApiKey, took: Duration, errors: ErrorSet) {
        self.answered.push(AnsweredRequest { api, took, failed: false });
        self.count_errors(api, errors);
    }

    /// Whether there are messages or jobs to send, or fetched bytes and ended connections to count.
    pub fn has_news(&self) -> bool {
        let SessionOutputs { commands, moves, up, bodies, work, producer_ids_wanted, fetched, ended, .. } = self;
        let nothing_sent =
            commands.is_empty() && moves.is_empty() && up.is_empty() && bodies.is_empty() && work.is_empty();
        let has_counts = *fetched > 0 || self.fetch_waits > 0 || !self.consumed.is_empty() || !ended.is_empty();
        !nothing_sent || *producer_ids_wanted || has_counts || !self.share_notes.is_empty()
    }
}

#[derive(Debug)]
pub(crate) enum Timer {
    /// A fetch has waited as long as its client allows.
    Fetch(PendingRequestId),
    ShareFetch(PendingRequestId),
    Connection(StreamId),
    /// A login tries again, has taken too long, or may tell its client that it has failed.
    Login(StreamId),
    /// A request has waited too long for the control plane to come back.
    ForwardedRequest(u64),
    /// Requests about the cluster wait no longer for this node to be in service.
    Startup,
    /// The other cores have to learn what clients have used of their quotas.
    QuotaReport,
}

/// Where the components put what they want done.
#[derive(Debug)]
pub(crate) struct Effects {
    pub timers: TimerWheel<Timer>,
    pub outputs: SessionOutputs,
    /// Connections that go on after the next flush of the network.
    pub flushing: VecDeque<StreamId>,
    /// Produce requests whose responses were sent. Their memory serves the next ones.
    #[expect(clippy::vec_box, reason = "the boxes go to the connections")]
    pub spare_produces: Vec<Box<OrdinaryProduce>>,
    pub command_lists: CommandLists,
    pub follower_memory: FollowerMemory,
    /// The emptied lists of responses that were sent. They serve the next responses with records.
    pub spare_parts: SpareParts,
    pub window_lists: WindowLists,
    pub meters: Meters,
    pub watches: Watches,
    /// A partition is leaving this core, so all batches go in commands.
    pub avoids_direct_path: bool,
    report_timer: Option<TimerToken>,
}

impl Effects {
    pub fn new(now: Monotonic, core: CoreId) -> Effects {
        Effects {
            timers: TimerWheel::new(now),
            outputs: SessionOutputs::default(),
            flushing: VecDeque::new(),
            spare_produces: Vec::new(),
            command_lists: CommandLists::default(),
            follower_memory: FollowerMemory::default(),
            spare_parts: SpareParts::default(),
            window_lists: WindowLists::default(),
            meters: Meters::default(),
            watches: Watches::new(core),
            avoids_direct_path: false,
            report_timer: None,
        }
    }

    /// A client of this core has used so much of its quota, if it has one.
    pub fn charge(&mut self, now: Monotonic, quota: Option<Quota>, amount: f64) {
        let due = quota.and_then(|quota| self.meters.charge(now, quota, amount));
        self.plan_report(due);
    }

    /// Charges the time of a turn to its requests.
    #[inline(never)]
    pub fn charge_turn(&mut self, now: Monotonic, took: Duration) {
        let due = self.meters.end_turn(now, took);
        self.plan_report(due);
    }

    fn plan_report(&mut self, due: Option<Monotonic>) {
        let Some(due) = due else { return };
        if let Some(later) = self.report_timer.replace(self.timers.insert(due, Timer::QuotaReport)) {
            self.timers.cancel(later);
        }
    }

    pub fn report_quotas(&mut self) {
        self.report_timer = None;
        self.outputs.quota_reports.extend(std::iter::from_fn(|| self.meters.take_report()));
    }

    /// Keeps the list of a response that was sent. A list for one part is too short for records.
    pub fn keep_parts(&mut self, parts: VecDeque<ResponsePart>) {
        debug_assert!(parts.is_empty());
        if parts.capacity() > 1 {
            self.spare_parts.keep(parts.into());
        }
    }

    /// Keeps the memory of a request whose response was sent.
    #[inline]
    pub fn recycle(&mut self, produce: Box<OrdinaryProduce>) {
        let most =
            if produce.batches().len() <= BATCHES_AT_ONCE { SPARE_PRODUCES_MAX } else { SPARE_LONG_PRODUCES_MAX };
        if self.spare_produces.len() < most {
            self.spare_produces.push(produce);
        }
    }
}
