//! The classic protocol, eager or cooperative. The member does not know whether its group has been converted.

use super::member::{Member, Turn};
use super::protocol::{Next, Protocol};
use crate::groups::embedded;
use crate::groups::terms::{Holdings, Partition, Role, by_topic};
use crate::groups::topics::{Catalog, FIRST_TOPICS, LATE_TOPICS};
use crate::{Checked, Excuse, VersionedRequest, all_succeed};
use base::{Monotonic, SortedMap};
use bytes::Bytes;
use wire::messages::consumer_protocol_subscription::TopicPartition;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    SyncGroupRequest,
};
use wire::{ErrorCode, KafkaString, ResponseKind};

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "roundrobin";

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Joining,
    /// Only the leader has assignments.
    Syncing {
        generation: i32,
        assignments: Vec<SyncGroupRequestAssignment>,
    },
    Stable,
    /// The member joins again when it has revoked what it must.
    Revoking,
}

/// What a member knew when it last sent JoinGroup.
#[derive(Debug, Default)]
struct Joined {
    topics: Vec<&'static str>,
    catalog_version: i32,
    downgrades: u64,
}

#[derive(Debug, Default)]
pub struct Classic {
    phase: Phase,
    joined: Joined,
    /// The rebalances that the member has completed with its id. As user data, the number makes each later JoinGroup
    /// start a rebalance.
    rounds: u32,
    sent_at: Monotonic,
    /// When the member sent a JoinGroup that got no answer, while that may be the last request to renew its session.
    unanswered_join: Option<Monotonic>,
}

impl Classic {
    fn wants_rebalance(&self, member: &Member, turn: &mut Turn<'_>) -> bool {
        // A static member gets the assignment of its predecessor, which may have had other topics, or may have died
        // between two cooperative rounds.
        let has_inherited = self.rounds == 1 && member.instance_id().is_some();
        (has_inherited && (turn.is_calm || turn.random.chance(1, 6)))
            || self.joined.topics != member.claim().subscription.names
            || self.joined.catalog_version != turn.ledger.catalog.version()
    }

    fn begin_rebalance(&mut self, member: &mut Member, turn: &mut Turn<'_>) {
        self.phase = Phase::Revoking;
        if !turn.habits.is_cooperative {
            member.assign(Holdings::new(), turn);
        }
    }

    fn join(&mut self, member: &Member, turn: &Turn<'_>) -> JoinGroupRequest {
        let claim = member.claim();
        self.phase = Phase::Joining;
        self.joined = Joined {
            topics: claim.subscription.names.clone(),
            catalog_version: turn.ledger.catalog.version(),
            downgrades: turn.ledger.writes.downgrades,
        };
        let owned = by_topic(&claim.owned, Role::Active);
        let owned = owned.map(|(topic, partitions)| TopicPartition { topic: topic.into(), partitions });
        let metadata = embedded::write(&ConsumerProtocolSubscription {
            topics: self.joined.topics.iter().copied().map(Into::into).collect(),
            user_data: Some(Bytes::copy_from_slice(&self.rounds.to_be_bytes())),
            owned_partitions: owned.collect(),
            ..Default::default()
        });
        JoinGroupRequest {
            group_id: member.group_id(),
            session_timeout_ms: turn.habits.session_timeout.as_millis() as i32,
            rebalance_timeout_ms: turn.habits.rebalance_timeout.as_millis() as i32,
            member_id: member.id(),
            group_instance_id: member.instance_id(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupRequestProtocol { name: ASSIGNOR.into(), metadata, ..Default::default() }],
            ..Default::default()
        }
    }

    fn on_synced(&mut self, assignment: &[u8], member: &mut Member, turn: &mut Turn<'_>) -> Checked<Next> {
        let Phase::Syncing { generation, .. } = self.phase else { unreachable!("SyncGroup was sent") };
        self.rounds += 1;
        let unanswered_join = self.unanswered_join.take();
        member.set_epoch(generation);
        member.assign(embedded::read_assignment(assignment)?, turn);
        if member.claim().is_revoking {
            self.phase = Phase::Revoking;
        } else {
            self.phase = Phase::Stable;
            if unanswered_join.is_some() {
                turn.ledger.situations.excuse(Excuse::REPEATED_JOIN);
            }
            member.renew_lease(unanswered_join.unwrap_or(self.sent_at), turn.habits);
        }
        Ok(Next::AfterInterval)
    }

    fn on_error(&mut self, code: i16, member: &mut Member, turn: &mut Turn<'_>) -> Checked<Next> {
        if matches!(self.phase, Phase::Syncing { .. }) {
            self.phase = Phase::Joining;
        }
        match ErrorCode::from_code(code) {
            // The next JoinGroup takes part in a rebalance, which renews the session.
            Some(ErrorCode::RebalanceInProgress) if matches!(self.phase, Phase::Joining) => self.unanswered_join = None,
            Some(ErrorCode::RebalanceInProgress) => {
                self.begin_rebalance(member, turn);
                return Ok(if member.claim().is_revoking { Next::AfterInterval } else { Next::AtOnce });
            }
            Some(ErrorCode::IllegalGeneration) => {
                let may_be_converted =
                    !turn.ledger.is_watched || self.joined.downgrades < turn.ledger.writes.downgrades;
                if may_be_converted || matches!(self.phase, Phase::Joining) {
                    turn.ledger.situations.excuse(Excuse::ILLEGAL_GENERATION);
                    member.lose_all();
                } else {
                    member.on_fenced(ErrorCode::IllegalGeneration, turn)?;
                }
                self.phase = Phase::Joining;
            }
            Some(error @ (ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId)) => {
                member.on_fenced(error, turn)?;
                member.set_id(KafkaString::default());
                *self = Classic::default();
            }
            _ => drop(all_succeed(&format!("a classic request of {}", member.seat()), [code])?),
        }
        Ok(Next::AfterBackoff)
    }
}

impl Protocol for Classic {
    fn request(&mut self, member: &mut Member, turn: &mut Turn<'_>) -> VersionedRequest {
        self.sent_at = turn.now;
        if matches!(self.phase, Phase::Stable) && self.wants_rebalance(member, turn) {
            self.begin_rebalance(member, turn);
        }
        match &self.phase {
            Phase::Joining | Phase::Revoking if !member.claim().is_revoking => {
                VersionedRequest::new(9, self.join(member, turn))
            }
            Phase::Syncing { generation, assignments } => {
                let request = SyncGroupRequest {
                    group_id: member.group_id(),
                    generation_id: *generation,
                    member_id: member.id(),
                    group_instance_id: member.instance_id(),
                    protocol_type: Some(PROTOCOL_TYPE.into()),
                    protocol_name: Some(ASSIGNOR.into()),
                    assignments: assignments.clone(),
                    ..Default::default()
                };
                VersionedRequest::new(5, request)
            }
            _ => {
                let request = HeartbeatRequest {
                    group_id: member.group_id(),
                    generation_id: member.claim().epoch,
                    member_id: member.id(),
                    group_instance_id: member.instance_id(),
                    ..Default::default()
                };
                VersionedRequest::new(4, request)
            }
        }
    }

    fn on_response(
        &mut self,
        response: Option<&ResponseKind>,
        member: &mut Member,
        turn: &mut Turn<'_>,
    ) -> Checked<Next> {
        let code = match response {
            Some(ResponseKind::JoinGroup(response)) if response.error_code == ErrorCode::MemberIdRequired.code() => {
                member.set_id(response.member_id.clone());
                return Ok(Next::AtOnce);
            }
            Some(ResponseKind::JoinGroup(response)) if response.error_code == 0 => {
                member.set_id(response.member_id.clone());
                // The excuse is only for followers. A consumer group names no leader, and renews each session.
                if response.leader.is_empty() || response.leader == response.member_id {
                    self.unanswered_join = None;
                }
                let assignments = assign(response, &turn.ledger.catalog)?;
                self.phase = Phase::Syncing { generation: response.generation_id, assignments };
                return Ok(Next::AtOnce);
            }
            Some(ResponseKind::SyncGroup(response)) if response.error_code == 0 => {
                return self.on_synced(&response.assignment, member, turn);
            }
            Some(ResponseKind::Heartbeat(response)) if response.error_code == 0 => {
                if matches!(self.phase, Phase::Stable) {
                    member.extend_lease(self.sent_at, turn);
                }
                return Ok(Next::AfterInterval);
            }
            Some(ResponseKind::JoinGroup(response)) => response.error_code,
            Some(ResponseKind::SyncGroup(response)) => response.error_code,
            Some(ResponseKind::Heartbeat(response)) => response.error_code,
            Some(other) => unreachable!("the classic protocol has no {}", other.api()),
            None => {
                if matches!(self.phase, Phase::Joining) {
                    self.unanswered_join.get_or_insert(self.sent_at);
                }
                ErrorCode::NetworkException.code()
            }
        };
        self.on_error(code, member, turn)
    }

    fn farewell(&self, member: &Member, _: &mut Turn<'_>) -> Option<VersionedRequest> {
        let members = vec![MemberIdentity { member_id: member.id(), ..Default::default() }];
        let request = LeaveGroupRequest { group_id: member.group_id(), members, ..Default::default() };
        (member.instance_id().is_none() && !member.id().is_empty()).then(|| VersionedRequest::new(5, request))
    }
}

/// The leader deals out each topic among its subscribers. It holds back a partition that another member still owns.
fn assign(response: &JoinGroupResponse, catalog: &Catalog) -> Checked<Vec<SyncGroupRequestAssignment>> {
    let mut members: SortedMap<&KafkaString, ConsumerProtocolSubscription> = SortedMap::new();
    for member in response.members.iter().filter(|_| !response.skip_assignment) {
        members.insert(&member.member_id, embedded::read(&member.metadata)?);
    }
    let owns = |member: &ConsumerProtocolSubscription, Partition { topic, index }| {
        member.owned_partitions.iter().any(|one| one.topic == topic && one.partitions.contains(&index))
    };
    let mut shares: SortedMap<_, _> = members.keys().map(|id| (*id, Holdings::new())).collect();
    for topic in FIRST_TOPICS.into_iter().chain(LATE_TOPICS) {
        let subscribers = members.iter().filter(|(_, member)| member.topics.contains(&topic.into()));
        for (partition, (id, _)) in catalog.partitions(topic).zip(subscribers.cycle()) {
            if !members.iter().any(|(other, member)| other.as_str() != id.as_str() && owns(member, partition)) {
                shares.entry(id).or_default().insert(partition, Role::Active);
            }
        }
    }
    let assignments = shares.into_iter().map(|(id, share)| SyncGroupRequestAssignment {
        member_id: id.clone(),
        assignment: embedded::write_assignment(&share),
        ..Default::default()
    });
    Ok(assignments.collect())
}
