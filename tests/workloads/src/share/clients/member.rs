//! The membership of a consumer in its group.

use crate::share::checks::SharedLedger;
use crate::share::scenario::HEARTBEAT_INTERVAL;
use crate::share::terms::{GROUPS, TOPIC};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, Shared, VersionedRequest, all_succeed};
use base::{Monotonic, Random, SortedSet, Uuid};
use wire::messages::ShareGroupHeartbeatRequest;
use wire::{ApiKey, ErrorCode, KafkaString, ResponseKind};

const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;
const FENCED: [ErrorCode; 2] = [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch];

pub struct Member {
    pub id: KafkaString,
    pub assignment: SortedSet<i32>,
    /// The member before this one closes its sessions and leaves the group. Otherwise it has died.
    pub predecessor_leaves: bool,
}

impl Member {
    pub fn new(predecessor_leaves: bool, random: &mut Random) -> Member {
        let id = Uuid(random.next_u64().into()).to_string().into();
        Member { id, assignment: SortedSet::new(), predecessor_leaves }
    }
}

#[derive(Debug)]
pub struct Heartbeats {
    group: &'static str,
    member: Shared<Member>,
    /// The member that has sent the last heartbeat.
    id: KafkaString,
    epoch: i32,
    /// After a failure, the subscription is sent again, and so the coordinator repeats the assignment.
    has_succeeded: bool,
    pauses: bool,
    ledger: SharedLedger,
    /// Until this time, a stray heartbeat may take an assignment that the member never sees.
    strays_until: Monotonic,
    sent_at: Monotonic,
}

impl Heartbeats {
    pub fn new(group: &'static str, member: Shared<Member>, ledger: SharedLedger) -> Heartbeats {
        let id = member.lock().id.clone();
        Heartbeats {
            group,
            member,
            id,
            epoch: JOINING_EPOCH,
            has_succeeded: false,
            pauses: false,
            ledger,
            strays_until: Monotonic::ZERO,
            sent_at: Monotonic::ZERO,
        }
    }
}

impl ModelClient for Heartbeats {
    fn on_stray(&mut self, _: ApiKey, until: Monotonic, _: &mut History) {
        self.strays_until = self.strays_until.max(until);
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        // The first group has the internal topics created. The second one initializes its state under faults.
        if self.group != GROUPS[0] && !self.ledger.lock().has_delivered && !history.is_ending() {
            return ClientAction::Idle;
        }
        self.sent_at = history.true_time();
        let member = self.member.lock();
        if member.id != self.id && member.predecessor_leaves && self.epoch > JOINING_EPOCH {
            self.epoch = LEAVING_EPOCH;
        } else if member.id != self.id {
            self.id = member.id.clone();
            self.epoch = JOINING_EPOCH;
            self.has_succeeded = false;
        } else if std::mem::take(&mut self.pauses) {
            return ClientAction::Wait(HEARTBEAT_INTERVAL / if member.assignment.is_empty() { 3 } else { 1 });
        }
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscribed_topic_names: (!std::mem::take(&mut self.has_succeeded)).then(|| vec![TOPIC.into()]),
            ..Default::default()
        };
        ClientAction::Send(vec![VersionedRequest::new(1, request)])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::ShareGroupHeartbeat(response)] = responses else { return Ok(ClientProgress::Retry) };
        tracing::debug!(self.group, "MEMBER {} gets {response:?}", self.id);
        let mut member = self.member.lock();
        if FENCED.map(ErrorCode::code).contains(&response.error_code) {
            history.count("members fenced");
            member.assignment.clear();
            self.epoch = JOINING_EPOCH;
            return Ok(ClientProgress::Retry);
        }
        if !all_succeed("ShareGroupHeartbeat", [response.error_code])? {
            return Ok(ClientProgress::Retry);
        }
        if let Some(assignment) = response.assignment.as_ref().filter(|_| member.id == self.id) {
            member.assignment =
                assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions).copied().collect();
        }
        self.epoch = response.member_epoch;
        self.has_succeeded = self.strays_until <= self.sent_at;
        self.pauses = true;
        Ok(ClientProgress::Made)
    }
}
