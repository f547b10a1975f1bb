//! Connects the share partitions of a shard to the runtime, and keeps their log short.

use super::records::{Snapshot, StateChange, StateRecord};
use super::settings::ShareSettings;
use super::store::{ShareStates, StateUndo};
use crate::response::Reply;
use crate::runtime::{AT_ONCE, EncodedRecord, OperationContext, OperationOutcome, RecordPosition, StateMachine};
use crate::share::terms::{ShareKey, ShareOutput, ShareReply};
use base::{Offset, ProducerId, TopicId, Uuid};
use std::convert::Infallible;
use std::time::Duration;
use wire::{DecodeError, EncodeError, ErrorCode};

pub(crate) type StateContext<'a> = OperationContext<'a, StateTimer, ShareSettings>;
pub(crate) type StateOutcome = OperationOutcome<StateRecord, Infallible>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StateTimer {
    BeginSweep,
    /// A sweep goes on at this key.
    Sweep(Sweep, ShareKey),
    Prune,
}

/// A visit of share partitions. Each sweep removes those whose topic is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sweep {
    Topic(TopicId),
    All,
    /// Also writes old snapshots again. Otherwise one idle share partition would stop pruning for ever.
    AllWithSnapshots,
}

impl StateMachine for ShareStates {
    type Record = StateRecord;
    type Undo = StateUndo;
    type Effect = Infallible;
    type Timer = StateTimer;
    type Settings = ShareSettings;

    const NEEDS_EVERY_RECORD: bool = true;

    fn emptied(&self) -> ShareStates {
        ShareStates::new(self.memory())
    }

    fn load(&mut self, position: RecordPosition, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        if let Some(record) = StateRecord::decode(key, value)? {
            self.apply_record(position.offset, record);
        }
        Ok(())
    }

    fn load_marker(&mut self, _: ProducerId, _: bool) {}

    fn on_loaded(&mut self, context: &mut StateContext<'_>) -> StateOutcome {
        context.timers.set(StateTimer::BeginSweep, context.now.monotonic + context.settings.cold_snapshot_interval);
        context.timers.set(StateTimer::Prune, context.now.monotonic + context.settings.prune_interval);
        StateOutcome::nothing()
    }

    fn on_unloading(&mut self, _: &mut StateContext<'_>, _: ErrorCode) {
        *self = self.emptied();
    }

    fn encode(record: &StateRecord) -> Result<EncodedRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, offset: Offset, record: StateRecord) -> StateUndo {
        self.apply_record(offset, record)
    }

    fn undo(&mut self, undo: StateUndo) {
        self.undo_record(undo);
    }

    fn settle(&mut self, _: &mut StateContext<'_>, effect: Infallible, _: Result<(), ErrorCode>) -> StateOutcome {
        match effect {}
    }

    fn on_timer(&mut self, context: &mut StateContext<'_>, timer: StateTimer) -> StateOutcome {
        match timer {
            StateTimer::BeginSweep => {
                context.timers.set(timer, context.now.monotonic + context.settings.cold_snapshot_interval);
                let kind = if self.are_all_cold() { Sweep::All } else { Sweep::AllWithSnapshots };
                sweep(context, self, kind, ShareKey::first_of(Uuid::ZERO))
            }
            StateTimer::Sweep(kind, from) => sweep(context, self, kind, from),
            StateTimer::Prune => {
                context.timers.set(timer, context.now.monotonic + context.settings.prune_interval);
                context.budget.spend_items(self.count());
                let before = self.first_needed();
                let prune = ShareOutput::Prune { partition: context.partition, expected_epoch: context.epoch, before };
                StateOutcome::reply(Reply::Share(ShareReply::Prune((before > Offset::ZERO).then_some(prune))))
            }
        }
    }
}

/// If a shard misses this call, its next periodic sweep removes the state.
pub(crate) fn remove_topic(context: &mut StateContext<'_>, states: &ShareStates, topic: TopicId) -> StateOutcome {
    sweep(context, states, Sweep::Topic(topic), ShareKey::first_of(topic.0))
}

fn sweep(context: &mut StateContext<'_>, states: &ShareStates, kind: Sweep, from: ShareKey) -> StateOutcome {
    let now = context.now.wall;
    let mut records = Vec::new();
    for (position, (key, stored)) in states.iter_from(from).enumerate() {
        if matches!(kind, Sweep::Topic(topic) if topic != key.partition.topic) {
            break;
        }
        if position > 0 && context.budget.is_spent() {
            context.timers.set(StateTimer::Sweep(kind, key.clone()), AT_ONCE);
            break;
        }
        let latest = &stored.latest;
        context.budget.spend_record(key.group.len() + size_of_val(&*latest.progress.batches));
        let age = Duration::from_millis(latest.written_at.0.abs_diff(now.0));
        if context.topics.name(key.partition.topic).is_none() {
            records.push(StateRecord { key: key.clone(), change: StateChange::Tombstone });
        } else if kind == Sweep::AllWithSnapshots && age >= context.settings.cold_snapshot_interval {
            let snapshot = Snapshot { epoch: latest.epoch.wrapping_add(1), written_at: now, ..latest.clone() };
            records.push(StateRecord { key: key.clone(), change: StateChange::Snapshot(snapshot) });
        }
    }
    StateOutcome { divisible: true, ..StateOutcome::records(records) }
}
