//! `pollux cluster moves`.

use super::following::{Follower, parse_throttle};
use super::report::{MoveRow, Outcome};
use crate::admin::context::{Context, counted};
use admin_client::{DriveExecution, Execution, OngoingMove};
use balancer::Initiator;
use terminal::{CommandError, CommandResult, Table, format_size, joined, note};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster moves
  pollux cluster moves --wait --throttle 200MiB
  pollux cluster moves --cancel")]
pub struct Moves {
    /// Wait for the moves of `balance`, `drain`, `replicate` and `topic move`, and remove their throttles. Ctrl-C cancels them.
    #[arg(long, conflicts_with = "cancel")]
    wait: bool,
    /// Change the throttle of those moves: bytes in a second, or `none`.
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle, requires = "wait", conflicts_with = "cancel")]
    throttle: Option<u64>,
    /// Cancel the moves that Pollux has started. Their partitions keep the old replicas.
    #[arg(long)]
    cancel: bool,
    /// Also cancel the reassignments of other tools, and their moves between drives.
    #[arg(long, requires = "cancel", conflicts_with = "wait")]
    all: bool,
}

#[derive(serde::Serialize)]
struct OngoingRow {
    #[serde(flatten)]
    change: MoveRow,
    missing_bytes: u64,
    started_by: &'static str,
}

impl Moves {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let ongoing = context.work("Listing the moves", admin_client::ongoing_moves)?;
        if !self.wait && !self.cancel {
            return list(context, &ongoing);
        }
        let follower = Follower::new(self.throttle)?;
        let mut outcome = Outcome::default();
        if self.wait {
            outcome.add(&follower.finish_earlier_moves(context)?.unwrap_or_default());
            context.work("Removing the throttles", admin_client::remove_spent_throttles)?;
        } else {
            let (chosen, others): (Vec<_>, Vec<_>) =
                ongoing.into_iter().partition(|it| self.all || it.initiator.is_some());
            if !others.is_empty() {
                note(&format!(
                    "warning: only --all cancels the {} of other tools",
                    counted(others.len(), "reassignment")
                ));
            }
            let cluster = context.cluster()?;
            let mut execution = Execution::of_ongoing(cluster, chosen.into_iter().map(|it| it.change).collect(), None);
            execution.cancel();
            outcome.add(&follower.follow(cluster, execution, 0)?);
            let on_drives = admin_client::ongoing_drive_moves(cluster, self.all)?;
            if !on_drives.is_empty() {
                let mut execution = DriveExecution::of_ongoing(cluster, on_drives, None);
                execution.cancel();
                outcome.add(&follower.follow(cluster, execution, 0)?);
            }
        }
        context.output.show(&outcome, |page| outcome.describe(page))?;
        if outcome.failed.is_empty() && (self.cancel || outcome.cancelled == 0) {
            Ok(())
        } else {
            Err(CommandError::Reported)
        }
    }
}

fn list(context: &Context, ongoing: &[OngoingMove]) -> CommandResult {
    let row = |ongoing: &OngoingMove| OngoingRow {
        change: MoveRow::of(&ongoing.change),
        missing_bytes: ongoing.missing_bytes,
        started_by: match ongoing.initiator {
            Some(Initiator::Command) => "command",
            Some(Initiator::Controller) => "controller",
            None => "other",
        },
    };
    let rows: Vec<OngoingRow> = ongoing.iter().map(row).collect();
    context.output.show(&rows, |page| {
        let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "SIZE", "MISSING", "STARTED-BY"]);
        for OngoingRow { change, missing_bytes, started_by } in &rows {
            let [size, missing] = [change.size_bytes, *missing_bytes].map(format_size);
            table.row(&[
                &change.topic,
                &change.partition,
                &joined(&change.from),
                &joined(&change.to),
                &size,
                &missing,
                started_by,
            ]);
        }
        page.table(table);
    })
}
