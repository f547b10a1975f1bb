//! What operations on groups get and return.

use super::settings::GroupSettings;
use super::state::member::Protocol;
use super::state::members_memory::MemoryReservation;
use super::state::modern::{NewTarget, Resolution, Task};
use super::state::records::GroupRecord;
use crate::messages::Client;
use crate::response::{Reply, WaitingClient};
use crate::runtime::{OperationContext, OperationOutcome};
use crate::share::terms::Initialization;
use access::Rights;
use base::{PartitionId, SortedMap};
use bytes::Bytes;
use wire::messages::{JoinGroupResponse, SyncGroupResponse};
use wire::{ErrorCode, KafkaString, ResponseKind};

pub(crate) type GroupContext<'a> = OperationContext<'a, GroupTimer, GroupSettings>;
pub(crate) type GroupOutcome = OperationOutcome<GroupRecord, GroupEffect>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupTimer {
    /// The session of a member ends. Names the group and the member.
    Session(KafkaString, KafkaString),
    /// The members of this classic group had enough time to join.
    Join(KafkaString),
    /// The members of this classic group had enough time to send SyncGroup.
    Sync(KafkaString),
    /// A member of a modern group had enough time to revoke its items. A classic member had enough to join or to sync.
    Rebalance(KafkaString, KafkaString),
    /// The request of this member stops waiting for the assignor.
    Resume(KafkaString, KafkaString),
    /// The next part of this group's target assignment is written.
    WriteTarget(KafkaString),
    /// This streams group has waited long enough for its first members.
    InitialDelay(KafkaString),
    /// After a load, the members get their sessions in steps. Names the group and the member that come next.
    StartSessions(KafkaString, KafkaString),
    /// Expired offsets are deleted, from this group id on.
    Cleanup { from: KafkaString },
}

/// Each result names its group.
#[derive(Clone, Debug)]
pub(crate) enum GroupJobResult {
    Partitions(KafkaString, NewTarget<PartitionId>),
    Tasks(KafkaString, NewTarget<Task>),
    Pattern { group: KafkaString, pattern: KafkaString, resolution: Option<Resolution> },
}

/// The client that has sent a heartbeat.
pub(crate) struct Sender<'a> {
    pub waiting: WaitingClient,
    pub client: &'a Client,
    pub rights: &'a Rights,
}

/// Work that follows when a record is appended or refused.
#[derive(Debug)]
pub(crate) enum GroupEffect {
    /// The leader's assignment for a generation. The reservation accounts for its memory until then.
    Assigned {
        group: KafkaString,
        generation: i32,
        assignment: SortedMap<KafkaString, Bytes>,
        reservation: MemoryReservation,
    },
    /// A static member of a stable group joined again and got a new member id.
    StaticMemberReplaced(Box<ReplacedMember>),
    /// A share group has listed partitions that need state.
    Initializing(Initialization),
}

/// A static member before it got a new member id (KIP-345). If the record is refused, the old state comes back.
#[derive(Debug)]
pub(crate) struct ReplacedMember {
    pub group: KafkaString,
    pub client: WaitingClient,
    pub instance: KafkaString,
    pub new_id: KafkaString,
    pub old_id: KafkaString,
    pub old_leader: Option<KafkaString>,
    pub old_protocols: Vec<Protocol>,
    /// Accounts for the memory of `old_protocols`.
    pub reservation: MemoryReservation,
    pub old_rebalance_timeout_ms: i32,
    pub old_session_timeout_ms: i32,
}

/// Answers a client at once.
pub(crate) fn respond(context: &mut GroupContext<'_>, client: WaitingClient, response: impl Into<ResponseKind>) {
    context.replies.push(Reply::whole(client, response));
}

/// Refused clients try again many times per second, so only the first refusal of a series is logged.
pub(crate) fn log_full_memory(context: &mut GroupContext<'_>, refused: &'static str, group: &str, bytes: usize) {
    if context.shared.memory_refusals.begins(context.now.monotonic, refused) {
        tracing::info!(group, bytes, "refused {refused}: the memory for members of groups is full");
    }
}

pub(crate) fn join_error(member: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { member_id: member.into(), error_code: error.code(), ..Default::default() }
}

pub(crate) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..Default::default() }
}
