//! Where a request goes when it begins: to a component of `Sessions`, or over the link to the control plane.

use super::Sessions;
use crate::cluster::own_answers;
use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::ResponseSlot;
use crate::context::{Context, Turn};
use crate::guard;
use crate::guard::meters::percent_seconds;
use crate::produce::path_choice::begin_ordinary;
use crate::request::Request;
use crate::request::response::{Answer, reply};
use crate::route::{Route, route};
use base::Now;
use bytes::Bytes;
use net::Streams;
use std::time::Duration;
use wire::{ApiKey, DecodeError};

/// How a request has begun.
enum Begun {
    /// The answer, unless the request waits for partitions.
    Here(Option<Answer>),
    /// Only the control plane can answer the request.
    ForControlPlane,
}

impl Sessions {
    pub(super) fn begin<S: Streams>(&mut self, turn: &mut Turn<'_, S>, slot: ResponseSlot, mut request: Request) {
        let Sessions { core, node, connections, pending, recent_topics, sampler, effects, .. } = self;
        let is_produce = request.info.api == ApiKey::Produce;
        if is_produce {
            request.info.sample_weight = sampler.weigh(turn.now.monotonic);
        }
        let context = &mut Context::new(turn, node, effects);
        if node.screens_requests
            && let Some(connection) = connections.get_mut(slot.stream)
        {
            if let Err(reason) = guard::screen(context, connection, &mut request) {
                return connection.end(context, reason);
            }
            // The response of an ordinary Produce has no throttle time.
            if request.info.throttle_ms > 0 {
                return self.begin_general(turn, slot, request);
            }
        }
        if !(is_produce && begin_ordinary(context, *core, connections, pending, recent_topics, slot, &mut request)) {
            self.begin_general(turn, slot, request);
        }
    }

    /// Begins any request but an ordinary Produce.
    #[inline(never)]
    fn begin_general<S: Streams>(&mut self, turn: &mut Turn<'_, S>, slot: ResponseSlot, mut request: Request) {
        let api = request.info.api;
        let Some(connection) = self.connections.get_mut(slot.stream) else { return };
        if connection.is_renewed_by(api, turn.now.monotonic) {
            return self.logins(turn).on_handshake(slot, &request);
        }
        let requester = connection.requester(&self.node, api);
        let context = &mut Context::new(turn, &self.node, &mut self.effects);
        if matches!(api, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
            let answer = self.shares.begin(context, slot, requester, request);
            return answer.into_iter().for_each(|answer| self.connections.reply(context, answer));
        }
        let answered = |reply| Begun::Here(Some(Answer::new(slot, reply)));
        let begun = match route(api) {
            Some(Route::Partitions) => self.pending.begin(context, slot, &requester, &mut request).map(Begun::Here),
            Some(Route::View) => match self.admission.refusal(self.node.client_view(request.info.listener), api) {
                Some(reason) => Ok(answered(Err(reason))),
                None => own_answers::respond(context, &mut self.producer_ids, connection, &requester.rights, &request)
                    .map(|bytes| bytes.map_or(Begun::ForControlPlane, |bytes| answered(Ok(reply(bytes))))),
            },
            Some(Route::ControlPlane) => Ok(self
                .admission
                .coordinator_refusal(api)
                .map_or(Begun::ForControlPlane, |reason| answered(Err(reason)))),
            None => unreachable!("requests that are not served end their connection"),
        };
        let answer = match begun {
            Ok(Begun::Here(answer)) => answer,
            Ok(Begun::ForControlPlane) => self.forward(turn, slot, request),
            // The request is too long for the loop. It is the only one of its connection until it is answered, since a
            // helper thread finishes it at any time.
            Err(DecodeError::ElementLimitReached) => {
                connection.responses().make_exclusive(slot.number);
                self.pending.begin_on_helper(context, slot, requester, request);
                None
            }
            Err(error) => Some(Answer::new(slot, Err(EndReason::malformed(api, error)))),
        };
        if let Some(answer) = answer {
            self.connections.reply(&mut Context::new(turn, &self.node, &mut self.effects), answer);
        }
    }

    pub fn on_link_up<S: Streams>(&mut self, turn: &mut Turn<'_, S>) {
        self.admission.credit().on_link_up();
        self.use_credit(turn);
    }

    pub fn on_link_down<S: Streams>(&mut self, turn: &mut Turn<'_, S>) {
        self.admission.credit().on_link_down();
        for answer in self.forwarded.on_link_down(turn.now.monotonic, &mut self.effects) {
            self.reply_and_advance(turn, Some(answer));
        }
        self.use_credit(turn);
    }

    /// The control plane has memory for the body of a large request.
    pub fn on_body_wanted<S: Streams>(&mut self, turn: &mut Turn<'_, S>, id: u64) {
        if !self.forwarded.on_body_wanted(&mut self.effects, id) {
            self.admission.credit().release(id);
            self.use_credit(turn);
        }
    }

    /// The coordinator has a request that may wait for other members of the group.
    pub fn on_forward_in_hand<S: Streams>(&mut self, turn: &mut Turn<'_, S>, id: u64) {
        self.forwarded.on_taken(id);
        self.admission.credit().release(id);
        self.use_credit(turn);
    }

    /// The control plane has worked for so long on a request.
    pub fn on_forward_time(&mut self, now: Now, id: u64, took: Duration) {
        self.effects.charge(now.monotonic, self.admission.credit().time_quota(id), percent_seconds(took));
    }

    /// A part of the control plane's response, but not its last.
    pub fn on_forward_part(&mut self, id: u64, bytes: Bytes) {
        self.forwarded.on_response_part(id, bytes);
    }

    /// The last part of the control plane's response, or `None` if it has no response.
    pub fn on_forward_answer<S: Streams>(&mut self, turn: &mut Turn<'_, S>, id: u64, response: Option<Bytes>) {
        self.admission.credit().release(id);
        self.use_credit(turn);
        let answer = self.forwarded.on_response(&mut Context::new(turn, &self.node, &mut self.effects), id, response);
        self.reply_and_advance(turn, answer);
    }

    pub(super) fn forward<S: Streams>(
        &mut self,
        turn: &mut Turn<'_, S>,
        slot: ResponseSlot,
        request: Request,
    ) -> Option<Answer> {
        let connection = self.connections.get(slot.stream)?;
        let context = &mut Context::new(turn, &self.node, &mut self.effects);
        self.forwarded.forward(context, self.admission.credit(), connection, slot, request)
    }

    /// Requests that waited for credit go to the control plane: first those that have begun, then those of connections.
    fn use_credit<S: Streams>(&mut self, turn: &mut Turn<'_, S>) {
        self.forwarded.send_unsent(&mut self.effects, self.admission.credit());
        for _ in 0..self.admission.credit().waiting() {
            let Some(stream) = self.admission.credit().begin_retry() else { return };
            self.advance(turn, stream);
            if self.admission.credit().end_retry(stream) {
                return;
            }
        }
    }
}
