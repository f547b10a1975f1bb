//! A plan and its result, as text and as JSON.

use super::drives::DriveProposal;
use super::drives_report::{DriveReport, MOVES_SHOWN};
use super::following::UNTHROTTLED;
use super::intent::Proposal;
use crate::admin::context::counted;
use balancer::{BrokerFacts, BrokerShare, Move, MoveFailure, MoveTally, PartitionName, TopicRisk};
use base::{SortedMap, SortedSet};
use indicatif::HumanDuration;
use serde::Serialize;
use std::time::Duration;
use terminal::{Page, Table, format_size, joined, optional};

/// The text shows so many of the topics that share a risk. JSON has all.
const TOPICS_SHOWN: usize = 50;

#[derive(Serialize)]
pub(crate) struct Report {
    nodes: Vec<NodeRow>,
    /// The largest comes first.
    moves: Vec<MoveRow>,
    copy_bytes: u64,
    #[serde(flatten)]
    drives: DriveReport,
    throttle: Option<u64>,
    /// The time that the throttle imposes on the busiest broker.
    estimated_seconds: Option<u64>,
    cordon: Vec<i32>,
    uncordon: Vec<i32>,
    raise_min_isr: Vec<String>,
    blocked: Vec<Problem>,
    at_risk: SortedSet<RiskRow>,
    #[serde(skip)]
    takes_risks: bool,
    /// The text then leaves out the brokers.
    #[serde(skip)]
    is_about_drives: bool,
    warnings: Vec<String>,
    result: Option<Outcome>,
}

#[derive(Serialize)]
struct NodeRow {
    id: i32,
    rack: Option<String>,
    before: Share,
    after: Share,
}

#[derive(Serialize)]
struct Share {
    size_bytes: u64,
    replica_count: usize,
    leader_count: usize,
}

#[derive(Serialize)]
pub(super) struct MoveRow {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub size_bytes: u64,
    copy_bytes: u64,
}

#[derive(Serialize)]
pub(super) struct Problem {
    topic: String,
    partition: i32,
    reason: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct RiskRow {
    topic: String,
    node: i32,
    reason: String,
}

#[derive(Default, Serialize)]
pub(super) struct Outcome {
    moved: usize,
    copied_bytes: u64,
    deleted: usize,
    pub cancelled: usize,
    pub failed: Vec<Problem>,
}

impl MoveRow {
    pub fn of(planned: &Move) -> MoveRow {
        MoveRow {
            topic: planned.name.topic.to_string(),
            partition: planned.name.index,
            from: planned.from.clone(),
            to: planned.to.clone(),
            size_bytes: planned.bytes,
            copy_bytes: planned.copied_bytes(),
        }
    }
}

impl Problem {
    fn of(name: &PartitionName, reason: String) -> Problem {
        Problem { topic: name.topic.to_string(), partition: name.index, reason }
    }
}

impl RiskRow {
    fn of(risk: &TopicRisk) -> RiskRow {
        RiskRow { topic: risk.topic.to_string(), node: risk.node, reason: risk.hazard.to_string() }
    }
}

/// One line for each reason.
fn describe_problems(problems: &[Problem], page: &mut Page) {
    let mut by_reason: SortedMap<&str, Vec<&Problem>> = SortedMap::new();
    problems.iter().for_each(|problem| by_reason.entry(&problem.reason).or_default().push(problem));
    for (reason, alike) in by_reason {
        let others = if alike.len() > 1 { format!(" and {} more", alike.len() - 1) } else { String::new() };
        page.line(&format!("problem: {}-{}{others}: {reason}", alike[0].topic, alike[0].partition));
    }
}

/// The most bytes that one broker receives, or sends as the preferred leader.
fn bottleneck_bytes(moves: &[Move]) -> u64 {
    let mut sent: SortedMap<i32, u64> = SortedMap::new();
    let mut received = sent.clone();
    for planned in moves {
        *sent.entry(planned.from[0]).or_default() += planned.copied_bytes();
        planned.added().for_each(|node| *received.entry(node).or_default() += planned.bytes);
    }
    sent.into_values().chain(received.into_values()).max().unwrap_or(0)
}

impl Report {
    pub(super) fn of(proposal: &Proposal, rate: u64) -> Report {
        let plan = &proposal.plan;
        let share =
            |it: BrokerShare| Share { size_bytes: it.bytes, replica_count: it.replicas, leader_count: it.leaders };
        let node = |BrokerFacts { id, rack, .. }: &BrokerFacts| NodeRow {
            id: *id,
            rack: rack.clone(),
            before: share(plan.before[id]),
            after: share(plan.after[id]),
        };
        let throttle = (rate != UNTHROTTLED).then_some(rate);
        let mut report = Report {
            nodes: proposal.brokers.iter().map(node).collect(),
            moves: plan.moves.iter().map(MoveRow::of).collect(),
            copy_bytes: plan.moves.iter().map(Move::copied_bytes).sum(),
            drives: DriveReport::of(&proposal.drives, throttle),
            throttle,
            estimated_seconds: throttle.map(|rate| bottleneck_bytes(&plan.moves) / rate),
            cordon: proposal.cordon.clone(),
            uncordon: proposal.uncordon.clone(),
            raise_min_isr: proposal.raise_min_isr.clone(),
            blocked: Vec::new(),
            at_risk: SortedSet::new(),
            takes_risks: proposal.takes_risks,
            is_about_drives: proposal.drives.is_drain,
            warnings: proposal.warnings.clone(),
            result: None,
        };
        report.moves.sort_by_key(|row| std::cmp::Reverse(row.copy_bytes));
        report.note_problems(proposal);
        report
    }

    pub(super) fn note_problems(&mut self, Proposal { plan, drives, .. }: &Proposal) {
        self.blocked = plan.blocked.iter().map(|(name, why)| Problem::of(name, why.to_string())).collect();
        for planned in &drives.plans {
            let reason = format!("no other drive of node {} has room; add one, or drain the node", planned.node);
            self.blocked.extend(planned.plan.blocked.iter().map(|name| Problem::of(name, reason.clone())));
        }
        self.at_risk.extend(plan.risks.iter().map(RiskRow::of));
    }

    /// Takes a newer plan for the drives.
    pub(super) fn note_drives(&mut self, drives: &DriveProposal) {
        self.drives = DriveReport::of(drives, self.throttle);
    }

    pub fn add_tally(&mut self, tally: &MoveTally) {
        self.result.get_or_insert_default().add(tally);
    }

    pub fn is_complete(&self) -> bool {
        self.blocked.is_empty() && !self.has_failures()
    }

    pub fn has_failures(&self) -> bool {
        self.result.as_ref().is_some_and(|it| it.cancelled > 0 || !it.failed.is_empty())
    }

    pub fn describe_plan(&self, page: &mut Page, executes: bool) {
        let mut table =
            Table::new(&["NODE", "RACK", "SIZE", "NEW-SIZE", "REPLICAS", "NEW-REPLICAS", "LEADERS", "NEW-LEADERS"]);
        for NodeRow { id, rack, before, after } in &self.nodes {
            table.row(&[
                id,
                &optional(rack.as_ref()),
                &format_size(before.size_bytes),
                &format_size(after.size_bytes),
                &before.replica_count,
                &after.replica_count,
                &before.leader_count,
                &after.leader_count,
            ]);
        }
        if !self.is_about_drives {
            page.table(table);
            self.describe_moves(page);
        }
        self.drives.describe(page, !self.moves.is_empty());
        let mut settings = self.drives.changes_of_cordons();
        settings
            .extend(self.cordon.iter().map(|id| format!("Node {id} gets a cordon, so that it takes no new replicas.")));
        settings.extend(self.uncordon.iter().map(|id| format!("The cordon of node {id} ends.")));
        settings.extend(self.raise_min_isr.iter().map(|topic| format!("{topic} gets min.insync.replicas=2.")));
        settings.iter().for_each(|line| page.line(line));
        self.warnings.iter().for_each(|warning| page.line(&format!("warning: {warning}")));
        self.describe_risks(page);
        describe_problems(&self.blocked, page);
        if !executes && self.moves.len() + self.drives.move_count() + settings.len() > 0 {
            page.line("Nothing was changed. --execute carries out the plan.");
        }
    }

    fn describe_risks(&self, page: &mut Page) {
        let mut alike: SortedMap<(i32, &str), Vec<&str>> = SortedMap::new();
        self.at_risk.iter().for_each(|row| alike.entry((row.node, &row.reason)).or_default().push(&row.topic));
        for ((node, reason), topics) in alike {
            let (shown, others) = topics.split_at(topics.len().min(TOPICS_SHOWN));
            let more =
                if others.is_empty() { String::new() } else { format!(" and {} more (see --json)", others.len()) };
            page.line(&format!("warning: on node {node}, {reason} for {}{more}", shown.join(", ")));
        }
        if !self.at_risk.is_empty() {
            page.line(match self.takes_risks {
                true => "The plan moves these topics all the same, so records may be deleted or refused.",
                false => "That may delete or refuse records, so only --accept-stricter-settings makes these moves.",
            });
        }
    }

    fn describe_moves(&self, page: &mut Page) {
        if self.moves.is_empty() {
            return page.line(match self.drives.move_count() {
                0 => "The plan has no moves.",
                _ => "The plan has no moves between nodes.",
            });
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "COPY"]);
        for row in self.moves.iter().take(MOVES_SHOWN) {
            table.row(&[
                &row.topic,
                &row.partition,
                &joined(&row.from),
                &joined(&row.to),
                &format_size(row.copy_bytes),
            ]);
        }
        page.table(table);
        if self.moves.len() > MOVES_SHOWN {
            page.line(&format!("These are the {MOVES_SHOWN} largest moves. --json shows all."));
        }
        page.line(&format!(
            "The plan changes {}, and copies {}.",
            counted(self.moves.len(), "partition"),
            format_size(self.copy_bytes)
        ));
        if let (Some(rate), Some(seconds @ 1..)) = (self.throttle, self.estimated_seconds) {
            page.line(&format!(
                "At {}/s, that takes about {}.",
                format_size(rate),
                HumanDuration(Duration::from_secs(seconds))
            ));
        }
    }

    pub fn describe_result(&self, page: &mut Page) {
        self.result.iter().for_each(|outcome| outcome.describe(page));
        describe_problems(&self.blocked, page);
        if !self.is_complete() {
            page.line("The work is NOT complete. Run the command again for a new plan.");
        }
    }
}

impl Outcome {
    pub fn add(&mut self, tally: &MoveTally) {
        self.moved += tally.moved;
        self.copied_bytes += tally.copied_bytes;
        self.deleted += tally.vanished;
        for (name, failure) in &tally.failures {
            match failure {
                MoveFailure::Cancelled => self.cancelled += 1,
                _ => self.failed.push(Problem::of(name, failure.to_string())),
            }
        }
    }

    pub fn describe(&self, page: &mut Page) {
        page.line(&format!(
            "Changed {}, and copied {}.",
            counted(self.moved, "partition"),
            format_size(self.copied_bytes)
        ));
        if self.deleted > 0 {
            page.line(&format!("Skipped {} of deleted topics.", counted(self.deleted, "partition")));
        }
        if self.cancelled > 0 {
            page.line(&format!("Cancelled {}.", counted(self.cancelled, "move")));
        }
        describe_problems(&self.failed, page);
    }
}
