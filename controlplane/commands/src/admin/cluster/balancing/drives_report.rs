//! The moves between drives in a plan, as text and as JSON.

use super::drives::{DriveName, DriveProposal, NodeDrivePlan};
use crate::admin::context::counted;
use balancer::{DriveMove, DriveShare};
use indicatif::HumanDuration;
use serde::Serialize;
use std::time::Duration;
use terminal::{Page, Table, format_size, optional};

/// The text shows so many moves. JSON has all.
pub(super) const MOVES_SHOWN: usize = 20;

#[derive(Serialize)]
pub(super) struct DriveReport {
    drives: Vec<DriveRow>,
    /// The largest comes first.
    drive_moves: Vec<DriveMoveRow>,
    drive_copy_bytes: u64,
    /// The time that the throttle imposes on the busiest broker.
    drive_estimated_seconds: Option<u64>,
    cordon_drives: Vec<DriveName>,
    uncordon_drives: Vec<DriveName>,
}

#[derive(Serialize)]
struct DriveRow {
    node: i32,
    name: String,
    total_bytes: Option<u64>,
    before: Share,
    after: Share,
}

#[derive(Serialize)]
struct Share {
    size_bytes: u64,
    replica_count: usize,
}

#[derive(Serialize)]
struct DriveMoveRow {
    node: i32,
    topic: String,
    partition: i32,
    from: String,
    to: String,
    copy_bytes: u64,
}

impl DriveMoveRow {
    fn of(planned: &DriveMove) -> DriveMoveRow {
        DriveMoveRow {
            node: planned.node,
            topic: planned.name.topic.to_string(),
            partition: planned.name.index,
            from: planned.from.clone(),
            to: planned.to.clone(),
            copy_bytes: planned.copied_bytes(),
        }
    }
}

/// A failed drive tells nothing, so it has no row.
fn rows(NodeDrivePlan { node, drives, plan }: &NodeDrivePlan) -> impl Iterator<Item = DriveRow> {
    let share = |it: DriveShare| Share { size_bytes: it.bytes, replica_count: it.replicas };
    drives.iter().enumerate().filter(|(_, drive)| !drive.has_failed).map(move |(index, drive)| DriveRow {
        node: *node,
        name: drive.name.clone(),
        total_bytes: drive.space.map(|space| space.total),
        before: share(plan.before[index]),
        after: share(plan.after[index]),
    })
}

impl DriveReport {
    pub fn of(proposal: &DriveProposal, throttle: Option<u64>) -> DriveReport {
        let copied = |planned: &NodeDrivePlan| planned.plan.moves.iter().map(DriveMove::copied_bytes).sum::<u64>();
        let mut drive_moves: Vec<DriveMoveRow> = proposal.moves().map(DriveMoveRow::of).collect();
        drive_moves.sort_by_key(|row| std::cmp::Reverse(row.copy_bytes));
        DriveReport {
            drives: proposal.plans.iter().flat_map(rows).collect(),
            drive_moves,
            drive_copy_bytes: proposal.plans.iter().map(copied).sum(),
            drive_estimated_seconds: throttle.map(|rate| proposal.plans.iter().map(copied).max().unwrap_or(0) / rate),
            cordon_drives: proposal.cordon.clone(),
            uncordon_drives: proposal.uncordon.clone(),
        }
    }

    pub fn move_count(&self) -> usize {
        self.drive_moves.len()
    }

    pub fn changes_of_cordons(&self) -> Vec<String> {
        let begins = |DriveName { node, name }: &DriveName| {
            format!("{name} of node {node} gets a cordon, so that it takes no new replicas.")
        };
        let ends = |DriveName { node, name }: &DriveName| format!("The cordon of {name} of node {node} ends.");
        self.cordon_drives.iter().map(begins).chain(self.uncordon_drives.iter().map(ends)).collect()
    }

    pub fn describe(&self, page: &mut Page, changes_brokers: bool) {
        if self.drives.is_empty() {
            return;
        }
        let mut table = Table::new(&["NODE", "DRIVE", "TOTAL", "SIZE", "NEW-SIZE", "REPLICAS", "NEW-REPLICAS"]);
        for DriveRow { node, name, total_bytes, before, after } in &self.drives {
            table.row(&[
                node,
                name,
                &optional(total_bytes.map(format_size)),
                &format_size(before.size_bytes),
                &format_size(after.size_bytes),
                &before.replica_count,
                &after.replica_count,
            ]);
        }
        page.table(table);
        self.describe_moves(page);
        if changes_brokers {
            page.line(
                "The drives are planned again after the moves between nodes, with the replicas that have arrived.",
            );
        }
    }

    fn describe_moves(&self, page: &mut Page) {
        if self.drive_moves.is_empty() {
            return page.line("The plan has no moves between drives.");
        }
        let mut table = Table::new(&["NODE", "TOPIC", "PARTITION", "FROM", "TO", "COPY"]);
        for row in self.drive_moves.iter().take(MOVES_SHOWN) {
            table.row(&[&row.node, &row.topic, &row.partition, &row.from, &row.to, &format_size(row.copy_bytes)]);
        }
        page.table(table);
        if self.drive_moves.len() > MOVES_SHOWN {
            page.line(&format!("These are the {MOVES_SHOWN} largest moves. --json shows all."));
        }
        let replicas = counted(self.drive_moves.len(), "replica");
        page.line(&format!(
            "The plan moves {replicas} between drives, and copies {}.",
            format_size(self.drive_copy_bytes)
        ));
        if let Some(seconds @ 1..) = self.drive_estimated_seconds {
            page.line(&format!("With the throttle, that takes about {}.", HumanDuration(Duration::from_secs(seconds))));
        }
    }
}
