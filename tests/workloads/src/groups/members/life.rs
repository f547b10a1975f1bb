//! The loop of a running member: heartbeats, revocations, offsets, and now and then another subscription.

use super::commits::OffsetCall;
use super::heartbeats::{JOINING_EPOCH, accepted_epoch};
use super::member::{Member, Turn};
use super::protocol::{Next, Protocol};
use crate::groups::scenario::HEARTBEAT_INTERVAL;
use crate::groups::terms::ModelGroup;
use crate::groups::topics::Subscription;
use crate::{Checked, ClientAction, ClientProgress, Excuse, VersionedRequest};
use base::Monotonic;
use std::time::Duration;
use wire::ResponseKind;

/// A member's clock counts in these steps.
const TICK: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub struct Life {
    member: Member,
    protocol: Box<dyn Protocol>,
    next_request_at: Monotonic,
    wants_offset_call: bool,
    offset_call: Option<OffsetCall>,
    /// An answer with a new epoch was lost.
    has_missed_epoch: bool,
}

impl Life {
    pub fn new(member: Member, protocol: Box<dyn Protocol>) -> Life {
        Life {
            member,
            protocol,
            next_request_at: Monotonic::ZERO,
            wants_offset_call: false,
            offset_call: None,
            has_missed_epoch: false,
        }
    }

    pub fn member(&self) -> &Member {
        &self.member
    }

    pub fn expect_strays(&mut self, turn: &mut Turn<'_>) {
        self.member.expect_strays(turn);
    }

    pub fn farewell(self, turn: &mut Turn<'_>) -> Option<VersionedRequest> {
        self.protocol.farewell(&self.member, turn)
    }

    pub fn next_action(&mut self, turn: &mut Turn<'_>) -> ClientAction {
        let member = &mut self.member;
        if std::mem::take(&mut self.wants_offset_call)
            && let Some((call, request)) = OffsetCall::some(member, turn)
        {
            self.offset_call = Some(call);
            return ClientAction::Send(vec![request]);
        }
        if !member.revoke(turn.now) && turn.now < self.next_request_at {
            let wakes_at = member.revokes_at().map_or(self.next_request_at, |at| at.min(self.next_request_at));
            return ClientAction::Wait(wakes_at.since(turn.now).max(TICK));
        }
        let may_change =
            turn.habits.varies_subscriptions && member.seat().group != ModelGroup::Streams && !turn.is_calm;
        if may_change && turn.random.chance(1, 30) {
            turn.ledger.situations.count("changes of a subscription");
            member.subscribe(Subscription::some(!member.is_classic(), turn.random));
        }
        self.next_request_at = turn.now;
        ClientAction::Send(vec![self.protocol.request(member, turn)])
    }

    pub fn on_response(&mut self, response: Option<&ResponseKind>, turn: &mut Turn<'_>) -> Checked<ClientProgress> {
        if let Some(call) = self.offset_call.take() {
            let Some(response) = response else { return Ok(ClientProgress::Retry) };
            call.on_response(response, &self.member, turn)?;
            return Ok(ClientProgress::Made);
        }
        let response = response.filter(|response| self.arrives(response, turn));
        match self.protocol.on_response(response, &mut self.member, turn)? {
            Next::AtOnce => {}
            Next::AfterInterval => {
                self.next_request_at = turn.now + HEARTBEAT_INTERVAL;
                self.wants_offset_call = self.member.claim().is_revoking || turn.random.chance(1, 4);
            }
            Next::AfterBackoff => return Ok(ClientProgress::Retry),
        }
        Ok(ClientProgress::Made)
    }

    /// Decides whether an answer reaches the member.
    fn arrives(&mut self, response: &ResponseKind, turn: &mut Turn<'_>) -> bool {
        if let ResponseKind::ConsumerGroupHeartbeat(response) = response
            && let Some(assignment) = &response.assignment
            && assignment.topic_partitions.iter().any(|topic| !turn.ledger.catalog.has_id(topic.topic_id))
        {
            turn.ledger.situations.excuse(Excuse::UNKNOWN_TOPIC_ID);
            return false;
        }
        let epoch = self.member.claim().epoch;
        let has_new_epoch = epoch != JOINING_EPOCH && accepted_epoch(response) > Some(epoch);
        let is_lost = !turn.is_calm && turn.random.chance(1, turn.habits.loss_interval);
        let situations = &mut turn.ledger.situations;
        situations.count_if(self.has_missed_epoch && has_new_epoch, "heartbeats accepted with the previous epoch");
        self.has_missed_epoch = is_lost && has_new_epoch;
        if is_lost {
            tracing::debug!("MEMBER {} loses the answer", self.member.seat());
            situations.count("answers lost");
        }
        !is_lost
    }
}
