//! Moves a member towards its target. The member first revokes what it loses, and stays in its epoch until it confirms
//! that. Then it enters the epoch of the target, and gets each new item as soon as no other member holds it.

use super::editor::GroupEditor;
use super::refusal::Refusal;
use super::sessions::set_rebalance_timer;
use crate::group::operation::{GroupContext, GroupTimer};
use crate::group::state::any_group::StoredKind;
use crate::group::state::modern::{
    Change, CurrentAssignment, GroupKind, Held, MemberState, ModernMember, find, sorted_set,
};
use crate::group::state::waiting::Claim;
use mistakes::Mistake;
use std::sync::Arc;
use wire::{ErrorCode, KafkaString};

/// The difference between a member's assignment and its target.
pub(crate) struct Step<I> {
    pub kept: Vec<Held<I>>,
    pub lost: Vec<Held<I>>,
    /// New items that are free.
    pub gained: Vec<Held<I>>,
    /// Other members still hold new items.
    pub waits: bool,
    pub target_epoch: i32,
}

impl<I: Clone + Ord> Step<I> {
    pub fn towards(
        current: &CurrentAssignment<I>,
        target: &[I],
        target_epoch: i32,
        is_free: impl Fn(&I) -> bool,
    ) -> Self {
        debug_assert!(target.is_sorted() && current.assigned.is_sorted());
        let (kept, lost) = current.assigned.iter().cloned().partition(|held| target.binary_search(&held.item).is_ok());
        let mut step = Step { kept, lost, gained: Vec::new(), waits: false, target_epoch };
        for item in target.iter().filter(|item| find(&current.assigned, item).is_none()) {
            if is_free(item) || Mistake::HandOverBeforeRevocation.is_made() {
                step.gained.push(Held { item: item.clone(), since: target_epoch });
            } else {
                step.waits = true;
            }
        }
        step
    }

    /// The next assignment. If the member has to revoke items, it has `revoking_epoch` meanwhile.
    pub fn take(self, current: &CurrentAssignment<I>, claim: &Claim<I>, revoking_epoch: i32) -> CurrentAssignment<I> {
        let previous_epoch = known_epoch(current, claim);
        if may_own_any(claim, &self.lost) {
            return CurrentAssignment {
                epoch: revoking_epoch,
                previous_epoch,
                state: MemberState::Unrevoked,
                assigned: sorted_set(self.kept),
                revoking: self.lost,
            };
        }
        CurrentAssignment {
            epoch: self.target_epoch,
            previous_epoch,
            state: if self.waits { MemberState::Unreleased } else { MemberState::Stable },
            assigned: sorted_set(self.kept.into_iter().chain(self.gained)),
            revoking: Vec::new(),
        }
    }
}

/// The epoch that the member has sent. It stays valid, so the member may miss any number of responses in a row.
pub(crate) fn known_epoch<I>(current: &CurrentAssignment<I>, claim: &Claim<I>) -> i32 {
    claim.epoch.unwrap_or(current.epoch)
}

/// A member that does not list its items may own all that it has got.
pub(crate) fn may_own_any<I: Ord>(claim: &Claim<I>, items: &[Held<I>]) -> bool {
    items.iter().any(|held| claim.owned.as_ref().is_none_or(|owned| owned.binary_search(&held.item).is_ok()))
}

/// A member in an unknown state has to begin without items.
pub(crate) fn check_state<K: GroupKind>(member: &ModernMember<K>, claim: &Claim<K::Item>) -> Result<(), Refusal> {
    if member.current.state != MemberState::Unknown || claim.owned.as_ref().is_some_and(Vec::is_empty) {
        return Ok(());
    }
    let text = format!(
        "The {} group member is in a unknown state. The member must abandon all its {} and rejoin.",
        K::NAME,
        K::ITEMS
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, text))
}

/// Writes the next assignment of a member if it differs. Returns true if the assigned items have changed.
pub(crate) fn store<K: StoredKind>(
    context: &mut GroupContext<'_>,
    editor: &mut GroupEditor<'_, K>,
    id: &KafkaString,
    next: CurrentAssignment<K::Item>,
) -> bool {
    let member = editor.member(id);
    let current = &member.current;
    let has_other_items = !next.assigned_items().eq(current.assigned_items());
    let is_same = next.epoch == current.epoch && next.state == current.state && next.revoking == current.revoking;
    if is_same && !has_other_items {
        return false;
    }
    // A classic member gets this timer when it is told to join.
    if !member.is_classic() {
        context.timers.cancel(&GroupTimer::Rebalance(editor.id().clone(), id.clone()));
        if !next.revoking.is_empty() {
            set_rebalance_timer(context, editor.id(), member);
        }
    }
    editor.write(Change::Current(id.clone(), Some(Arc::new(next))));
    has_other_items
}
