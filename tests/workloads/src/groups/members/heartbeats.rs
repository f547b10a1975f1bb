//! The course of the consumer and the streams protocol. Like Kafka's clients, a member sends a field only when it has
//! changed, and all fields after a failure.

use super::member::{Member, Turn};
use super::protocol::{Next, Protocol};
use crate::dialect::Dialect;
use crate::groups::checks::Claim;
use crate::groups::terms::Holdings;
use crate::{Checked, Excuse, VersionedRequest, all_succeed};
use base::Monotonic;
use wire::{ErrorCode, ResponseKind};

pub const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;
/// A static member leaves with this epoch if it wants to return.
const PAUSING_EPOCH: i32 = -2;

pub struct Answer {
    pub error_code: i16,
    pub epoch: i32,
    pub assignment: Option<Holdings>,
}

/// The messages of one protocol.
pub trait Messages: Send + std::fmt::Debug {
    /// `known` is what the coordinator already knows. The request leaves that out.
    fn heartbeat(&self, member: &Member, epoch: i32, known: Option<&Claim>, turn: &Turn<'_>) -> VersionedRequest;

    fn read(&self, response: &ResponseKind, turn: &Turn<'_>) -> Checked<Answer>;
}

#[derive(Debug)]
pub struct Heartbeats<D> {
    messages: D,
    /// What the last heartbeat has reported, unless it has failed.
    known: Option<Claim>,
    sent_at: Monotonic,
    /// No earlier member can still hold the instance id.
    is_instance_free: bool,
}

impl<D> Heartbeats<D> {
    pub fn new(messages: D, is_instance_free: bool) -> Heartbeats<D> {
        Heartbeats { messages, known: None, sent_at: Monotonic::ZERO, is_instance_free }
    }

    fn on_error(&self, code: i16, member: &mut Member, turn: &mut Turn<'_>) -> Checked<()> {
        use ErrorCode::{FencedInstanceId, FencedMemberEpoch, GroupIdNotFound, UnknownMemberId, UnreleasedInstanceId};
        let is_joining = member.claim().epoch == JOINING_EPOCH;
        match ErrorCode::from_code(code) {
            Some(error @ (UnknownMemberId | FencedMemberEpoch | GroupIdNotFound)) if !is_joining => {
                member.on_fenced(error, turn)?;
                if error == UnknownMemberId && turn.dialect == Dialect::FranzGo && member.instance_id().is_none() {
                    turn.ledger.situations.count("fenced members that rejoined with a new id");
                    member.choose_id(turn.random);
                } else {
                    turn.ledger.situations.count("fenced members that rejoined with their id");
                }
                Ok(())
            }
            Some(error @ (FencedInstanceId | UnreleasedInstanceId)) if member.has_strays() => {
                member.on_fenced(error, turn)
            }
            Some(UnreleasedInstanceId) if is_joining && !self.is_instance_free => {
                turn.ledger.situations.count("instance ids that were not released");
                Ok(())
            }
            Some(ErrorCode::UnknownServerError) if is_joining && turn.habits.meets_kafka => {
                turn.ledger.situations.excuse(Excuse::FAILED_CONVERSION);
                Ok(())
            }
            _ => all_succeed(&format!("a heartbeat of {}", member.id()), [code]).map(drop),
        }
    }
}

impl<D: Messages> Protocol for Heartbeats<D> {
    fn request(&mut self, member: &mut Member, turn: &mut Turn<'_>) -> VersionedRequest {
        self.sent_at = turn.now;
        let known = self.known.replace(member.claim().clone());
        self.messages.heartbeat(member, member.claim().epoch, known.as_ref(), turn)
    }

    fn on_response(
        &mut self,
        response: Option<&ResponseKind>,
        member: &mut Member,
        turn: &mut Turn<'_>,
    ) -> Checked<Next> {
        let reported = self.known.take().expect("a heartbeat was sent");
        let Some(response) = response else { return Ok(Next::AfterBackoff) };
        let answer = self.messages.read(response, turn)?;
        if answer.error_code != ErrorCode::None.code() {
            self.on_error(answer.error_code, member, turn)?;
            return Ok(Next::AfterBackoff);
        }
        if answer.epoch < reported.epoch.max(JOINING_EPOCH + 1) {
            return Err(member.violation(&format!("gets the epoch {}", answer.epoch)));
        }
        member.set_epoch(answer.epoch);
        if let Some(assignment) = answer.assignment {
            let is_back = reported.epoch == JOINING_EPOCH && member.instance_id().is_some() && !assignment.is_empty();
            turn.ledger.situations.count_if(is_back, "static members that got partitions back");
            member.assign(assignment, turn);
        }
        member.renew_lease(self.sent_at, turn.habits);
        let next = if member.claim().owned == reported.owned { Next::AfterInterval } else { Next::AtOnce };
        self.known = Some(reported);
        Ok(next)
    }

    fn farewell(&self, member: &Member, turn: &mut Turn<'_>) -> Option<VersionedRequest> {
        let returns = member.instance_id().is_some() && turn.random.chance(3, 4);
        let epoch = if returns { PAUSING_EPOCH } else { LEAVING_EPOCH };
        Some(self.messages.heartbeat(member, epoch, Some(member.claim()), turn))
    }
}

/// The member epoch in a successful response of either protocol.
pub fn accepted_epoch(response: &ResponseKind) -> Option<i32> {
    match response {
        ResponseKind::ConsumerGroupHeartbeat(response) if response.error_code == 0 => Some(response.member_epoch),
        ResponseKind::StreamsGroupHeartbeat(response) if response.error_code == 0 => Some(response.member_epoch),
        _ => None,
    }
}
