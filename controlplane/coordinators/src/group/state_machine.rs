//! Connects the groups of a shard to the runtime.
//!
//! Offsets, modern groups and the existence of classic groups change only with records. If an append is refused, they
//! change back. The state of a classic group's members is not in the log, as in Kafka: it changes at once, and a
//! `GroupEffect` says what follows from the record.

use super::classic::rebalance::refuse_waiting_members;
use super::classic::static_members::settle_replacement;
use super::classic::sync::settle_assignment;
use super::clean_up::set_cleanup_timer;
use super::events::on_timer;
use super::modern::refusal::Refusal;
use super::operation::{GroupContext, GroupEffect, GroupOutcome, GroupTimer};
use super::restore::{after_undo, start_sessions};
use super::settings::GroupSettings;
use super::state::any_group::Group;
use super::state::groups::{GroupUndo, Groups};
use super::state::records::{GroupRecord, decode};
use crate::response::Reply;
use crate::runtime::{AppliedRecord, EncodedRecord, RecordPosition, StateMachine};
use crate::share::terms::ShareReply;
use base::{Offset, ProducerId};
use wire::{DecodeError, EncodeError, ErrorCode, KafkaString};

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
            None => {}
            Some(GroupRecord::Group(group, Some(record))) => self.load_classic(group, record),
            Some(GroupRecord::Commit(key, Some(commit))) => match position.transaction {
                Some(producer) => drop(self.offsets_mut().put_pending(producer, key, commit)),
                None => drop(self.offsets_mut().apply(key, Some(commit))),
            },
            Some(record) => drop(self.apply_record(position.offset, record)),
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
        start_sessions(context, self, &KafkaString::default(), "");
        GroupOutcome::nothing()
    }

    fn on_unloading(&mut self, context: &mut GroupContext<'_>, error: ErrorCode) {
        for group in self.iter() {
            if let Group::Classic(group) = group {
                refuse_waiting_members(context, group, error);
            }
        }
        context.replies.extend(self.waiting().take_all().map(|request| Refusal::from(error).reply_to(&request)));
        *self = self.emptied();
    }

    fn encode(record: &GroupRecord) -> Result<EncodedRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, offset: Offset, record: GroupRecord) -> GroupUndo {
        self.apply_record(offset, record)
    }

    fn undo(&mut self, undo: GroupUndo) {
        self.undo_refused(undo);
    }

    fn take_applied(&mut self) -> Vec<AppliedRecord<GroupUndo>> {
        self.take_written()
    }

    fn on_undone(&mut self, context: &mut GroupContext<'_>, error: ErrorCode) {
        after_undo(context, self, error);
    }

    fn settle(
        &mut self,
        context: &mut GroupContext<'_>,
        effect: GroupEffect,
        result: Result<(), ErrorCode>,
    ) -> GroupOutcome {
        match effect {
            GroupEffect::Initializing(initialization) => {
                context.replies.extend(result.map(|()| Reply::Share(ShareReply::Initialize(initialization))));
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
        on_timer(context, self, timer)
    }
}
