//! Connects the groups of a shard to the runtime.
//!
//! Offsets, and the existence of groups, change only with records. If an append is refused, they change back. The state
//! of members is not in the log, as in Kafka: it changes at once, and a `GroupEffect` says what follows from the
//! record.

use super::classic_group::ClassicGroup;
use super::clean_up::{clean_up, set_cleanup_timer};
use super::groups::Groups;
use super::leave::expire_member;
use super::offsets::{EndedTransaction, ReplacedOffsets, ReplacedPending};
use super::operation::{GroupContext, GroupEffect, GroupOutcome, GroupTimer};
use super::rebalance::{on_join_timer, on_sync_timer, refuse_waiting_members, restart_session, start_rebalance};
use super::records::{Commit, DecodedRecord, GroupRecord, decode};
use super::settings::GroupSettings;
use super::static_members::settle_replacement;
use super::sync::settle_assignment;
use crate::runtime::{EncodedRecord, RecordPosition, StateMachine};
use base::{Offset, ProducerId};
use mistakes::Mistake;
use wire::{DecodeError, EncodeError, ErrorCode, KafkaString};

/// What takes a record back.
#[derive(Debug)]
pub(crate) enum GroupUndo {
    Nothing,
    Commit { replaced: ReplacedOffsets, created_group: bool },
    PendingCommit { replaced: ReplacedPending, created_group: bool },
    Marker(EndedTransaction),
    GroupRemoved(Box<ClassicGroup>),
}

impl StateMachine for Groups {
    type Record = GroupRecord;
    type Undo = GroupUndo;
    type Effect = GroupEffect;
    type Timer = GroupTimer;
    type Settings = GroupSettings;

    fn emptied(&self) -> Groups {
        Groups::new(self.memory().clone())
    }

    fn load(&mut self, position: RecordPosition, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        match decode(position.offset, key, value)? {
            DecodedRecord::Ignored => {}
            DecodedRecord::Known(GroupRecord::PendingCommit(..) | GroupRecord::Marker(..)) => {
                unreachable!("the batch tells these apart, not the record")
            }
            DecodedRecord::OtherGroup(group, exists) => self.load_other(group, exists),
            DecodedRecord::Known(GroupRecord::Group(group, Some(record))) => self.load_classic(group, record),
            DecodedRecord::Known(GroupRecord::Group(group, None)) => drop(self.remove(&group)),
            DecodedRecord::Known(GroupRecord::Commit(key, None)) => drop(self.offsets_mut().apply(key, None)),
            DecodedRecord::Known(GroupRecord::Commit(key, Some(commit))) => match position.transaction {
                Some(producer) => drop(self.offsets_mut().put_pending(producer, key, commit)),
                None => drop(self.offsets_mut().apply(key, Some(commit))),
            },
        }
        Ok(())
    }

    fn load_marker(&mut self, producer: ProducerId, committed: bool) {
        self.offsets_mut().end_transaction(producer, committed);
    }

    fn on_loaded(&mut self, context: &mut GroupContext<'_>) -> GroupOutcome {
        self.create_for_loaded_offsets(context.now.wall);
        // Later steps of the wall clock are measured from here.
        self.deletion_time(context.now);
        set_cleanup_timer(context);
        let mut outcome = GroupOutcome::nothing();
        for group in self.iter_mut() {
            group.member_ids().iter().for_each(|id| restart_session(context, group, id));
            // group.max.size may have been lowered. In a rebalance, members can commit before some of them are refused.
            if group.members_count() > context.settings.members_max {
                outcome.records.extend(start_rebalance(context, group).records);
            }
        }
        outcome
    }

    fn on_unloading(&mut self, context: &mut GroupContext<'_>, error: ErrorCode) {
        self.iter().for_each(|group| refuse_waiting_members(context, group, error));
        *self = self.emptied();
    }

    fn encode(record: &GroupRecord) -> Result<EncodedRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, offset: Offset, record: GroupRecord) -> GroupUndo {
        match record {
            GroupRecord::Commit(key, commit) => {
                let created_group =
                    commit.as_ref().is_some_and(|commit| self.create_for_offsets(&key.group, commit.committed_at));
                let commit = commit.map(|commit| Commit { record: offset, ..commit });
                GroupUndo::Commit { replaced: self.offsets_mut().apply(key, commit), created_group }
            }
            GroupRecord::PendingCommit(producer, key, commit) => {
                let created_group = self.create_for_offsets(&key.group, commit.committed_at);
                if Mistake::OffsetsBeforeMarker.is_made() {
                    self.offsets_mut().apply(key.clone(), Some(Commit { record: offset, ..commit.clone() }));
                }
                let replaced = self.offsets_mut().put_pending(producer, key, Commit { record: offset, ..commit });
                GroupUndo::PendingCommit { replaced, created_group }
            }
            GroupRecord::Marker(producer, end) => self
                .offsets_mut()
                .end_transaction(producer, end.committed)
                .map_or(GroupUndo::Nothing, GroupUndo::Marker),
            // The operation has already changed the group. Its effect does the rest.
            GroupRecord::Group(_, Some(_)) => GroupUndo::Nothing,
            GroupRecord::Group(group, None) => {
                self.remove(&group).map_or(GroupUndo::Nothing, |group| GroupUndo::GroupRemoved(Box::new(group)))
            }
        }
    }

    fn undo(&mut self, undo: GroupUndo) {
        match undo {
            GroupUndo::Nothing => {}
            GroupUndo::Commit { replaced, created_group } => {
                let group = replaced.key().group.clone();
                self.offsets_mut().undo(replaced);
                if created_group {
                    self.remove_if_unused(&group);
                }
            }
            GroupUndo::PendingCommit { replaced, created_group } => {
                let group = replaced.key().group.clone();
                self.offsets_mut().undo_pending(replaced);
                if created_group {
                    self.remove_if_unused(&group);
                }
            }
            GroupUndo::Marker(ended) => self.offsets_mut().reopen(ended),
            GroupUndo::GroupRemoved(group) => self.restore(*group),
        }
    }

    fn settle(
        &mut self,
        context: &mut GroupContext<'_>,
        effect: GroupEffect,
        result: Result<(), ErrorCode>,
    ) -> GroupOutcome {
        match effect {
            GroupEffect::GroupCreated { group } => {
                if let Err(error) = result {
                    drop_group(context, self, &group, error);
                }
                GroupOutcome::nothing()
            }
            GroupEffect::Assigned { group, generation, assignment, reservation } => {
                drop(reservation);
                settle_assignment(context, self, &group, generation, &assignment, result)
            }
            GroupEffect::StaticMemberReplaced(replaced) => {
                settle_replacement(context, self, *replaced, result);
                GroupOutcome::nothing()
            }
        }
    }

    fn on_timer(&mut self, context: &mut GroupContext<'_>, timer: GroupTimer) -> GroupOutcome {
        match timer {
            GroupTimer::Session(group, member) => expire_member(context, self, &group, &member),
            GroupTimer::Join(group) => match self.get_mut(&group) {
                Some(group) => on_join_timer(context, group),
                None => GroupOutcome::nothing(),
            },
            GroupTimer::Sync(group) => match self.get_mut(&group) {
                Some(group) => on_sync_timer(context, group),
                None => GroupOutcome::nothing(),
            },
            GroupTimer::Cleanup => clean_up(context, self),
        }
    }
}

/// Removes a new group whose first record was refused. Its members get an error and join again.
fn drop_group(context: &mut GroupContext<'_>, groups: &mut Groups, id: &KafkaString, error: ErrorCode) {
    let Some(group) = groups.remove(id) else { return };
    context.timers.cancel(&GroupTimer::Join(id.clone()));
    context.timers.cancel(&GroupTimer::Sync(id.clone()));
    for member in group.pending_joins().iter().chain(group.members().map(|member| &member.id)) {
        context.timers.cancel(&GroupTimer::Session(id.clone(), member.clone()));
    }
    refuse_waiting_members(context, &group, error);
}
