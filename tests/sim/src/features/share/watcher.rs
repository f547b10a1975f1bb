//! Reads the link of one node, and tells the ledger what the share partitions load and store.

use crate::processes::LinkWatcher;
use base::{NodeId, SortedMap};
use link::{
    ShareAnswer, ShareCall, ShareResult, ShareTask, ShareToControlPlane, ShareToDataplane, ToControlPlane, ToDataplane,
};
use wire::ErrorCode;
use workloads::share::{ARCHIVING, QueueId, SharedLedger};
use workloads::{Checked, Violation};

#[derive(Debug)]
pub struct ShareWatcher {
    node: NodeId,
    ledger: SharedLedger,
    /// The calls without an answer, by their ids.
    calls: SortedMap<u64, ShareCall>,
}

fn queue_of(call: &ShareCall) -> QueueId {
    QueueId::find(&call.group, call.partition.index.0).unwrap_or_else(|| panic!("no consumer has caused {call:?}"))
}

impl ShareWatcher {
    pub fn new(node: NodeId, ledger: SharedLedger) -> ShareWatcher {
        ShareWatcher { node, ledger, calls: SortedMap::new() }
    }

    fn on_call(&mut self, call: &ShareCall) {
        tracing::debug!(call.id, epoch = call.leader_epoch.0, "SHARE {} calls {:?}", queue_of(call), call.task);
        let moments = &mut self.ledger.lock().moments;
        match call.task {
            ShareTask::Read => {}
            ShareTask::Write { .. } => moments.writes = Some(self.node),
            ShareTask::DeadLetters(_) => moments.sends_dead_letters = Some(self.node),
        }
        self.calls.insert(call.id, call.clone());
    }

    fn on_answer(&mut self, answer: &ShareAnswer) -> Checked<()> {
        let call = self
            .calls
            .remove(&answer.id)
            .ok_or_else(|| Violation(format!("no call on this link awaits {answer:?}")))?;
        let id = queue_of(&call);
        tracing::debug!(call.id, "SHARE {id} gets {:?}", answer.result);
        let ledger = &mut *self.ledger.lock();
        let now = ledger.tick();
        match (&call.task, &answer.result) {
            (ShareTask::Read, ShareResult::State(state)) => {
                let has_moved = ledger.queue(id).on_loaded(self.node, call.leader_epoch.0, state, now);
                let is_archiving = state.batches.iter().any(|batch| batch.delivery_state == ARCHIVING);
                ledger.situations.count_if(has_moved, "share partitions that moved to another node");
                ledger.situations.count_if(!state.batches.is_empty(), "loads with state batches");
                ledger.situations.count_if(is_archiving, "loads with records that wait for their dead letters");
            }
            (ShareTask::Write { state, .. }, ShareResult::Done) => ledger.queue(id).on_stored(state, now),
            (ShareTask::Write { .. }, ShareResult::Failed { error_code, .. }) => {
                ledger.situations.count(&format!("failed writes: {}", ErrorCode::name_of(*error_code)));
            }
            (ShareTask::DeadLetters(_), ShareResult::Done) | (_, ShareResult::Failed { .. }) => {}
            _ => return Err(Violation(format!("{call:?} gets {answer:?}"))),
        }
        Ok(())
    }
}

impl LinkWatcher for ShareWatcher {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        if let ToControlPlane::Share(ShareToControlPlane::Calls(calls)) = message {
            calls.iter().for_each(|call| self.on_call(call));
        }
        Ok(())
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        match message {
            ToDataplane::Share(ShareToDataplane::Answers(answers)) => {
                answers.iter().try_for_each(|answer| self.on_answer(answer))?;
            }
            ToDataplane::Share(ShareToDataplane::Prune { .. }) => {
                let ledger = &mut *self.ledger.lock();
                ledger.moments.prunes = Some(self.node);
                ledger.situations.count("prunings of the share state");
            }
            ToDataplane::InternalAppend(_) => self.ledger.lock().moments.appends = Some(self.node),
            _ => {}
        }
        Ok(())
    }

    fn on_link_ended(&mut self) {
        self.calls.clear();
    }
}
