//! Begins and finishes the Fetch requests among the pending ones, of consumers and of followers.

use super::{PendingRequests, State, fetch_turn};
use crate::context::{Context, NodeContext};
use crate::fetch::fetch_quota;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_response::{FetchResponse, ResponseSession};
use crate::fetch::fetch_session_cache::FetchContext;
use crate::fetch::follower_sessions::FollowerSessions;
use crate::fetch::pending_fetch::PendingFetch;
use crate::guard::requester::{ClientQuotas, Requester};
use crate::limits::{FETCHED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX};
use crate::outputs::{Timer, drop_on_helper, to_token};
use crate::request::RequestInfo;
use crate::request::helper_tasks::TaskResult;
use crate::request::response::{Answer, reply};
use access::{AclOperation, AclResource};
use handoff::{PendingRequestId, ReaderKind};
use net::Streams;
use std::time::Duration;
use wire::{ApiKey, ErrorCode, ErrorSet};

impl PendingRequests {
    /// Tells the fetches of other brokers from those of clients.
    pub(super) fn begin_fetch<S: Streams>(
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
    pub(super) fn advance_follower<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let State::Follower(session) = request.state else { panic!("the request is a follower's") };
        let cluster = context.node.client_view(request.info.listener);
        let response = self.followers.advance(context.now, cluster, context.effects, session)?;
        request.state = State::Helper;
        if response.answers.len() + response.offsets.len() > ITEMS_ON_THE_LOOP_MAX {
            self.start_task(context, id, |_, info| {
                TaskResult::FetchResponse(FetchResponse::for_follower(info, response))
            });
            return None;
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
        // A decision about a topic takes as long as the look at many partitions.
        let topics = fetch.topic_count + in_session.min(context.node.view.topic_count());
        if fetch.fetches.len().max(in_session) > FETCHED_ON_THE_LOOP_MAX
            || (in_session > 0 && fetch.fetches.len() + fetch.forgotten.len() > ITEMS_ON_THE_LOOP_MAX)
            || (topics > ITEMS_ON_THE_LOOP_MAX && !requester.rights.are_unlimited())
        {
            let mut session = match fetch_context {
                FetchContext::Incremental { session_id } => {
                    self.fetch_sessions.lend(session_id).map(|s| (session_id, s))
                }
                FetchContext::Sessionless | FetchContext::Full { .. } => None,
            };
            self.drop_ended_sessions(context.effects);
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
        self.drop_ended_sessions(context.effects);
        self.ask_for_records(context, id, fetch, max_wait_ms)
    }

    /// Asks the cores of a fetch's partitions. The fetch waits for records if it may.
    pub(super) fn ask_for_records<S>(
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
    pub(super) fn finish_fetch<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        let request = self.requests.get_mut(to_token(id))?;
        let info = request.info;
        let State::Fetch(mut fetch) = std::mem::replace(&mut request.state, State::Helper) else {
            panic!("only fetches are finished here")
        };
        fetch.cancel_timer(context.effects);
        let (count, is_long) = (fetch.partition_count(), fetch.is_long());
        let throttle_ms = fetch_quota::take(context, fetch.client().quotas, fetch.record_bytes());
        if throttle_ms > 0 {
            let bytes = FetchResponse::throttled(RequestInfo { throttle_ms, ..info }, fetch.options().context);
            if is_long {
                drop_on_helper(&mut context.effects.outputs, fetch);
            }
            return Some(Answer { mute_ms: throttle_ms, ..self.answer(context, id, reply(bytes), false) });
        }
        let session = match fetch.options().context {
            FetchContext::Sessionless => ResponseSession::None,
            FetchContext::Full { privileged } => {
                let owner = &fetch.client().principal;
                let id = self.fetch_sessions.reserve(context.now, context.random, owner, privileged, count);
                self.drop_ended_sessions(context.effects);
                ResponseSession::New { id, privileged, now: context.now }
            }
            FetchContext::Incremental { session_id: id } => {
                ResponseSession::Known { id, session: self.fetch_sessions.lend(id) }
            }
        };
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

    pub(super) fn answer_fetch<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        response: FetchResponse,
    ) -> Answer {
        response.count(ApiKey::Fetch, &mut context.effects.outputs);
        fetch_quota::on_response(context, &response);
        let failed = response.failed;
        self.answer(context, id, response.into_reply(context.arena), failed)
    }
}
