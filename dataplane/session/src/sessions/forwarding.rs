//! The inputs of `Sessions` that concern the control plane. They go to `ForwardedRequests` and to the link's credit.

use super::Sessions;
use crate::connection::response_queue::ResponseSlot;
use crate::context::{Context, Turn};
use crate::guard::meters::percent_seconds;
use crate::request::Request;
use crate::request::response::Answer;
use base::Now;
use bytes::Bytes;
use net::Streams;
use std::time::Duration;

impl Sessions {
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
