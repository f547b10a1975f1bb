//! Decides which member a request is from, and whether it may take part.

use super::editor::GroupEditor;
use super::refusal::Refusal;
use crate::group::state::any_group::StoredKind;
use crate::group::state::modern::{
    AWAY_EPOCH, Change, CurrentAssignment, GroupKind, JOIN_EPOCH, ModernGroup, ModernMember, Unset,
};
use crate::group::state::waiting::Claim;
use std::sync::Arc;
use wire::{ErrorCode, KafkaString};

/// The sender of a heartbeat or a JoinGroup.
pub(crate) struct Applicant<'a, I> {
    pub id: &'a KafkaString,
    pub instance: Option<&'a KafkaString>,
    pub is_joining: bool,
    pub claim: &'a Claim<I>,
}

pub(crate) struct Admitted<K: GroupKind> {
    /// It does not keep the request in memory.
    pub id: KafkaString,
    /// The profile before this request. A new member has no record yet.
    pub profile: Arc<K::Profile>,
    /// The member id that a static member had before.
    pub replaced: Option<KafkaString>,
}

/// The caller writes the new profile. That creates a new member.
pub(crate) fn admit<K: StoredKind>(
    editor: &mut GroupEditor<'_, K>,
    applicant: &Applicant<'_, K::Item>,
) -> Result<Admitted<K>, Refusal> {
    let group = editor.group();
    let known =
        |member: &ModernMember<K>| Admitted { id: member.id.clone(), profile: member.profile.clone(), replaced: None };
    if !applicant.is_joining {
        let member = find_member(group, applicant.id, applicant.instance)?;
        check_epoch(member, applicant.claim)?;
        return Ok(known(member));
    }
    let with_id = group.member(applicant.id);
    let Some((instance, old)) = applicant.instance.and_then(|name| Some((name, group.static_member(name)?))) else {
        let new = || Admitted { id: applicant.id.detached(), profile: Unset::unset(), replaced: None };
        return Ok(with_id.map_or_else(new, known));
    };
    // In the classic protocol, a static member does not say that it leaves.
    let is_released = old.current.epoch == AWAY_EPOCH || old.is_classic() || applicant.claim.epoch.is_none();
    let is_same = old.id == *applicant.id;
    if is_same && !is_released {
        // The member has not got the answer to its first heartbeat.
        return Ok(known(old));
    }
    if !is_released || (with_id.is_some() && !is_same) {
        let text = format!(
            "Static member {} with instance id {instance} cannot join the group because the instance id is owned by {} member.",
            applicant.id, old.id
        );
        return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, text));
    }
    let old_id = old.id.clone();
    Ok(replace(editor, old_id, applicant.id.detached()))
}

/// The new member id takes over the items of the old one, without a rebalance.
fn replace<K: StoredKind>(editor: &mut GroupEditor<'_, K>, old_id: KafkaString, id: KafkaString) -> Admitted<K> {
    let old = editor.member(&old_id);
    let profile = old.profile.clone();
    let target = old.target.clone();
    let current = CurrentAssignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..(**old.current).clone() };
    editor.remove_member(&old_id);
    editor.write(Change::Profile(id.clone(), Some(profile.clone())));
    editor.write(Change::Target(id.clone(), Some(target)));
    editor.write(Change::Current(id.clone(), Some(Arc::new(current))));
    Admitted { id, profile, replaced: Some(old_id) }
}

pub(crate) fn find_member<'a, K: GroupKind>(
    group: &'a ModernGroup<K>,
    id: &str,
    instance: Option<&KafkaString>,
) -> Result<&'a ModernMember<K>, Refusal> {
    let unknown = |text: String| Refusal::new(ErrorCode::UnknownMemberId, text);
    let Some(instance) = instance else {
        return group
            .member(id)
            .ok_or_else(|| unknown(format!("Member {id} is not a member of group {}.", group.id())));
    };
    let member = group.static_member(instance).ok_or_else(|| unknown(format!("Instance id {instance} is unknown.")))?;
    if member.id != *id {
        let text = format!("Static member {id} with instance id {instance} was fenced by member {}.", member.id);
        return Err(Refusal::new(ErrorCode::FencedInstanceId, text));
    }
    Ok(member)
}

/// A member that has missed a response still has its previous epoch. That is harmless if it owns only what it holds.
fn check_epoch<K: GroupKind>(member: &ModernMember<K>, claim: &Claim<K::Item>) -> Result<(), Refusal> {
    let current = &member.current;
    let Some(epoch) = claim.epoch.filter(|epoch| *epoch != current.epoch) else { return Ok(()) };
    let owns_only_held = claim.owned.as_ref().is_some_and(|owned| owned.iter().all(|item| K::covers(current, item)));
    if epoch < current.epoch && epoch == current.previous_epoch && owns_only_held {
        return Ok(());
    }
    let previous = (!K::REVOKES && epoch < current.epoch)
        .then(|| format!(", and it does not match the previous member epoch ({})", current.previous_epoch));
    let text = format!(
        "The {} group member has a {} member epoch ({epoch}) than the one known by the group coordinator ({}){}. The \
         member must abandon all its partitions and rejoin.",
        K::NAME,
        if epoch > current.epoch { "greater" } else { "smaller" },
        current.epoch,
        previous.unwrap_or_default()
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, text))
}

/// Known members stay when the limit is lowered.
pub(crate) fn check_room<K: GroupKind>(
    group: &ModernGroup<K>,
    applicant: &Applicant<'_, K::Item>,
    members_max: usize,
) -> Result<(), Refusal> {
    let is_static = || applicant.instance.is_some_and(|instance| group.static_member(instance).is_some());
    if group.members().len() < members_max || group.member(applicant.id).is_some() || is_static() {
        return Ok(());
    }
    let text = format!("The {} group has reached its maximum capacity of {members_max} members.", K::NAME);
    Err(Refusal::new(ErrorCode::GroupMaxSizeReached, text))
}

/// A heartbeat leaves out what has not changed. This gives the new value of such a field.
pub(crate) fn updated(sent: &Option<KafkaString>, stored: &Option<KafkaString>) -> Option<KafkaString> {
    sent.as_ref().map(KafkaString::detached).or_else(|| stored.clone())
}

/// Whether a heartbeat leaves a field unchanged: it omits the field, or sends the stored value.
pub(crate) fn keeps(sent: &Option<KafkaString>, stored: &Option<KafkaString>) -> bool {
    sent.is_none() || sent == stored
}

/// The rebalance timeout of a heartbeat that does not change it.
pub(crate) const SAME_TIMEOUT: i32 = -1;

pub(crate) fn updated_timeout(sent: i32, stored: i32) -> i32 {
    if sent == SAME_TIMEOUT { stored } else { sent }
}
