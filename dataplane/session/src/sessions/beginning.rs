//! Begins a request: hands it to the component of `Sessions` that answers its API.

use super::Sessions;
use crate::cluster::own_answers;
use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::ResponseSlot;
use crate::context::{Context, Turn};
use crate::guard;
use crate::produce::path_choice::begin_ordinary;
use crate::request::Request;
use crate::request::response::{Answer, reply};
use crate::route::{Route, route};
use net::Streams;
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
        let Sessions { core, node, connections, pending, recent_topics, effects, .. } = self;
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
        let is_produce = request.info.api == ApiKey::Produce;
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
}
