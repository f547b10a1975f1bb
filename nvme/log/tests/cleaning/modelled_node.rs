//! A node on the simulated device, and the history of each of its logs in the model. Every change goes to both. The
//! changes that a store makes by itself, by retention or by a pass, are noticed after each half of a turn.

use super::harness::*;
use super::history::{History, Step};
use super::model::{ModelLog, PassInputs};
use crate::common::*;
use base::*;
use base::{SortedMap, SortedSet};
use pollux_nvme_log::*;
use std::rc::Rc;

struct Log {
    history: History,
    config: LogConfig,
    /// Counts the truncations.
    cuts: u64,
}

struct Pass {
    partition: PartitionId,
    core: usize,
    inputs: PassInputs,
    range: CleanableRange,
    /// The log as the whole pass leaves it, and the end of its last step so far.
    result: Option<ModelLog>,
    replaced_until: Option<Offset>,
    first_step_end: Option<Offset>,
    /// Something has happened that lets the pass fail with `Interrupted`.
    may_be_void: bool,
}

pub struct ModelledNode {
    node: Node,
    logs: SortedMap<PartitionId, Log>,
    truncating: SortedSet<PartitionId>,
    pass: Option<Pass>,
    /// The job that each core has given out, and the half turns until it is done.
    jobs: SortedMap<usize, (Box<dyn Work>, u64)>,
    job_delay_max: u64,
    /// What a store acknowledges survives the next crash.
    are_promises_durable: bool,
    /// The first half of a turn is done.
    has_submitted: bool,
    stopped_cores: usize,
    random: Random,
    tally: Tally,
}

impl ModelledNode {
    pub fn new(node: Node, are_promises_durable: bool, mut random: Random) -> ModelledNode {
        ModelledNode {
            node,
            logs: SortedMap::new(),
            truncating: SortedSet::new(),
            pass: None,
            jobs: SortedMap::new(),
            job_delay_max: pick(&mut random, &[0, 3, 20]),
            are_promises_durable,
            has_submitted: false,
            stopped_cores: 0,
            random,
            tally: Tally::default(),
        }
    }

    pub fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    pub fn now(&self) -> Now {
        self.node.now
    }

    pub fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }

    /// Returns the core and the slot of a partition.
    pub fn find(&self, id: PartitionId) -> Option<(usize, LogSlot)> {
        self.node.cores.iter().enumerate().find_map(|(core, Core { store, .. })| Some((core, store.find(id)?)))
    }

    pub fn store(&mut self, core: usize) -> &mut Store {
        &mut self.node.cores[core].store
    }

    pub fn log(&self, id: PartitionId) -> Option<&Partition> {
        self.find(id).map(|(core, slot)| self.node.cores[core].store.partition(slot))
    }

    /// The partitions of the model that exist.
    pub fn partitions(&self) -> Vec<PartitionId> {
        self.logs.iter().filter(|(_, log)| log.history.present().is_some()).map(|(id, _)| *id).collect()
    }

    /// The model of a log and the number of its truncations, unless it is deleted or being truncated.
    pub fn model(&self, id: PartitionId) -> Option<(Rc<ModelLog>, u64)> {
        let log = self.logs.get(&id).filter(|_| !self.truncating.contains(&id))?;
        Some((log.history.present()?.clone(), log.cuts))
    }

    /// The partition of the pass under way. Its phase is `None` until the event of its end has come.
    pub fn pass(&self) -> Option<(PartitionId, Option<PassPhase>)> {
        self.pass.as_ref().map(|pass| (pass.partition, self.node.cores[pass.core].store.pass_phase()))
    }

    /// Returns whether the pass under way has swapped a step, and is at a later one.
    pub fn is_in_later_step(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| {
            let store = &self.node.cores[pass.core].store;
            let first = pass.first_step_end;
            first.is_some() && store.pass_step().is_some_and(|step| Some(step.end) > first)
        })
    }

    fn history(&mut self, id: PartitionId) -> &mut History {
        &mut self.logs.get_mut(&id).expect("the model has the partition").history
    }

    fn void_pass_of(&mut self, id: PartitionId) {
        self.pass.iter_mut().filter(|pass| pass.partition == id).for_each(|pass| pass.may_be_void = true);
    }

    pub fn create(&mut self, id: PartitionId, config: LogConfig) {
        let (core, now) = (self.random.below(self.node.cores.len() as u64) as usize, self.now());
        if self.store(core).create(now, id, 0, config.clone()).is_ok() {
            self.logs.insert(id, Log { history: History::new(), config, cuts: 0 });
        }
    }

    /// Switches compaction off and on again.
    pub fn pause_compaction(&mut self, id: PartitionId) {
        let Some((core, slot)) = self.find(id) else { return };
        let config = self.logs[&id].config.clone();
        self.store(core).configure(slot, LogConfig { compaction: None, ..config.clone() }).expect("it exists");
        self.void_pass_of(id);
        self.turn();
        self.store(core).configure(slot, config).expect("it exists");
    }

    /// Appends a batch `gap` offsets behind the end. Returns false if the store refuses it.
    pub fn append(&mut self, id: PartitionId, batch: &[u8], gap: i64) -> bool {
        let (Some((core, slot)), now) = (self.find(id), self.now()) else { return false };
        let bytes = stamped(batch, Offset(self.store(core).partition(slot).end().0 + gap), 0);
        let mode = if gap > 0 { AppendMode::Follower } else { AppendMode::Leader { epoch: LeaderEpoch(0) } };
        if slot.index().is_multiple_of(2) {
            self.store(core).mark_replicated(slot, false);
        }
        match self.store(core).append_batch(now, slot, &checked(&bytes), mode) {
            Ok(appended) => {
                self.history(id).change(Step::Append(Offset(appended.last.0 + 1)), |log| log.append(&bytes))
            }
            Err(AppendError::Pressure | AppendError::Full) => return false,
            Err(error) => violation(format!("an append to {id} is refused: {error}")),
        }
        self.tally.count_if(self.pass.as_ref().is_some_and(|pass| pass.partition == id), "appends during a pass");
        true
    }

    pub fn set_log_start(&mut self, id: PartitionId, to: Offset) {
        let Some((core, slot)) = self.find(id) else { return };
        if self.store(core).set_log_start(slot, to).is_ok() {
            self.note_log_start(id, to);
            self.tally.count("log starts moved on request");
        }
    }

    fn note_log_start(&mut self, id: PartitionId, to: Offset) {
        self.history(id).change(Step::LogStart(to), |log| log.move_start(to));
        self.void_pass_of(id);
    }

    pub fn truncate(&mut self, id: PartitionId, to: Offset) {
        let (Some((core, slot)), now) = (self.find(id), self.now()) else { return };
        let log = self.store(core).partition(slot);
        let (end, is_cleaned) = (log.end(), to < log.dirty_offset());
        // A cut in the cleaned part first removes the segments of the appended part. A crash may come in between.
        let bases = log.segments().map(|(segment, _)| segment.base).filter(|base| to < *base && *base < end);
        let steps: Vec<Offset> = [to].into_iter().chain(bases).collect();
        let Ok(outcome) = self.store(core).truncate(now, slot, to) else { return };
        steps.into_iter().rev().for_each(|to| self.history(id).change(Step::Truncation, |log| log.truncate(to)));
        self.logs.get_mut(&id).expect("the model has the partition").cuts += 1;
        self.void_pass_of(id);
        if outcome == TruncateOutcome::Reading {
            self.truncating.insert(id);
        }
        self.tally.count(if is_cleaned { "truncations of the cleaned part" } else { "truncations" });
    }

    pub fn delete(&mut self, id: PartitionId) {
        let Some((core, slot)) = self.find(id) else { return };
        if self.store(core).delete(slot).is_ok() {
            self.history(id).delete();
            self.truncating.remove(&id);
            self.void_pass_of(id);
            self.tally.count_if(self.pass.as_ref().is_some_and(|pass| pass.partition == id), "deletions during a pass");
        }
    }

    /// Begins a pass, unless one is under way or the log has nothing to clean.
    pub fn clean(&mut self, id: PartitionId, options: PassOptions) {
        let (Some((core, slot)), None, now) = (self.find(id), &self.pass, self.now()) else { return };
        let retention = self.logs[&id].config.compaction.expect("it is compacted").delete_retention;
        let log = self.store(core).partition(slot);
        let range = log.cleanable(now.wall).expect("it is compacted");
        let inputs = PassInputs::new(log, &range, now.wall, retention);
        if self.store(core).clean(now, slot, options) {
            let may_be_void = self.truncating.contains(&id);
            self.pass = Some(Pass {
                partition: id,
                core,
                inputs,
                range,
                result: None,
                replaced_until: None,
                first_step_end: None,
                may_be_void,
            });
        }
    }

    pub fn turn(&mut self) {
        self.half_turn();
        self.half_turn();
    }

    /// After the first half of a turn, the device has requests that it has not begun. A power cut may come then.
    pub fn half_turn(&mut self) {
        if self.has_submitted {
            self.node.complete_requests();
        } else {
            self.node.submit_requests();
        }
        self.has_submitted = !self.has_submitted;
        self.notice_changes();
        for core in 0..self.node.cores.len() {
            self.run_job(core);
            for event in std::mem::take(&mut self.node.cores[core].events) {
                self.on_event(core, event);
            }
        }
    }

    fn run_job(&mut self, core: usize) {
        if let Some(job) = self.store(core).take_cleaner_job() {
            let delay = self.random.below(self.job_delay_max + 1);
            assert!(self.jobs.insert(core, (job, delay)).is_none(), "at most one job is out");
        }
        match self.jobs.remove(&core) {
            Some((mut job, 0)) => {
                job.run();
                self.store(core).on_cleaner_job(job);
            }
            Some((job, delay)) => drop(self.jobs.insert(core, (job, delay - 1))),
            None => {}
        }
    }

    fn notice_changes(&mut self) {
        if let Some((id, Some(PassPhase::Swapping))) = self.pass() {
            self.notice_swap(id);
        }
        for id in self.partitions() {
            let log = self.log(id).unwrap_or_else(|| violation(format!("{id} has disappeared")));
            let (start, Log { history, config, .. }) = (log.log_start(), &self.logs[&id]);
            if history.present().is_some_and(|model| model.offsets()[0] != start) {
                if !config.deletes || log.segments().next().is_some_and(|(first, _)| first.base != start) {
                    violation(format!("the log start of {id} has moved to {start} without a reason"));
                }
                self.note_log_start(id, start);
                self.tally.count("log starts moved by retention");
            }
        }
    }

    fn notice_swap(&mut self, id: PartitionId) {
        let step = self.node.cores.iter().find_map(|core| core.store.pass_step()).expect("a step is swapped");
        let Some(Pass { inputs, range, result, replaced_until, first_step_end, .. }) = &mut self.pass else { return };
        first_step_end.get_or_insert(step.end);
        if replaced_until.replace(step.end) == Some(step.end) {
            return;
        }
        let history = &mut self.logs.get_mut(&id).expect("the model has the partition").history;
        let (before, end) = (history.present().expect("it exists"), step.keys_read_until);
        let start = before.offsets()[0];
        if self.truncating.contains(&id) || end <= range.first_dirty || end > range.first_uncleanable.max(start) {
            violation(format!("a pass over {range:?} of {id} ends at {end}. Truncations: {:?}", self.truncating));
        }
        self.tally.count_if(result.is_some(), "further steps of a pass");
        self.tally
            .count_if(result.is_none() && end < range.first_uncleanable, "passes that ended where the map was full");
        let result = result.get_or_insert_with(|| before.cleaned(inputs, end, &mut self.tally));
        history.change(Step::Pass, |log| log.take_step(result, step.end));
    }

    fn acknowledge(&mut self, id: PartitionId, matches: impl Fn(Step) -> bool) {
        if let Some(log) = self.logs.get_mut(&id).filter(|_| self.are_promises_durable) {
            log.history.acknowledge(matches);
        }
    }

    fn on_event(&mut self, core: usize, event: LogEvent) {
        let store = &self.node.cores[core].store;
        let id_of = |slot| store.is_open(slot).then(|| store.partition(slot).id());
        match event {
            LogEvent::Durable { slot, up_to } => {
                let Some(id) = id_of(slot) else { return };
                self.acknowledge(id, |step| matches!(step, Step::Append(end) if end <= up_to));
            }
            LogEvent::LogStartMoved { slot, to } => {
                let Some(id) = id_of(slot) else { return };
                self.acknowledge(id, |step| step == Step::LogStart(to));
            }
            LogEvent::Deleted { partition } => self.acknowledge(partition, |step| step == Step::Deletion),
            LogEvent::Truncated { slot, result } => {
                let Some(id) = id_of(slot) else { return };
                let end = store.partition(slot).end();
                self.truncating.remove(&id);
                match result {
                    Ok(_) => {}
                    Err(TruncateError::Read(ReadError::Device(_)) | TruncateError::Full) => {
                        self.history(id).end_truncation_at(end)
                    }
                    Err(error) => violation(format!("a truncation of {id} has failed: {error}")),
                }
            }
            LogEvent::Cleaned { partition, result } => self.on_pass_ended(partition, result),
            LogEvent::NamespaceStopped { reason } => violation(format!("the namespace has stopped: {reason}")),
            LogEvent::Stopped => self.stopped_cores += 1,
            event @ LogEvent::ReadDone { .. } => self.node.cores[core].events.push(event),
            _ => {}
        }
    }

    fn on_pass_ended(&mut self, id: PartitionId, result: Result<PassReport, PassError>) {
        let pass = self.pass.take().filter(|pass| pass.partition == id).expect("a pass has one event");
        let has_read_errors = !self.node.disk.injected().is_empty();
        let has_ballast = self.find(BALLAST).is_some();
        match result {
            Ok(report) if pass.replaced_until.is_some() => {
                self.acknowledge(id, |step| step == Step::Pass);
                self.tally.count("passes");
                self.tally.count_if(has_ballast, "passes in a full namespace");
                self.tally.count_if(report.prefixes > 1, "passes with hash prefixes");
            }
            Err(PassError::Interrupted) if pass.may_be_void => self.tally.count("passes interrupted"),
            Err(PassError::NoSpace) if has_ballast => self.tally.count("passes without space"),
            Err(PassError::Unreadable { .. }) if has_read_errors => self.tally.count("passes ended by a read error"),
            result => violation(format!("a pass over {id} ends with {result:?}. Swapped: {:?}", pass.replaced_until)),
        }
    }

    /// Gives turns until a read has ended.
    pub fn wait_read(&mut self, core: usize, ticket: ReadTicket) -> Result<Vec<u8>, ReadError> {
        let is_done = |event: &LogEvent| matches!(event, LogEvent::ReadDone { ticket: done, .. } if *done == ticket);
        self.turn_until("a read", |this| this.node.cores[core].events.iter().any(is_done));
        self.node.wait_read(core, ticket)
    }

    pub fn turn_until(&mut self, what: &str, mut has_ended: impl FnMut(&mut ModelledNode) -> bool) {
        for _ in 0..TURNS_MAX {
            if has_ended(self) {
                return;
            }
            self.half_turn();
        }
        violation(format!("{what} does not end. The pass: {:?}", self.pass()));
    }

    /// Stops all stores cleanly. Then nothing may be lost.
    pub fn stop(&mut self) {
        self.turn_until("a truncation", |this| this.truncating.is_empty());
        self.tally.count_if(self.pass.is_some(), "clean stops during a pass");
        self.pass.iter_mut().for_each(|pass| pass.may_be_void = true);
        self.node.cores.iter_mut().for_each(|core| core.store.stop());
        self.turn_until("the clean stop", |this| this.stopped_cores == this.node.cores.len() && this.pass.is_none());
        self.logs.values_mut().for_each(|log| log.history.acknowledge(|_| true));
    }

    /// Ends the process.
    pub fn kill(&mut self) {
        self.node.cores.clear();
        (self.pass, self.has_submitted, self.stopped_cores) = (None, false, 0);
        self.jobs.clear();
        self.truncating.clear();
    }

    /// Goes on with the node that a recovery has opened. Each log must be in a state of its history.
    pub fn recover(&mut self, node: Node) {
        self.node = node;
        let report = &self.node.report;
        if !(report.damages.is_empty() && report.suspects.is_empty() && report.older_checkpoints.is_empty()) {
            violation(format!("the recovery has found damage: {report:?}"));
        }
        let mut ambiguous = Vec::new();
        for (id, mut log) in std::mem::take(&mut self.logs) {
            let Some((core, slot)) = self.find(id) else {
                if !log.history.may_be_missing() {
                    violation(format!("{id} is missing"));
                }
                continue;
            };
            let max = 1 + self.random.below(100_000) as usize;
            let start = self.store(core).partition(slot).log_start();
            let bytes = read_log(&mut self.node, (core, slot), start, max);
            let bytes = bytes.unwrap_or_else(|error| violation(format!("{id} cannot be read after a crash: {error}")));
            ambiguous.extend(log.history.is_ambiguous(self.store(core).partition(slot), &bytes).then_some(id));
            match log.history.recover(self.store(core).partition(slot), &bytes) {
                Some(true) => self.tally.count("recoveries to the log after the pass"),
                Some(false) => self.tally.count("recoveries to the log before the pass"),
                None => {}
            }
            self.logs.insert(id, log);
        }
        // Retention may begin only now, when all logs are read.
        for id in self.partitions() {
            let ((core, slot), config) = (self.find(id).expect("it was recovered"), self.logs[&id].config.clone());
            self.store(core).configure(slot, config).expect("it exists");
        }
        // The model cannot predict the next pass over such a log.
        for id in ambiguous {
            self.tally.count("logs deleted after an ambiguous recovery");
            self.delete(id);
        }
    }
}

/// A partition that only fills the namespace. The model does not know it.
pub const BALLAST: PartitionId = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
