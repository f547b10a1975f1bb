//! What a member holds. An item is a partition in a consumer group, and a task with its role in a streams group.

use super::slot::Unset;
use base::ColdSort;

/// The member epoch with which a member joins.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch with which a member leaves.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The epoch of a static member that has left for a time. It keeps its items until its session ends.
pub(crate) const AWAY_EPOCH: i32 = -2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    Stable,
    /// The member has to confirm that it has revoked items.
    Unrevoked,
    /// The member waits for items that others still hold.
    Unreleased,
    /// A later version of Kafka has written the state.
    Unknown,
}

impl MemberState {
    const KNOWN: [MemberState; 3] = [MemberState::Stable, MemberState::Unrevoked, MemberState::Unreleased];
    const UNKNOWN_CODE: i8 = 127;

    /// Each kind of group numbers the known states from its own `first` code on.
    pub fn from_code(code: i8, first: i8) -> MemberState {
        let known = MemberState::KNOWN.into_iter().find(|state| state.code(first) == code);
        known.unwrap_or(MemberState::Unknown)
    }

    pub fn code(self, first: i8) -> i8 {
        if self == MemberState::Unknown { MemberState::UNKNOWN_CODE } else { first + self as i8 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Held<I> {
    pub item: I,
    /// The member epoch in which the member got the item (KIP-1251).
    pub since: i32,
}

/// Both lists are sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CurrentAssignment<I> {
    pub epoch: i32,
    /// The epoch that the member still has if it did not get the last response.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Vec<Held<I>>,
    /// The member was told to revoke these, and has not confirmed it.
    pub revoking: Vec<Held<I>>,
}

impl<I> Unset for CurrentAssignment<I> {
    fn unset() -> Self {
        CurrentAssignment {
            epoch: JOIN_EPOCH,
            previous_epoch: LEAVE_EPOCH,
            state: MemberState::Stable,
            assigned: Vec::new(),
            revoking: Vec::new(),
        }
    }
}

impl<I: Ord> CurrentAssignment<I> {
    pub fn assigned_items(&self) -> impl Iterator<Item = &I> + Clone {
        self.assigned.iter().map(|held| &held.item)
    }

    /// The items that no other member may get.
    pub fn held_items(&self) -> impl Iterator<Item = &I> {
        self.assigned.iter().chain(&self.revoking).map(|held| &held.item)
    }

    pub fn held(&self, item: &I) -> Option<&Held<I>> {
        find(&self.assigned, item).or_else(|| find(&self.revoking, item))
    }

    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}

pub(crate) fn find<'a, I: Ord>(list: &'a [Held<I>], item: &I) -> Option<&'a Held<I>> {
    list.binary_search_by(|held| held.item.cmp(item)).ok().map(|position| &list[position])
}

/// Without repetitions.
pub(crate) fn sorted_set<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.cold_sort();
    items.dedup();
    items.shrink_to_fit();
    items
}

/// Pairs the items of a record with their epochs. Records from before KIP-1251 have none, so the member's epoch counts.
pub(super) fn with_epochs<I>(
    items: impl ExactSizeIterator<Item = I>,
    epochs: Option<&[i32]>,
    member_epoch: i32,
) -> impl Iterator<Item = Held<I>> {
    let epochs = epochs.filter(|epochs| epochs.len() == items.len());
    let since = move |position: usize| epochs.map_or(member_epoch.max(0), |epochs| epochs[position]);
    items.enumerate().map(move |(position, item)| Held { item, since: since(position) })
}
