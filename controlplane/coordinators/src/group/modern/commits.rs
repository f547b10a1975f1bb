//! Who may commit and fetch the offsets of a modern group.

use crate::group::state::modern::{GroupKind, ModernGroup, ModernMember};
use base::PartitionId;
use wire::ErrorCode;
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;

pub(crate) struct Committer<'a> {
    pub member: &'a str,
    pub epoch: i32,
    /// The version of the request knows only the generations of classic groups.
    pub is_classic_only: bool,
}

/// A commit may overtake the heartbeat response that raises the epoch. So an older epoch is accepted for partitions
/// that the member has held since then (KIP-1251). Each partition comes with the name of its topic.
pub(crate) fn check_committer<'a, K: GroupKind>(
    group: &ModernGroup<K>,
    committer: &Committer<'_>,
    mut partitions: impl Iterator<Item = (&'a str, PartitionId)>,
) -> Result<(), ErrorCode> {
    if committer.epoch < 0 && group.is_empty() {
        return Ok(());
    }
    let member = group.member(committer.member).ok_or(ErrorCode::UnknownMemberId)?;
    if committer.is_classic_only && !member.is_classic() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let was_held = |(topic, partition)| {
        let held = group.kind().item_of(topic, partition).and_then(|item| member.current.held(&item));
        held.is_some_and(|held| held.since <= committer.epoch)
    };
    let epoch = member.current.epoch;
    let is_allowed = committer.epoch == epoch || (committer.epoch < epoch && partitions.all(was_held));
    if is_allowed { Ok(()) } else { Err(wrong_epoch(member)) }
}

/// Administrators name no member.
pub(crate) fn check_fetcher<K: GroupKind>(
    group: &ModernGroup<K>,
    request: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    if request.member_id.is_none() && request.member_epoch < 0 {
        return Ok(());
    }
    let member = request.member_id.as_ref().and_then(|id| group.member(id)).ok_or(ErrorCode::UnknownMemberId)?;
    if request.member_epoch == member.current.epoch { Ok(()) } else { Err(wrong_epoch(member)) }
}

fn wrong_epoch<K: GroupKind>(member: &ModernMember<K>) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
