//! The life of one ShareFetch or ShareAcknowledge: it is read, finds its session, is planned, waits for the share
//! partitions, and is encoded. A helper thread takes the steps that are too long for the loop.

use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::ResponseSlot;
use crate::context::{Context, NodeContext};
use crate::fetch::fetch_response::FetchResponse;
use crate::guard::meters::percent_seconds;
use crate::guard::requester::{ClientQuotas, Requester};
use crate::limits::{ITEMS_ON_THE_LOOP_MAX, SHARE_REQUEST_ON_THE_LOOP_BYTES};
use crate::outputs::{AnsweredRequest, Effects, HelperJob, NO_REQUEST, Timer, drop_if_long, drop_on_helper};
use crate::request::helper_tasks::{FinishedTask, run_task};
use crate::request::response::Answer;
use crate::request::{Request, RequestInfo};
use crate::share::acquiring::Acquiring;
use crate::share::notes::{SessionKey, ToRegistry, Verdict};
use crate::share::pending::PendingShare;
use crate::share::request::{CLOSING_EPOCH, ShareRequest, Unreadable, share_version};
use crate::share::response::ShareAnswers;
use crate::share::sending::tell_registry;
use crate::share::session_partitions::SessionPartitions;
use base::{Call, Monotonic, TimerToken, Work};
use handoff::{PendingRequestId, ShareConsumer, ShareOutcome, ShareSessionNumber};
use link::ConfigResource;
use settings::DeliverySettings;
use std::sync::Arc;
use std::time::Duration;
use wire::{ApiKey, ErrorCode};

/// The request of a `HelperJob` that takes a step for a share consumer.
pub(crate) const SHARE_JOB: PendingRequestId = PendingRequestId { slot: 1, ..NO_REQUEST };
/// From this level of `share.version` on, groups have dead letters.
const DEAD_LETTERS_SINCE: i16 = 2;

/// The result of a step that a helper thread may take.
pub(super) enum Step {
    Read(Result<Box<ShareRequest>, Unreadable>),
    Planned(Box<PendingShare>),
    Encoded(Box<FetchResponse>, SessionPartitions),
}

impl Step {
    /// Returns the step of a finished job with its connection, and charges the job's time.
    pub(super) fn of_job<S>(context: &mut Context<'_, S>, work: Box<dyn Work>) -> (PendingRequestId, Step) {
        let FinishedTask { result, quota, took } = Call::result(work);
        context.effects.charge(context.now, quota, percent_seconds(took));
        result
    }

    /// The connection has ended during the step. The session may go on, and needs its partitions.
    pub(super) fn cancel(self, effects: &mut Effects, connection: PendingRequestId) {
        match self {
            Step::Read(request) => drop_on_helper(&mut effects.outputs, request),
            Step::Planned(pending) => pending.cancel(effects),
            Step::Encoded(response, partitions) => {
                tell_registry(effects, connection, ToRegistry::GiveBack(partitions));
                drop_on_helper(&mut effects.outputs, response);
            }
        }
    }
}

#[derive(Debug)]
enum Stage {
    /// A helper thread takes a step.
    Stepping,
    /// The registry has to open or find the session.
    Entering(Box<ShareRequest>),
    /// The registry has to admit the partitions that the request adds.
    Growing(Box<PendingShare>),
    /// As in Kafka, the client learns of the limit on sessions only after its wait, so that it does not spin.
    AtLimit,
    Pending(Box<PendingShare>),
    /// The registry has to end the session, so that no request after this response finds it.
    Closing(Box<FetchResponse>),
}

/// One request of a share consumer, from its frame to its response.
#[derive(Debug)]
pub(super) struct Exchange {
    connection: PendingRequestId,
    slot: ResponseSlot,
    info: RequestInfo,
    began: Monotonic,
    quotas: ClientQuotas,
    /// How many partitions the request has got from its session, if it has borrowed them.
    borrowed: Option<usize>,
    /// The request closes this session after its acknowledgements.
    closes: Option<(SessionKey, ShareSessionNumber)>,
    /// Set while the request may wait.
    timer: Option<TimerToken>,
    /// The client has closed its side of the connection, or the session has ended.
    is_abandoned: bool,
    /// The throttle time for the bytes of the response.
    mute_ms: u32,
    stage: Stage,
}

impl Exchange {
    pub(super) fn new(now: Monotonic, connection: PendingRequestId, slot: ResponseSlot, info: RequestInfo) -> Exchange {
        Exchange {
            connection,
            slot,
            info,
            began: now,
            quotas: ClientQuotas::default(),
            borrowed: None,
            closes: None,
            timer: None,
            is_abandoned: false,
            mute_ms: 0,
            stage: Stage::Stepping,
        }
    }

    /// Like all inputs, this returns the answer if the request is done.
    pub(super) fn begin<S>(
        &mut self,
        context: &mut Context<'_, S>,
        requester: Requester,
        request: Request,
    ) -> Option<Answer> {
        self.quotas = requester.quotas;
        let frame = request.frame.into_parcel();
        self.take_step(context, frame.len() > SHARE_REQUEST_ON_THE_LOOP_BYTES, move |node, info| {
            Step::Read(ShareRequest::read(node, requester, info, &frame).map(Box::new))
        })
    }

    fn take_step<S>(
        &mut self,
        context: &mut Context<'_, S>,
        is_long: bool,
        step: impl FnOnce(&NodeContext, RequestInfo) -> Step + Send + 'static,
    ) -> Option<Answer> {
        let Exchange { connection, info, quotas, .. } = *self;
        if !is_long {
            return self.on_step(context, step(context.node, info));
        }
        let node = context.node.clone();
        let work = Call::boxed(move || run_task(quotas.request, || (connection, step(&node, info))));
        context.effects.outputs.work.push(HelperJob { request: SHARE_JOB, work });
        None
    }

    pub(super) fn on_step<S>(&mut self, context: &mut Context<'_, S>, step: Step) -> Option<Answer> {
        match step {
            Step::Read(Ok(request)) => self.on_read(context, request),
            Step::Read(Err(Unreadable::Refused(error))) => Some(self.refuse(context, error)),
            Step::Read(Err(Unreadable::Malformed(error))) => {
                Some(Answer::new(self.slot, Err(EndReason::malformed(self.info.api, error))))
            }
            Step::Planned(pending) if self.borrowed.is_some_and(|count| pending.session_len() > count) => {
                self.ask(context.effects, ToRegistry::Grow(pending.session_len()), Stage::Growing(pending))
            }
            Step::Planned(pending) => {
                self.stage = Stage::Pending(pending);
                self.advance(context)
            }
            Step::Encoded(response, partitions) => {
                if self.borrowed.take().is_some() {
                    tell_registry(context.effects, self.connection, ToRegistry::GiveBack(partitions));
                }
                match self.closes.take() {
                    Some((key, number)) => {
                        self.ask(context.effects, ToRegistry::Close(key, number), Stage::Closing(response))
                    }
                    None => Some(self.answer(context, *response)),
                }
            }
        }
    }

    /// The request waits in `stage` for the verdict of the registry.
    fn ask(&mut self, effects: &mut Effects, question: ToRegistry, stage: Stage) -> Option<Answer> {
        tell_registry(effects, self.connection, question);
        self.stage = stage;
        None
    }

    fn on_read<S>(&mut self, context: &mut Context<'_, S>, mut request: Box<ShareRequest>) -> Option<Answer> {
        if let Some(fetch) = &mut request.fetch {
            fetch.limits.bytes_max =
                fetch.limits.bytes_max.min(context.effects.meters.fetch_bytes_max(self.quotas.fetch).max(1));
            let timer = Timer::ShareFetch(self.connection);
            self.timer =
                (!fetch.max_wait.is_zero()).then(|| context.effects.timers.insert(self.began + fetch.max_wait, timer));
        }
        let borrows = request.borrows_partitions();
        let question = ToRegistry::Enter { key: request.key.clone(), epoch: request.epoch, borrows };
        self.ask(context.effects, question, Stage::Entering(request))
    }

    pub(super) fn on_verdict<S>(&mut self, context: &mut Context<'_, S>, verdict: Verdict) -> Option<Answer> {
        self.stage = match (std::mem::replace(&mut self.stage, Stage::Stepping), verdict) {
            (Stage::Entering(request), Verdict::Entered(session, partitions)) => {
                return self.plan(context, request, session, partitions);
            }
            (Stage::Entering(request), Verdict::Refused(error)) => {
                drop_if_long(context.effects, request.item_count(), request);
                if error != ErrorCode::ShareSessionLimitReached {
                    return Some(self.refuse(context, error));
                }
                Stage::AtLimit
            }
            (Stage::Growing(pending), Verdict::Done) => Stage::Pending(pending),
            (Stage::Growing(pending), Verdict::Refused(_)) => {
                drop_on_helper(&mut context.effects.outputs, pending);
                Stage::AtLimit
            }
            (Stage::Closing(response), Verdict::Done) => return Some(self.answer(context, *response)),
            _ => unreachable!("the registry answers each question once"),
        };
        self.advance(context)
    }

    fn plan<S>(
        &mut self,
        context: &mut Context<'_, S>,
        request: Box<ShareRequest>,
        session: ShareSessionNumber,
        partitions: SessionPartitions,
    ) -> Option<Answer> {
        self.borrowed = request.borrows_partitions().then_some(partitions.len());
        self.closes = (request.epoch == CLOSING_EPOCH).then(|| (request.key.clone(), session));
        let SessionKey { group, member } = request.key.clone();
        let connection = self.connection;
        let items = request.item_count() + partitions.len();
        self.take_step(context, items > ITEMS_ON_THE_LOOP_MAX, move |node, info| {
            let settings = settings_of(node, &group);
            let adds_partitions = request.named.keys().any(|partition| !partitions.has(*partition));
            let consumer = Arc::new(ShareConsumer { connection, group, member, session, settings, adds_partitions });
            Step::Planned(Box::new(PendingShare::new(node.client_view(info.listener), consumer, *request, partitions)))
        })
    }

    /// News for an earlier request of the connection are dropped.
    pub(super) fn on_outcome(&mut self, consumer: &Arc<ShareConsumer>, outcome: ShareOutcome) {
        match &mut self.stage {
            Stage::Pending(pending) if Arc::ptr_eq(pending.consumer(), consumer) => pending.on_outcome(outcome),
            _ => debug_assert!(matches!(outcome, ShareOutcome::Supply(..)), "a request waits for all its commands"),
        }
    }

    pub(super) fn has_borrowed(&self) -> bool {
        self.borrowed.is_some()
    }

    pub(super) fn end_wait(&mut self, effects: &mut Effects) {
        if let Some(timer) = self.timer.take() {
            effects.timers.cancel(timer);
        }
    }

    pub(super) fn abandon(&mut self) {
        self.is_abandoned = true;
    }

    pub(super) fn advance<S>(&mut self, context: &mut Context<'_, S>) -> Option<Answer> {
        let pending = match &mut self.stage {
            Stage::Pending(pending) => pending,
            Stage::AtLimit if self.timer.is_none() || self.is_abandoned => {
                return Some(self.refuse(context, ErrorCode::ShareSessionLimitReached));
            }
            Stage::AtLimit | Stage::Stepping | Stage::Entering(_) | Stage::Growing(_) | Stage::Closing(_) => {
                return None;
            }
        };
        match pending.acquiring() {
            Some(acquiring) if self.is_abandoned => acquiring.give_up(),
            Some(acquiring) if self.timer.is_none() => acquiring.end_wait(),
            _ => {}
        }
        if !pending.advance(context) {
            return None;
        }
        let Stage::Pending(mut pending) = std::mem::replace(&mut self.stage, Stage::Stepping) else {
            unreachable!("the request was pending")
        };
        self.charge_records(context, pending.acquiring().as_deref());
        self.take_step(context, pending.item_count() > ITEMS_ON_THE_LOOP_MAX, move |node, info| {
            let lock_duration = pending.consumer().settings.lock_duration;
            let (answers, partitions) = pending.finish();
            Step::Encoded(Box::new(answers.encode(node.client_view(info.listener), info, lock_duration)), partitions)
        })
    }

    /// Acquired records are always sent, because each acquisition counts as a delivery. The client pauses afterwards.
    fn charge_records<S>(&mut self, context: &mut Context<'_, S>, acquiring: Option<&Acquiring>) {
        let Some(acquiring) = acquiring.filter(|_| self.quotas.fetch.is_some()) else { return };
        let bytes = acquiring.record_bytes() as f64;
        self.mute_ms = context.effects.meters.throttle_ms(context.now, self.quotas.fetch, bytes);
        self.info.throttle_ms = self.info.throttle_ms.max(self.mute_ms);
        context.effects.charge(context.now, self.quotas.fetch, bytes);
    }

    fn refuse<S>(&mut self, context: &mut Context<'_, S>, error: ErrorCode) -> Answer {
        let cluster = context.node.client_view(self.info.listener);
        self.answer(context, ShareAnswers::refusal(error).encode(cluster, self.info, Duration::ZERO))
    }

    fn answer<S>(&mut self, context: &mut Context<'_, S>, response: FetchResponse) -> Answer {
        let api = self.info.api;
        self.end_wait(context.effects);
        if api == ApiKey::ShareFetch {
            context.effects.charge(context.now, self.quotas.fetch, response.other_bytes as f64);
        }
        let outputs = &mut context.effects.outputs;
        response.count(api, outputs);
        outputs.answered.push(AnsweredRequest { api, took: context.now.since(self.began), failed: response.failed });
        let reply = response.into_reply(context.arena, &mut context.effects.spare_parts);
        Answer { slot: self.slot, reply: Ok(reply), mute_ms: self.mute_ms }
    }

    /// The connection has ended.
    pub(super) fn cancel(mut self, effects: &mut Effects) {
        self.end_wait(effects);
        match self.stage {
            Stage::Growing(pending) | Stage::Pending(pending) => pending.cancel(effects),
            Stage::Entering(request) => drop_if_long(effects, request.item_count(), request),
            Stage::Stepping | Stage::AtLimit | Stage::Closing(_) => {}
        }
        if let Some((key, number)) = self.closes {
            tell_registry(effects, self.connection, ToRegistry::Close(key, number));
        }
    }
}

fn settings_of(node: &NodeContext, group: &str) -> DeliverySettings {
    let stored = node.view.overrides(&ConfigResource::Group(group.to_owned()));
    let own = |wanted: &str| stored.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());
    let mut settings = node.share_delivery.of_group(&own);
    settings.has_dead_letters &= share_version(&node.view) >= DEAD_LETTERS_SINCE;
    settings
}
