//! What a member does between two heartbeats: it commits an offset, or reads those of its group.

use super::member::{Member, Turn};
use crate::groups::checks::{CommitEnd, OffsetRead};
use crate::groups::terms::{Partition, Role};
use crate::{Checked, VersionedRequest, all_succeed, pick};
use base::Uuid;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{OffsetCommitRequest, OffsetFetchRequest};
use wire::{ErrorCode, ResponseKind};

/// With these errors, the coordinator refuses a member or its epoch.
const REFUSALS: [ErrorCode; 6] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::GroupIdNotFound,
    ErrorCode::FencedInstanceId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
];

/// The cases of KIP-1251.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitKind {
    CurrentEpoch,
    /// An older epoch, in which the member already had the partition. The coordinator must accept it.
    OlderEpoch,
    /// An older epoch, and a partition that the member has never had. The coordinator must refuse it.
    Foreign,
}

#[derive(Debug)]
pub enum OffsetCall {
    Commit { offset: i64, kind: CommitKind },
    Fetch(OffsetRead),
}

impl OffsetCall {
    pub fn some(member: &Member, turn: &mut Turn<'_>) -> Option<(OffsetCall, VersionedRequest)> {
        let claim = member.claim();
        if turn.random.chance(1, 4) {
            return Some(fetch(member, turn));
        }
        if !member.is_classic() && !member.has_strays() && claim.epoch > 1 && turn.random.chance(1, 8) {
            let topics = claim.subscription.topics().into_iter();
            let foreign = topics
                .flat_map(|topic| turn.ledger.catalog.partitions(topic))
                .find(|partition| member.acquired_in(*partition).is_none())?;
            return Some(commit(member, foreign, CommitKind::Foreign, turn));
        }
        let active: Vec<_> = claim.owned.iter().filter(|(_, role)| **role == Role::Active).collect();
        let partition = (!active.is_empty()).then(|| *pick(turn.random, &active).0)?;
        let is_old = !member.is_classic() && member.acquired_in(partition) < Some(claim.epoch);
        let kind = if is_old && turn.random.chance(1, 2) { CommitKind::OlderEpoch } else { CommitKind::CurrentEpoch };
        Some(commit(member, partition, kind, turn))
    }

    pub fn on_response(self, response: &ResponseKind, member: &Member, turn: &mut Turn<'_>) -> Checked<()> {
        let ledger = &mut *turn.ledger;
        let code = match response {
            ResponseKind::OffsetCommit(response) => response.topics[0].partitions[0].error_code,
            ResponseKind::OffsetFetch(response) => response.groups[0].error_code,
            other => unreachable!("{} has no offsets", other.api()),
        };
        let end = if REFUSALS.map(ErrorCode::code).contains(&code) {
            CommitEnd::Refused
        } else if all_succeed(response.api().name(), [code])? {
            CommitEnd::Acknowledged
        } else {
            CommitEnd::Unknown
        };
        if let (OffsetCall::Commit { .. }, CommitEnd::Acknowledged) = (&self, end) {
            ledger.situations.count(&format!("commits in the group {}", member.seat().group.id()));
            ledger.situations.count_if(member.is_classic(), "commits of classic members");
        }
        match (&self, end) {
            (OffsetCall::Commit { kind: CommitKind::Foreign, .. }, CommitEnd::Acknowledged) => {
                return Err(member.violation("commits with an older epoch for a partition that it has never had"));
            }
            (OffsetCall::Commit { kind: CommitKind::Foreign, .. }, CommitEnd::Refused) => {
                ledger.situations.count("commits refused for a partition of another member");
            }
            (OffsetCall::Commit { kind: CommitKind::OlderEpoch, .. }, CommitEnd::Acknowledged) => {
                ledger.situations.count("commits accepted with an older epoch");
            }
            (_, CommitEnd::Refused) if !member.is_classic() && member.has_lease(turn.now) => {
                return Err(member.violation(&format!("gets {} for {self:?}", ErrorCode::name_of(code))));
            }
            _ => {}
        }
        match (self, response) {
            (OffsetCall::Commit { offset, .. }, _) => ledger.offsets.end_commit(offset, end),
            (OffsetCall::Fetch(read), ResponseKind::OffsetFetch(response)) if code == 0 => {
                ledger.situations.raise("offsets read back", ledger.offsets.end_read(&read, &response.groups[0])?);
            }
            (OffsetCall::Fetch(_), _) => {}
        }
        Ok(())
    }
}

fn commit(
    member: &Member,
    partition: Partition,
    kind: CommitKind,
    turn: &mut Turn<'_>,
) -> (OffsetCall, VersionedRequest) {
    let offset = turn.ledger.offsets.begin_commit(member.seat().group, partition);
    let partitions = vec![OffsetCommitRequestPartition {
        partition_index: partition.index,
        committed_offset: offset,
        ..Default::default()
    }];
    let topic_id = turn.ledger.catalog.id(partition.topic);
    let topic = OffsetCommitRequestTopic { name: partition.topic.into(), topic_id, partitions, ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: member.group_id(),
        generation_id_or_member_epoch: match kind {
            CommitKind::CurrentEpoch => member.claim().epoch,
            CommitKind::OlderEpoch => member.acquired_in(partition).expect("the member owns the partition"),
            CommitKind::Foreign => member.claim().epoch - 1,
        },
        member_id: member.id(),
        group_instance_id: member.instance_id(),
        topics: vec![topic],
        ..Default::default()
    };
    let version = if topic_id == Uuid::ZERO { 9 } else { pick(turn.random, &[9, 10]) };
    (OffsetCall::Commit { offset, kind }, VersionedRequest::new(version, request))
}

fn fetch(member: &Member, turn: &Turn<'_>) -> (OffsetCall, VersionedRequest) {
    let mut group = OffsetFetchRequestGroup { group_id: member.group_id(), topics: None, ..Default::default() };
    if !member.is_classic() {
        group.member_id = Some(member.id());
        group.member_epoch = member.claim().epoch;
    }
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    (OffsetCall::Fetch(turn.ledger.offsets.begin_read(member.seat().group)), VersionedRequest::new(9, request))
}
