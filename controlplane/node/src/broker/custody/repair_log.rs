//! Tells the operator what happens to replicas. A lost device concerns all of them, so the lines are limited.

use super::decision::{Situation, Verdict};
use super::standing::Place;
use base::{Monotonic, PartitionId, SortedMap};
use std::time::Duration;

const LINES_MAX: usize = 300;
const LINES_PERIOD: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    Info(&'static str),
    Warning(&'static str),
}

#[derive(Debug, Default)]
pub(super) struct RepairLog {
    last_lines: SortedMap<PartitionId, Line>,
    period_end: Monotonic,
    count: usize,
}

impl RepairLog {
    pub fn note(&mut self, topic: &str, id: PartitionId, situation: &Situation<'_>, verdict: Verdict) {
        let Some(line) = line(situation, verdict) else { return };
        if self.last_lines.insert(id, line) == Some(line) {
            return;
        }
        if situation.now >= self.period_end {
            self.period_end = situation.now + LINES_PERIOD;
            self.count = 0;
        }
        self.count += 1;
        let partition = id.index.0;
        let found = situation.case.defect();
        let defect = found.map(|defect| tracing::field::debug(defect.kind));
        let from = found.map(|defect| defect.from.0);
        let to = found.map(|defect| defect.to.0);
        match line {
            _ if self.count > LINES_MAX => {}
            Line::Info(text) => tracing::info!(topic, partition, defect, from, to, "{text}"),
            Line::Warning(text) => tracing::warn!(topic, partition, defect, from, to, "{text}"),
        }
        if self.count == LINES_MAX {
            tracing::warn!("the log names no further replicas in this minute; the metrics count all of them");
        }
    }

    pub fn forget(&mut self, id: PartitionId) {
        self.last_lines.remove(&id);
    }
}

fn line(situation: &Situation<'_>, verdict: Verdict) -> Option<Line> {
    let Situation { case, standing, .. } = situation;
    let place = standing.place();
    Some(match verdict {
        Verdict::Refill => Line::Info("a replica of a failed drive fills again on another drive"),
        Verdict::GiveUp => {
            Line::Warning("a replica of a failed drive stays offline, because its new drive has too little room")
        }
        Verdict::Offline if standing.partition.leader.is_none() => Line::Warning(
            "a partition has no leader, and its replica here is on a failed drive; start the other replicas, or bring the \
             drive back and restart this node",
        ),
        _ if standing.has_failed_drive() || situation.is_resting() => return None,
        Verdict::Serve if case.defect().is_some() && standing.successors() == 0 => Line::Warning(
            "a replica has a defect, and no other replica is in sync; it drops nothing, and is repaired when one is",
        ),
        Verdict::Withdraw => Line::Info("a replica leaves the leadership and the ISR for a repair"),
        Verdict::Drop => Line::Info("a replica may drop records, to fetch them again from its leader"),
        Verdict::StepBack => Line::Warning("a replica cannot be repaired now; it returns, and tries again later"),
        Verdict::LeaveElr => Line::Warning(
            "a replica has to leave the eligible leader replicas for its repair, so the broker registers again",
        ),
        Verdict::Hold if standing.is_trusted() && place == Place::Unsupported && case.may_be_emptied() => {
            Line::Warning(
                "the broker stays fenced, because this empty replica would become the leader; run `pollux cluster \
             elect --unclean` to continue with another replica",
            )
        }
        Verdict::Hold if standing.is_trusted() => Line::Warning(
            "a partition has no leader, and this replica may lack records; start the other replicas. If none of them \
             is elected, set unclean.leader.election.enable=true on the topic to continue with the records that are left",
        ),
        Verdict::Restore if case.may_be_emptied() && standing.is_trusted() && !standing.follows() => Line::Warning(
            "a partition has no other copy, so it continues without the records that this replica has lost",
        ),
        Verdict::Restore if case.is_whole() && matches!(place, Place::Withdrawn | Place::Refilling) => {
            Line::Info("a replica is repaired, and may join the ISR again")
        }
        _ => return None,
    })
}
