//! Requests that wait for other cores or for helper threads. This component collects their answers and makes the reply.

use crate::cluster::view_requests::{TopicsToCreate, is_large};
use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::{Reply, ResponseSlot};
use crate::context::{Context, NodeContext};
use crate::fetch::fetch_quota;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_response::{FetchResponse, ResponseSession};
use crate::fetch::fetch_session_cache::{FetchContext, FetchSessionCache, FetchSessionCounts};
use crate::fetch::follower_sessions::FollowerSessions;
use crate::fetch::pending_fetch::{FetchTurn, PendingFetch};
use crate::guard::meters::percent_seconds;
use crate::guard::requester::{ClientQuotas, Requester};
use crate::limits::{FETCHED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX};
use crate::outputs::{AnsweredRequest, Effects, HelperJob, NO_REQUEST, Timer, drop_on_helper, to_id, to_token};
use crate::produce::ordinary_produce::OrdinaryProduce;
use crate::produce::{direct_path, spread_path};
use crate::request::helper_tasks::{FinishedTask, TaskResult, read_request, run_task};
use crate::request::partition_request::PartitionRequest;
use crate::request::pending_request::{PendingRequest, State};
use crate::request::response::{Answer, reply};
use crate::request::{Request, RequestInfo};
use access::{AclOperation, AclResource, Quota};
use arena::BufferRef;
use base::{Call, CoreId, Monotonic, Slots, Work};
use handoff::{Acks, BatchTimes, Command, FollowerSessionId, Outcome, PendingRequestId, ReaderKind, WatchedChange};
use net::{StreamId, Streams};
use std::time::Duration;
use wire::{ApiKey, DecodeError, ErrorCode, ErrorSet};

#[derive(Debug)]
pub struct PendingRequests {
    core: CoreId,
    requests: Slots<PendingRequest>,
    fetch_sessions: FetchSessionCache,
    followers: FollowerSessions,
}

/// What the result of a helper thread leads to.
pub enum HelperOutcome {
    Answer(Answer, TopicsToCreate),
    /// Only the control plane can answer the request.
    Forward(ResponseSlot, Request),
}

impl PendingRequests {
    pub fn new(core: CoreId, fetch_sessions_max: usize) -> PendingRequests {
        let fetch_sessions = FetchSessionCache::new(core, fetch_sessions_max);
        PendingRequests { core, requests: Slots::default(), fetch_sessions, followers: FollowerSessions::default() }
    }

    pub fn fetch_session_counts(&self) -> FetchSessionCounts {
        let counts = self.fetch_sessions.counts();
        FetchSessionCounts { sessions: counts.sessions + self.followers.len(), ..counts }
    }

    /// Begins a request that partitions answer. Returns the reply if no core has to be asked. Fails with
    /// `ElementLimitReached` if the request is too long for the loop: `begin_on_helper` has to follow.
    pub fn begin<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        slot: ResponseSlot,
        requester: &Requester,
        request: &mut Request,
    ) -> Result<Option<Answer>, DecodeError> {
        let (info, node, began) = (request.info, context.node, context.now);
        if info.api == ApiKey::Fetch {
            let decoder = &mut request.body().with_elements_max(FETCHED_ON_THE_LOOP_MAX);
            let fetch = DecodedFetch::read(info.version, decoder, &mut context.effects.follower_memory.changed)?;
            let id = self.insert(began, slot, info, BufferRef::empty(), State::Helper, requester.quotas.request);
            return Ok(self.begin_fetch(context, id, fetch, requester.clone()));
        }
        if info.api == ApiKey::DescribeLogDirs && is_large(&node.view) {
            return Err(DecodeError::ElementLimitReached);
        }
        let mut decoder = request.body().with_elements_max(ITEMS_ON_THE_LOOP_MAX);
        let partitions = PartitionRequest::read(node, &requester.rights, info, &request.frame, began, &mut decoder)?;
        let frame = std::mem::replace(&mut request.frame, BufferRef::empty());
        let id = self.insert(began, slot, info, frame, State::Partitions(partitions), requester.quotas.request);
        Ok(self.send_commands(context, id))
    }

    /// Begins an ordinary Produce that cannot take the direct path.
    pub fn begin_spread<S>(
        &mut self,
        context: &mut Context<'_, S>,
        slot: ResponseSlot,
        request: &Request,
        produce: Box<OrdinaryProduce>,
        acks: Acks,
    ) {
        let id = self.insert(context.now, slot, request.info, BufferRef::empty(), State::Spread(produce), None);
        let Some(PendingRequest { state: State::Spread(produce), .. }) = self.requests.get(to_token(id)) else {
            unreachable!("the request was just inserted")
        };
        let (lists, commands) = (&mut context.effects.command_lists, &mut context.effects.outputs.commands);
        spread_path::send_commands(lists, commands, id, produce, acks, request);
    }

    /// All batches of such a request are answered.
    fn finish_spread<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let State::Spread(mut produce) = std::mem::replace(&mut request.state, State::Helper) else {
            panic!("only ordinary Produce requests are finished here")
        };
        let refused = produce.take_refused();
        let failed = !refused.is_empty();
        let reply = direct_path::reply_to(context, produce, refused);
        Some(self.answer(context, id, reply, failed))
    }

    /// Has a helper thread read the request.
    pub fn begin_on_helper<S>(
        &mut self,
        context: &mut Context<'_, S>,
        slot: ResponseSlot,
        requester: Requester,
        request: Request,
    ) {
        let id =
            self.insert(context.now, slot, request.info, BufferRef::empty(), State::Helper, requester.quotas.request);
        let (frame, began) = (request.frame.into_parcel(), context.now);
        self.start_task(context, id, move |node, info| read_request(node, requester, info, frame, began));
    }

    /// The answer of a core to a command.
    pub fn on_outcome<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        outcome: Outcome,
    ) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        if let Outcome::Produced { entries, .. } = &outcome
            && let Some(last) = entries.last()
        {
            request.times = last.times;
        }
        let is_complete = match (&mut request.state, outcome) {
            (state, Outcome::Divided { .. }) => {
                match state {
                    State::Fetch(fetch) => fetch.on_divided(),
                    State::Follower(session) => self.followers.on_divided(*session),
                    _ => request.outstanding += 1,
                }
                false
            }
            (State::Partitions(partitions), outcome) => {
                request.outstanding -= usize::from(partitions.on_outcome(outcome));
                let goes_on = partitions.needs_frame() || request.outstanding == 0;
                return if goes_on { self.send_commands(context, id) } else { None };
            }
            (State::Spread(produce), Outcome::Produced { entries, spent, .. }) => {
                spread_path::on_produced(&mut context.effects.command_lists, produce, entries, spent);
                return if produce.is_answered() { self.finish_spread(context, id) } else { None };
            }
            (State::Fetch(fetch), Outcome::Fetched { entries, .. }) => {
                fetch.on_fetched(&mut fetch_turn(context, id), entries)
            }
            (State::Fetch(fetch), Outcome::FetchProgress { entries, .. }) => {
                fetch.on_progress(&mut fetch_turn(context, id), &entries)
            }
            (State::Fetch(fetch), Outcome::FetchDelayed { since, .. }) => {
                fetch.on_delayed(since);
                false
            }
            (State::Follower(session), Outcome::Fetched { entries, spent, .. }) => {
                self.followers.on_fetched(context.effects, *session, entries, spent);
                return self.advance_follower(context, id);
            }
            // A helper thread makes the response already, so the news come too late.
            (State::Helper, Outcome::FetchProgress { .. }) => false,
            (state, outcome) => panic!("{outcome:?} is no answer for {state:?}"),
        };
        if is_complete { self.finish_fetch(context, id) } else { None }
    }

    /// A core has returned a command, because its partition is on the core `to` now.
    pub fn on_rerouted(&mut self, effects: &mut Effects, to: CoreId, mut command: Command) {
        if let Command::Fetch(command) = &mut command {
            match self.requests.get_mut(to_token(command.request_id)) {
                Some(PendingRequest { state: State::Fetch(fetch), .. }) => fetch.on_rerouted(to, command),
                _ => command.wait = false,
            }
        }
        effects.outputs.commands.push((to, command));
    }

    /// Partitions that the session of a follower watches have changed.
    pub fn on_follower_news<S>(
        &mut self,
        context: &mut Context<'_, S>,
        session: FollowerSessionId,
        news: Vec<WatchedChange>,
    ) -> Option<Answer> {
        let id = self.followers.on_news(context, session, news)?;
        self.advance_follower(context, id)
    }

    #[inline]
    pub fn has_supplied_followers(&self) -> bool {
        self.followers.has_supplied()
    }

    /// Continues one request of a follower that has got records from news.
    pub fn advance_supplied_follower<S>(&mut self, context: &mut Context<'_, S>) -> Option<Answer> {
        let id = self.followers.next_supplied()?;
        self.advance_follower(context, id)
    }

    /// Gives waiting fetches the news of their quiet partitions. Returns the answers that follow from it.
    pub fn wake_fetches<S>(&mut self, context: &mut Context<'_, S>) -> Vec<Answer> {
        let woken = context.effects.watches.wake_some(|id, index, records| {
            if let Some(PendingRequest { state: State::Fetch(fetch), .. }) = self.requests.get_mut(to_token(id)) {
                fetch.on_change(index, records);
            }
        });
        let go_on = |id| {
            let State::Fetch(fetch) = &mut self.requests.get_mut(to_token(id))?.state else { return None };
            fetch.go_on_waiting(&mut fetch_turn(context, id)).then(|| self.finish_fetch(context, id))?
        };
        woken.into_iter().filter_map(go_on).collect()
    }

    /// A fetch waits no longer for records.
    pub fn end_wait<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let state = &mut self.requests.get_mut(to_token(id))?.state;
        if let State::Follower(session) = state {
            self.followers.end_wait(context.effects, *session);
            return self.advance_follower(context, id);
        }
        let State::Fetch(fetch) = state else { return None };
        if fetch.end_wait(&mut fetch_turn(context, id)) { self.finish_fetch(context, id) } else { None }
    }

    /// The fetch that the connection waits for.
    pub fn fetch_of(&self, stream: StreamId) -> Option<PendingRequestId> {
        let is_its = |request: &PendingRequest| {
            request.slot.stream == stream && matches!(request.state, State::Fetch(_) | State::Follower(_))
        };
        self.requests.iter().find(|(_, request)| is_its(request)).map(|(token, _)| to_id(self.core, token))
    }

    /// The connection of each request, and when the request began.
    pub fn beginnings(&self) -> impl Iterator<Item = (StreamId, Monotonic)> {
        self.requests.iter().map(|(_, request)| (request.slot.stream, request.began))
    }

    /// The connection of a request. `None` if the request is not pending any more.
    pub fn connection_of(&self, id: PendingRequestId) -> Option<StreamId> {
        self.requests.get(to_token(id)).map(|request| request.slot.stream)
    }

    /// Forgets the requests of a connection that has ended.
    pub fn on_connection_closed(&mut self, effects: &mut Effects, stream: StreamId) {
        self.followers.close(effects, stream);
        let its = self.requests.iter().filter(|(_, request)| request.slot.stream == stream);
        for token in Vec::from_iter(its.map(|(token, _)| token)) {
            let Some(request) = self.requests.remove(token) else { continue };
            request.state.abandon(effects, to_id(self.core, token));
        }
    }

    /// A helper thread has finished its work. Returns `None` if the request still waits, or its connection has ended.
    pub fn on_work<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        work: Box<dyn Work>,
    ) -> Option<HelperOutcome> {
        if id == NO_REQUEST {
            return None;
        }
        let FinishedTask { mut result, quota, took }: FinishedTask<TaskResult> = Call::result(work);
        context.effects.charge(context.now, quota, percent_seconds(took));
        // The session comes back even if the connection has ended.
        if let TaskResult::FetchLocated { session, .. } | TaskResult::FetchResponse(FetchResponse { session, .. }) =
            &mut result
            && let Some((session_id, session)) = session.take()
        {
            self.fetch_sessions.put_back(session_id, session);
            self.fetch_sessions.drop_ended(&mut context.effects.outputs);
            if matches!(result, TaskResult::FetchLocated { .. }) {
                self.fetch_sessions.end_if_empty(session_id);
            }
        }
        let request = self.requests.get_mut(to_token(id))?;
        let answer = match result {
            TaskResult::Response { bytes, errors, create } => {
                let answer = self.answer_with(context, id, bytes, errors);
                return Some(HelperOutcome::Answer(answer, create));
            }
            TaskResult::Located(partitions, frame) => {
                (request.state, request.frame) = (State::Partitions(partitions), context.arena.open(frame));
                self.send_commands(context, id)
            }
            TaskResult::Forward(frame) => {
                let PendingRequest { slot, info, .. } = self.requests.remove(to_token(id))?;
                let request = Request::parse(info.listener, context.arena.open(frame));
                return Some(HelperOutcome::Forward(
                    slot,
                    Request { info, ..request.expect("the header was read before") },
                ));
            }
            TaskResult::Decoded(fetch, requester) => self.begin_fetch(context, id, *fetch, *requester),
            TaskResult::FetchLocated { fetch, max_wait_ms, .. } => {
                self.ask_for_records(context, id, *fetch, max_wait_ms)
            }
            TaskResult::FetchResponse(response) => Some(self.answer_fetch(context, id, response)),
            TaskResult::Malformed(error) => {
                let PendingRequest { slot, info, .. } = self.requests.remove(to_token(id))?;
                Some(Answer::new(slot, Err(EndReason::malformed(info.api, error))))
            }
        };
        answer.map(|answer| HelperOutcome::Answer(answer, TopicsToCreate::default()))
    }

    fn insert(
        &mut self,
        began: Monotonic,
        slot: ResponseSlot,
        info: RequestInfo,
        frame: BufferRef,
        state: State,
        time_quota: Option<Quota>,
    ) -> PendingRequestId {
        let time_quota = time_quota.map(Box::new);
        let times = BatchTimes::default();
        let request = PendingRequest { slot, info, began, frame, outstanding: 0, time_quota, times, state };
        to_id(self.core, self.requests.insert(request))
    }

    /// Has a helper thread run a task for a request. The view may have no other owner then, and dropping a large one
    /// takes long, so the helper drops it.
    fn start_task<S>(
        &self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        task: impl FnOnce(&NodeContext, RequestInfo) -> TaskResult + Send + 'static,
    ) {
        let Some(request) = self.requests.get(to_token(id)) else { return };
        let (node, info) = (context.node.clone(), request.info);
        let quota = request.time_quota.as_deref().copied();
        let work = Call::boxed(move || run_task(quota, || task(&node, info)));
        context.effects.outputs.work.push(HelperJob { request: id, work });
    }

    /// Sends the next commands of a request. If all partitions have answered, makes the reply.
    fn send_commands<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let State::Partitions(partitions) = &mut request.state else { panic!("the request waits for partitions") };
        let commands = &mut context.effects.outputs.commands;
        request.outstanding = partitions.send_commands(id, request.outstanding, &request.frame, commands);
        if !partitions.needs_frame() {
            request.frame = BufferRef::empty();
        }
        if request.outstanding > 0 {
            return None;
        }
        let State::Partitions(partitions) = std::mem::replace(&mut request.state, State::Helper) else {
            unreachable!("the request waited for partitions")
        };
        if partitions.item_count() > ITEMS_ON_THE_LOOP_MAX {
            self.start_task(context, id, |node, info| {
                let (bytes, errors) = partitions.finish(node, info);
                TaskResult::Response { bytes, errors, create: TopicsToCreate::default() }
            });
            return None;
        }
        let (bytes, errors) = partitions.finish(context.node, request.info);
        Some(self.answer_with(context, id, bytes, errors))
    }

    /// Tells the fetches of other brokers from those of clients.
    fn begin_fetch<S: Streams>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        mut fetch: DecodedFetch,
        mut requester: Requester,
    ) -> Option<Answer> {
        let ReaderKind::Follower(node) = fetch.reader else {
            return self.begin_client_fetch(context, id, fetch, requester);
        };
        let request = self.requests.get_mut(to_token(id))?;
        if !requester.rights.allows(AclOperation::ClusterAction, AclResource::Cluster) {
            // It gets an error for each partition, and none of a follower's privileges.
            self.followers.close(context.effects, request.slot.stream);
            fetch.metadata.privileged = false;
            return self.begin_client_fetch(context, id, fetch, requester);
        }
        requester.quotas = ClientQuotas::default();
        request.time_quota = None;
        let is_peer = node != context.node.facts.node && context.node.view.broker(node).is_some();
        if is_peer {
            // Producers may hold all other receive memory while they wait for this follower.
            context.net.set_essential(request.slot.stream);
        }
        if !is_peer || !FollowerSessions::can_serve(&fetch) {
            return self.begin_client_fetch(context, id, fetch, requester);
        }
        fetch_quota::note_work(context, requester.quotas, 0);
        match self.followers.begin(context, id, request.slot.stream, node, fetch) {
            Ok(session) => {
                request.state = State::Follower(session);
                self.advance_follower(context, id)
            }
            Err(error) => {
                let bytes = FetchResponse::refusal(request.info, error, std::iter::empty());
                Some(self.answer_with(context, id, Some(bytes), ErrorSet::of(error.code())))
            }
        }
    }

    /// Continues a follower's request. Makes its response when it is due, or has a helper thread make a long one.
    fn advance_follower<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let State::Follower(session) = request.state else { panic!("the request is a follower's") };
        let cluster = context.node.client_view(request.info.listener);
        let response = self.followers.advance(context.now, cluster, context.effects, session)?;
        request.state = State::Helper;
        if response.partition_count() > ITEMS_ON_THE_LOOP_MAX {
            self.start_task(context, id, |_, info| {
                TaskResult::FetchResponse(FetchResponse::for_follower(info, response))
            });
            return None;
        }
        if response.is_usual() {
            let reply = self.followers.reply(context, request.info, response);
            return Some(self.answer(context, id, reply, false));
        }
        let response = FetchResponse::for_follower(request.info, response);
        Some(self.answer_fetch(context, id, response))
    }

    /// Finds the session of a fetch and the cores of its partitions.
    fn begin_client_fetch<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        mut fetch: DecodedFetch,
        requester: Requester,
    ) -> Option<Answer> {
        let info = self.requests.get(to_token(id))?.info;
        fetch.rack.take_if(|_| !context.node.selects_by_rack);
        fetch_quota::note_work(context, requester.quotas, 0);
        let found = match fetch.is_isolation_level_valid {
            true => {
                self.fetch_sessions.begin_request(context.now, &requester.rights.caller().principal, &fetch.metadata)
            }
            false => Err(ErrorCode::UnknownServerError),
        };
        let (fetch_context, session) = match found {
            Ok(found) => found,
            Err(error) => {
                // Errors of sessions concern no partitions.
                let named = if fetch.is_isolation_level_valid { Vec::new() } else { fetch.fetches };
                let info = RequestInfo { throttle_ms: fetch_quota::take(context, requester.quotas, 0), ..info };
                let bytes = FetchResponse::refusal(info, error, named.into_iter().map(|(key, _)| key));
                let answer = self.answer_with(context, id, Some(bytes), ErrorSet::of(error.code()));
                return Some(Answer { mute_ms: info.throttle_ms, ..answer });
            }
        };
        let bytes_max = context.node.settings.typed().fetch_max_bytes.min(fetch.max_bytes).max(0) as u32;
        let bytes_max = bytes_max.min(context.effects.meters.fetch_bytes_max(requester.quotas.fetch));
        let max_wait_ms = fetch.max_wait_ms;
        let in_session = session.as_ref().map_or(0, |session| session.partition_count());
        if fetch.is_long(in_session, context.node.view.topic_count(), requester.rights.are_unlimited()) {
            let mut session = match fetch_context {
                FetchContext::Incremental { session_id } => {
                    self.fetch_sessions.lend(session_id).map(|s| (session_id, s))
                }
                FetchContext::Sessionless | FetchContext::Full { .. } => None,
            };
            self.fetch_sessions.drop_ended(&mut context.effects.outputs);
            self.start_task(context, id, move |node, info| {
                let (cluster, lent) = (node.client_view(info.listener), session.as_mut().map(|(_, lent)| &mut **lent));
                let fetch = Box::new(PendingFetch::new(cluster, &requester, fetch, fetch_context, lent, bytes_max));
                TaskResult::FetchLocated { fetch, max_wait_ms, session }
            });
            return None;
        }
        let cluster = context.node.client_view(info.listener);
        let fetch = PendingFetch::new(cluster, &requester, fetch, fetch_context, session, bytes_max);
        if let FetchContext::Incremental { session_id } = fetch_context {
            self.fetch_sessions.count(session_id);
            self.fetch_sessions.end_if_empty(session_id);
        }
        self.fetch_sessions.drop_ended(&mut context.effects.outputs);
        self.ask_for_records(context, id, fetch, max_wait_ms)
    }

    /// Asks the cores of a fetch's partitions. The fetch waits for records if it may.
    fn ask_for_records<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        mut fetch: PendingFetch,
        max_wait_ms: i32,
    ) -> Option<Answer> {
        let timer = (max_wait_ms > 0 && fetch.may_wait()).then(|| {
            let deadline = context.now + Duration::from_millis(max_wait_ms as u64);
            context.effects.timers.insert(deadline, Timer::Fetch(id))
        });
        let is_complete = fetch.begin(&mut fetch_turn(context, id), timer);
        self.requests.get_mut(to_token(id))?.state = State::Fetch(fetch);
        if is_complete { self.finish_fetch(context, id) } else { None }
    }

    /// All partitions of a fetch have answered: makes the response, or has a helper thread make a long one.
    fn finish_fetch<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let info = request.info;
        let State::Fetch(mut fetch) = std::mem::replace(&mut request.state, State::Helper) else {
            panic!("only fetches are finished here")
        };
        fetch.cancel_timer(context.effects);
        let is_long = fetch.is_long();
        let throttle_ms = fetch_quota::take(context, fetch.client().quotas, fetch.record_bytes());
        if throttle_ms > 0 {
            let bytes = FetchResponse::throttled(RequestInfo { throttle_ms, ..info }, fetch.options().context);
            if is_long {
                drop_on_helper(&mut context.effects.outputs, fetch);
            }
            return Some(Answer { mute_ms: throttle_ms, ..self.answer(context, id, reply(bytes), false) });
        }
        let session = ResponseSession::take(&mut self.fetch_sessions, context, &fetch);
        let respond = |node: &NodeContext, info: RequestInfo| {
            FetchResponse::new(node.client_view(info.listener), info, fetch, session)
        };
        if is_long {
            self.start_task(context, id, |node, info| TaskResult::FetchResponse(respond(node, info)));
            return None;
        }
        let mut response = respond(context.node, info);
        if let Some((session_id, session)) = response.session.take() {
            self.fetch_sessions.put_back(session_id, session);
        }
        Some(self.answer_fetch(context, id, response))
    }

    fn answer_fetch<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        response: FetchResponse,
    ) -> Answer {
        response.count(ApiKey::Fetch, &mut context.effects.outputs);
        fetch_quota::on_response(context, &response);
        let failed = response.failed;
        let reply = response.into_reply(context.arena, &mut context.effects.spare_parts);
        self.answer(context, id, reply, failed)
    }

    /// `bytes` is `None` if the client wants no response.
    fn answer_with<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        bytes: Option<Vec<u8>>,
        errors: ErrorSet,
    ) -> Answer {
        let api = self.requests.get(to_token(id)).expect("the request is pending").info.api;
        context.effects.outputs.count_errors(api, errors);
        let failed = api == ApiKey::Produce && !errors.is_empty();
        let reply = match bytes {
            Some(bytes) => reply(bytes),
            None if failed => Reply::Close,
            None => Reply::Nothing,
        };
        self.answer(context, id, reply, failed)
    }

    /// Removes a request that has its reply.
    fn answer<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId, reply: Reply, failed: bool) -> Answer {
        let request = self.requests.remove(to_token(id)).expect("the request is pending");
        let took = context.now.since(request.began);
        context.effects.outputs.answered.push(AnsweredRequest { api: request.info.api, took, failed });
        context.effects.outputs.count_sample(request.info.sample_weight, took, request.times);
        Answer::new(request.slot, Ok(reply))
    }
}

fn fetch_turn<'a, S>(context: &'a mut Context<'_, S>, id: PendingRequestId) -> FetchTurn<'a> {
    FetchTurn { now: context.now, id, effects: context.effects }
}
