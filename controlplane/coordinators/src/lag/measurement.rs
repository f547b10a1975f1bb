//! One measurement of the lag of all groups, in small steps.

use super::ends::Ends;
use super::positions::{FoundTopic, GroupWalk, Positions};
use super::questions::Questions;
use crate::share::flows::ShareFlows;
use crate::share::terms::{LagQuestion, TaskResult};
use crate::statistics::{LagReport, LagSeries};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, PartitionId, PartitionIndex, SortedMap, SortedSet, TRANSACTION_TOPIC};

/// A group with a longer id gets no series. Clients choose the ids, which may have 32 KiB each.
const GROUP_ID_BYTES_MAX: usize = 1024;

pub(super) struct Measurement {
    shards: SortedSet<PartitionIndex>,
    walk: GroupWalk,
    /// The first `series_max` names that the walk has found. After the walk, they move to `series`.
    chosen: SortedMap<LagSeries, FoundTopic>,
    series: Vec<Positions>,
    questions: Questions,
    /// Those of the last measurement. Each moves to `ends` when its leader has answered or failed.
    earlier_ends: Ends,
    ends: Ends,
    series_max: usize,
    report: LagReport,
}

impl Measurement {
    pub fn new(
        shards: SortedSet<PartitionIndex>,
        series_max: usize,
        earlier_ends: Ends,
        now: Monotonic,
    ) -> Measurement {
        Measurement {
            walk: GroupWalk::new(shards.clone()),
            shards,
            chosen: SortedMap::new(),
            series: Vec::new(),
            questions: Questions::new(now),
            earlier_ends,
            ends: Ends::new(),
            series_max,
            report: LagReport { began: now, ..LagReport::default() },
        }
    }

    pub fn shards(&self) -> &SortedSet<PartitionIndex> {
        &self.shards
    }

    pub fn take_ends(&mut self) -> Ends {
        std::mem::take(&mut self.ends)
    }

    /// False while the measurement waits for answers.
    pub fn can_step(&self) -> bool {
        !self.walk.has_ended() || !self.chosen.is_empty() || self.questions.can_ask() || self.questions.are_answered()
    }

    /// The last step returns the report.
    pub fn step(&mut self, turn: &mut CoordinatorTurn<'_>, flows: &mut ShareFlows) -> Option<LagReport> {
        if !self.walk.has_ended() {
            self.visit_group(turn);
        } else if let Some((_, found)) = self.chosen.pop_first() {
            self.add_questions(turn, found);
        } else if !self.questions.are_answered() {
            self.questions.ask_next(turn, flows);
        } else if let Some(positions) = self.series.pop() {
            turn.context.budget.spend_items(positions.partitions());
            self.add_to_report(positions, turn.context.topics.id(TRANSACTION_TOPIC).is_some());
        } else {
            return Some(std::mem::take(&mut self.report));
        }
        None
    }

    fn visit_group(&mut self, turn: &mut CoordinatorTurn<'_>) {
        for (positions, shared) in self.walk.step(turn) {
            turn.context.budget.spend_step();
            turn.context.budget.spend_items(positions.partitions() + shared.len());
            if positions.partitions() + shared.len() == 0 {
                continue;
            }
            if positions.group.len() > GROUP_ID_BYTES_MAX {
                self.report.omitted += 1;
                continue;
            }
            self.chosen.entry(positions.series()).or_insert((positions, shared));
            // The first names stay. If the choice changed with the lag, Prometheus would still store all series.
            if self.chosen.len() > self.series_max {
                self.chosen.pop_last();
                self.report.omitted += 1;
            }
        }
    }

    fn add_questions(&mut self, turn: &CoordinatorTurn<'_>, (positions, shared): FoundTopic) {
        self.questions.add_ends(&positions, turn.context.topics.partitions(&positions.topic).unwrap_or(0));
        self.questions.add_summaries(self.series.len(), &positions, shared);
        self.series.push(positions);
    }

    pub fn on_answer(&mut self, question: LagQuestion, partition: PartitionId, result: TaskResult) {
        self.questions.on_answer(question);
        match (question, result) {
            (LagQuestion::Summary { series }, summary) => self.series[series].add_summary(partition.index, summary),
            (LagQuestion::End, end) => {
                let mut history = self.earlier_ends.remove(&partition).unwrap_or_default();
                history.update(end.ok().map(|it| it.start).filter(|end| *end >= 0), self.report.began);
                self.ends.insert(partition, history);
            }
        }
    }

    fn add_to_report(&mut self, positions: Positions, has_markers: bool) {
        if positions.partitions() > 0 {
            let lag = positions.lag(&mut self.ends, has_markers, self.report.began);
            self.report.lags.insert(positions.series(), lag);
        }
    }
}
