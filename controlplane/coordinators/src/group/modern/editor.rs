//! How an operation changes a modern group: it writes records, and each takes effect at once.

use super::refusal::Refusal;
use crate::group::operation::{GroupContext, log_full_memory};
use crate::group::state::any_group::StoredKind;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{Change, ModernGroup, ModernMember, TargetEpoch, Unset};
use crate::runtime::batch_bytes;
use std::marker::PhantomData;
use wire::{ErrorCode, KafkaString};

/// A group that exists.
pub(crate) struct GroupEditor<'a, K> {
    groups: &'a mut Groups,
    id: KafkaString,
    kind: PhantomData<K>,
}

impl<'a, K: StoredKind> GroupEditor<'a, K> {
    pub fn find(groups: &'a mut Groups, id: &str) -> Option<Self> {
        let id = groups.modern::<K>(id)?.id().clone();
        Some(GroupEditor { groups, id, kind: PhantomData })
    }

    /// As `find`, with the error for a client.
    pub fn open(groups: &'a mut Groups, id: &str) -> Result<Self, Refusal> {
        let id = find_group::<K>(groups, id)?.id().clone();
        Ok(GroupEditor { groups, id, kind: PhantomData })
    }

    /// Deletes the group that has this id. Its offsets stay.
    pub fn create(groups: &'a mut Groups, id: &KafkaString) -> Self {
        groups.write_tombstones(id);
        let mut editor = GroupEditor { groups, id: id.detached(), kind: PhantomData };
        editor.write(Change::Metadata(Some(K::Metadata::unset())));
        editor
    }

    pub fn id(&self) -> &KafkaString {
        &self.id
    }

    pub fn groups(&mut self) -> &mut Groups {
        self.groups
    }

    pub fn group(&self) -> &ModernGroup<K> {
        self.groups.modern(&self.id).expect("an operation ends when it has deleted its group")
    }

    /// For the state that no record stores.
    pub fn group_mut(&mut self) -> &mut ModernGroup<K> {
        self.groups.modern_mut(&self.id).expect("an operation ends when it has deleted its group")
    }

    pub fn member(&self, id: &str) -> &ModernMember<K> {
        self.group().member(id).expect("the member was found or admitted before")
    }

    pub fn write(&mut self, change: Change<K>) {
        self.groups.write(K::record(self.id.clone(), change));
    }

    /// Kafka loads the tombstones of a member only in this order.
    pub fn remove_member(&mut self, id: &KafkaString) {
        // Kafka writes no record for the first epoch. Without one, the group would end with its last member.
        if !self.group().metadata().has_record() {
            self.write(Change::Metadata(Some(K::Metadata::unset())));
        }
        self.write(Change::Current(id.clone(), None));
        self.write(Change::Target(id.clone(), None));
        self.write(Change::Profile(id.clone(), None));
    }

    /// Begins a rebalance. `metadata` makes the record for the new epoch. An empty group needs no assignor.
    pub fn raise_epoch(&mut self, metadata: impl FnOnce(i32) -> K::Metadata) {
        let epoch = self.group().epoch().saturating_add(1);
        tracing::debug!(group = &*self.id, kind = K::NAME, epoch, "a group began a rebalance");
        self.write(Change::Metadata(Some(metadata(epoch))));
        if self.group().is_empty() {
            self.write(Change::TargetEpoch(Some(TargetEpoch::without_time(epoch))));
        }
    }
}

pub(crate) fn find_group<'a, K: StoredKind>(groups: &'a Groups, id: &str) -> Result<&'a ModernGroup<K>, Refusal> {
    let not_found = |text: String| Refusal::new(ErrorCode::GroupIdNotFound, text);
    let group = groups.get(id).ok_or_else(|| not_found(format!("Group {id} not found.")))?;
    K::of(group).ok_or_else(|| not_found(format!("Group {id} is not a {} group.", K::NAME)))
}

/// Runs steps that write records. If they fail, or exceed the memory for members or the size of a batch, their records
/// are taken back. So the steps must not cancel timers.
pub(crate) fn all_or_nothing<T>(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    id: &str,
    steps: impl FnOnce(&mut GroupContext<'_>, &mut Groups) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let records_before = groups.written_count();
    let memory_before = groups.memory().used();
    let rebalances_before = context.shared.rebalances;
    let result =
        steps(context, groups).and_then(|value| check_limits(context, groups, id, memory_before).map(|()| value));
    if result.is_err() {
        groups.truncate_written(records_before);
        context.shared.rebalances = rebalances_before;
    }
    result
}

fn check_limits(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    id: &str,
    memory_before: usize,
) -> Result<(), Refusal> {
    check_size(context, batch_bytes(groups.written()))?;
    if groups.memory().available() == 0 && groups.memory().used() > memory_before {
        log_full_memory(context, "a member", id, groups.memory().used() - memory_before);
        let text = "The broker's memory for members of groups is full. Delete unused groups, or add brokers.";
        return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, text));
    }
    Ok(())
}

/// Refuses a change whose records need at least so many bytes, if they do not fit into one batch.
pub(crate) fn check_size(context: &GroupContext<'_>, bytes: usize) -> Result<(), Refusal> {
    if bytes <= context.batch_bytes_max {
        return Ok(());
    }
    let text = format!(
        "The change of the group needs at least {bytes} bytes, but a batch of __consumer_offsets may have {}. Raise \
         max.message.bytes of that topic.",
        context.batch_bytes_max
    );
    Err(Refusal::new(ErrorCode::UnknownServerError, text))
}
