//! Carries out the calls of the control plane. Each gets one answer: a survey of the log, or a refusal. The control plane
//! repeats a refused call, so none waits here for room in the journal.

use crate::changes::retention_report::RetentionReport;
use crate::effects::{Context, Effects};
use crate::replica::Replica;
use crate::tiering::survey::survey;
use base::{LeaderEpoch, Offset, PartitionId, SortedMap};
use link::{LogSurvey, TierCall, TierStep, TierToControlPlane};
use nvme_log::{EpochStart, ExpiredRecords, RestartState, Store, bound_active_segment};
use tier_link::RESTORED_EPOCH;

/// A call whose change is not durable yet.
#[derive(Debug)]
struct WaitingCall {
    id: u64,
    leader_epoch: LeaderEpoch,
    log_start: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct TierSteps {
    waiting: SortedMap<PartitionId, Vec<WaitingCall>>,
}

impl TierSteps {
    /// Returns the new end of the log if it has adopted restored records.
    pub(crate) fn on_call(
        &mut self,
        context: &mut Context<'_>,
        report: &mut RetentionReport,
        replica: Option<&Replica>,
        call: TierCall,
    ) -> Option<Offset> {
        let TierCall { id, partition, leader_epoch, step } = call;
        let Some(replica) = replica.filter(|replica| takes_calls(context.store, replica, leader_epoch)) else {
            answer(context.effects, id, None);
            return None;
        };
        let moved_to = match step {
            TierStep::MoveLogStart { to } => move_log_start(context, report, replica, to),
            TierStep::Adopt { log_start, end } => adopt(context, replica, log_start, end),
            TierStep::Survey | TierStep::Tiered { .. } => {
                if let TierStep::Tiered { end, last_epoch } = step {
                    note_tiered(context.store, replica, end, last_epoch);
                }
                bound_active_segment(context.store, replica.log(), replica.leadership().is_replicated());
                answer(context.effects, id, survey(context.store, replica));
                return None;
            }
        };
        let Some(log_start) = moved_to else {
            answer(context.effects, id, None);
            return None;
        };
        self.waiting.entry(partition).or_default().push(WaitingCall { id, leader_epoch, log_start });
        if let TierStep::Adopt { end, .. } = step { Some(end) } else { None }
    }

    /// The log starts at `to`, and that is durable.
    pub(crate) fn on_log_start_moved(&mut self, store: &Store, effects: &mut Effects, replica: &Replica, to: Offset) {
        let Some(calls) = self.waiting.get_mut(&replica.id()) else { return };
        for call in calls.extract_if(.., |call| call.log_start <= to) {
            answer(effects, call.id, survey(store, replica).filter(|_| takes_calls(store, replica, call.leader_epoch)));
        }
        if calls.is_empty() {
            self.waiting.remove(&replica.id());
        }
    }

    pub(crate) fn refuse_waiting(&mut self, effects: &mut Effects, partition: PartitionId) {
        self.waiting.remove(&partition).into_iter().flatten().for_each(|call| answer(effects, call.id, None));
    }
}

fn answer(effects: &mut Effects, id: u64, survey: Option<Box<LogSurvey>>) {
    effects.outputs().surveys.push_back(TierToControlPlane::Surveyed { id, survey });
}

fn takes_calls(store: &Store, replica: &Replica, leader_epoch: LeaderEpoch) -> bool {
    !replica.has_failed() && replica.leadership().epoch() == leader_epoch && !store.is_truncating(replica.log())
}

/// Two logs with the same epoch at one offset have the same records up to there. An end at or before the log start
/// says that nothing is copied.
fn note_tiered(store: &mut Store, replica: &Replica, end: Offset, last_epoch: LeaderEpoch) {
    let log = store.partition(replica.log());
    if end <= log.log_start() || log.epochs().epoch_at(Offset(end.0 - 1)) == Some(last_epoch) {
        store.set_tiered_end(replica.log(), end);
    }
}

/// Returns the log start that will become durable.
fn move_log_start(
    context: &mut Context<'_>,
    report: &mut RetentionReport,
    replica: &Replica,
    to: Offset,
) -> Option<Offset> {
    if !replica.leadership().is_leader() || !replica.config().allows_cleanup() {
        return None;
    }
    let to = to.min(replica.high_watermark());
    let log = context.store.partition(replica.log());
    let offsets = log.log_start()..to;
    let old_size = log.size();
    context.store.set_log_start(replica.log(), to).ok()?;
    if !offsets.is_empty() {
        let bytes = old_size - context.store.partition(replica.log()).size();
        report.on_expired(
            context.now,
            context.effects,
            replica,
            &ExpiredRecords { offsets, bytes, stay_remote: false },
        );
    }
    Some(to)
}

/// Returns the log start that will become durable. The empty log may start there already, because this replica has
/// followed an earlier leader half way.
fn adopt(context: &mut Context<'_>, replica: &Replica, log_start: Offset, end: Offset) -> Option<Offset> {
    let log = context.store.partition(replica.log());
    let is_unused = log.log_start() == log.end() && [Offset::ZERO, log_start].contains(&log.end());
    let has_records = Offset::ZERO <= log_start && log_start < end;
    if !(replica.leadership().is_leader() && replica.config().is_tiered() && is_unused && has_records) {
        return None;
    }
    let restored = EpochStart { epoch: RESTORED_EPOCH, offset: log_start };
    let own = Some(EpochStart { epoch: replica.leadership().epoch(), offset: end });
    let epochs = std::iter::once(restored).chain(own.filter(|own| own.epoch > RESTORED_EPOCH));
    context.store.restart_with(context.now, replica.log(), &mut RestartState::new(log_start, end, epochs)).ok()?;
    let topic = &**replica.topic_name();
    tracing::info!(topic, partition = replica.id().index.0, offsets = ?(log_start.0..end.0), "adopted restored records");
    Some(log_start)
}
