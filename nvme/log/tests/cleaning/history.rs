//! The states that a log has had since the last one that is certainly durable. A recovery must bring back one of them.

use super::harness::violation;
use super::model::{ModelLog, decode, difference};
use base::{Offset, SortedSet};
use pollux_nvme_log::Partition;
use std::rc::Rc;

/// What has led to a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Creation,
    Recovery,
    /// An append that ends before this offset.
    Append(Offset),
    LogStart(Offset),
    Truncation,
    Pass,
    Deletion,
}

pub struct History {
    /// Oldest first. `None`: the partition does not exist.
    states: Vec<(Step, Option<Rc<ModelLog>>)>,
}

impl History {
    /// The history of a partition whose creation is not durable yet.
    pub fn new() -> History {
        History { states: vec![(Step::Recovery, None), (Step::Creation, Some(Rc::default()))] }
    }

    /// The newest state, or `None` if the partition is deleted.
    pub fn present(&self) -> Option<&Rc<ModelLog>> {
        self.states.last().expect("there is always a state").1.as_ref()
    }

    pub fn change(&mut self, step: Step, change: impl FnOnce(&mut ModelLog)) {
        let mut log = ModelLog::clone(self.present().expect("the partition exists"));
        change(&mut log);
        self.states.push((step, Some(Rc::new(log))));
    }

    /// A truncation has failed when the log ended at `end`. Forgets its further steps.
    pub fn end_truncation_at(&mut self, end: Offset) {
        while self.present().is_some_and(|log| log.offsets()[2] < end) {
            self.states.pop();
        }
    }

    pub fn delete(&mut self) {
        self.states.push((Step::Deletion, None));
    }

    /// Notes that the newest step for which `matches` is true has become durable, together with all earlier steps.
    pub fn acknowledge(&mut self, matches: impl Fn(Step) -> bool) {
        let newest = self.states.iter().rposition(|(step, _)| matches(*step));
        self.states.drain(..newest.unwrap_or(0));
    }

    pub fn may_be_missing(&self) -> bool {
        self.states.iter().any(|(_, log)| log.is_none())
    }

    /// Whether several states match a recovered log, and a pass would treat them differently.
    pub fn is_ambiguous(&self, log: &Partition, bytes: &[u8]) -> bool {
        let (offsets, batches) = ([log.log_start(), log.dirty_offset(), log.end()], decode(bytes));
        let models = self.states.iter().filter_map(|(_, model)| model.as_ref());
        let equal = models.filter(|model| model.offsets() == offsets && model.visible() == batches);
        SortedSet::from_iter(equal.map(|model| model.hidden_transactional_data())).len() > 1
    }

    /// Goes on from the state that a recovery has brought back. `bytes` are its batches. Returns whether the recovery
    /// has kept the last pass, if it had the choice.
    pub fn recover(&mut self, log: &Partition, bytes: &[u8]) -> Option<bool> {
        let (offsets, batches) = ([log.log_start(), log.dirty_offset(), log.end()], decode(bytes));
        let is_equal = |model: &Rc<ModelLog>| model.offsets() == offsets && model.visible() == batches;
        let Some(index) = self.states.iter().rposition(|(_, model)| model.as_ref().is_some_and(is_equal)) else {
            let mut text = format!("{} was recovered with the offsets {offsets:?}, as it never was:", log.id());
            for (step, model) in self.states.iter().filter_map(|(step, model)| Some((step, model.as_ref()?))) {
                let batches = (model.offsets() == offsets).then(|| difference(&batches, model.visible())).flatten();
                text += &format!("\n after {step:?}: {:?} {}", model.offsets(), batches.unwrap_or_default());
            }
            violation(text);
        };
        let pass = self.states.iter().rposition(|(step, _)| *step == Step::Pass).filter(|pass| *pass > 0);
        self.states = vec![(Step::Recovery, self.states.swap_remove(index).1)];
        pass.map(|pass| pass <= index)
    }
}
