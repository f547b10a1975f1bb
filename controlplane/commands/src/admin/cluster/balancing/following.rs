//! Stays with moves until they end: shows their progress, and cancels them after a signal.

use super::followed::{Copied, Followed};
use crate::admin::context::{Context, counted};
use admin_client::{DriveExecution, Execution};
use balancer::{DriveMove, Initiator, Move, MoveTally};
use client::{ClientResult, Cluster};
use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, Progress, format_size, note, parse_size, stop_flag};

pub(super) const THROTTLE_DEFAULT: u64 = 100 << 20;
pub(super) const UNTHROTTLED: u64 = u64::MAX;
/// A smaller number is most likely one without its unit.
const THROTTLE_MIN: u64 = 1024;
const BETWEEN_STEPS: Duration = Duration::from_millis(200);
const BETWEEN_MEASUREMENTS: Duration = Duration::from_secs(1);
/// Longer than Kafka's quota window, within which a throttled replica may get nothing.
const BETWEEN_REVIEWS: Duration = Duration::from_secs(15);
/// Another command that still runs starts its next moves within this time.
const QUIET_TIME: Duration = Duration::from_secs(1);

pub(crate) fn parse_throttle(text: &str) -> Result<u64, String> {
    let rate = if text == "none" { Ok(UNTHROTTLED) } else { parse_size(text.trim_end_matches("/s")) };
    rate.ok()
        .filter(|rate| *rate >= THROTTLE_MIN)
        .ok_or_else(|| "write a size of at least 1KiB, such as 50MiB, or none".to_owned())
}

pub(super) struct Follower {
    throttle: Option<u64>,
    stop: Arc<AtomicBool>,
    /// Whether a signal cancels the moves, or only ends the wait.
    owns_moves: bool,
}

#[derive(Clone, Copy)]
struct Measurement {
    at: Instant,
    moves_left: usize,
    missing_bytes: u64,
}

impl Follower {
    pub fn new(throttle: Option<u64>) -> CommandResult<Follower> {
        Ok(Follower { throttle, stop: stop_flag()?, owns_moves: true })
    }

    /// A follower that changes no rate, and leaves the moves running after a signal.
    pub fn as_bystander(&self) -> Follower {
        Follower { throttle: None, stop: self.stop.clone(), owns_moves: false }
    }

    pub fn ensure_not_stopped(&self) -> CommandResult {
        match self.stop.load(Ordering::Relaxed) {
            true => Err(CommandError::Failed("a signal has stopped the command; run it again to go on".to_owned())),
            false => Ok(()),
        }
    }

    pub fn carry_out(&self, context: &mut Context, moves: Vec<Move>) -> CommandResult<MoveTally> {
        let cluster = context.cluster()?;
        let bytes = moves.iter().map(Move::copied_bytes).sum();
        let execution = Execution::of_plan(cluster, moves, self.throttle.unwrap_or(THROTTLE_DEFAULT));
        self.follow(cluster, execution, bytes)
    }

    pub fn carry_out_on_drives(&self, context: &mut Context, moves: Vec<DriveMove>) -> CommandResult<MoveTally> {
        if moves.is_empty() {
            return Ok(MoveTally::default());
        }
        self.ensure_not_stopped()?;
        let cluster = context.cluster()?;
        let bytes = moves.iter().map(DriveMove::copied_bytes).sum();
        let execution = DriveExecution::of_plan(cluster, moves, self.throttle.or(Some(THROTTLE_DEFAULT)));
        self.follow(cluster, execution, bytes)
    }

    /// Waits for the moves of other commands, whether those still run or not. `None` if there were no such moves.
    pub fn finish_earlier_moves(&self, context: &mut Context) -> CommandResult<Option<MoveTally>> {
        let mut total: Option<MoveTally> = None;
        while total.as_ref().is_none_or(|total| total.failures.is_empty()) {
            let ongoing = context.work("Listing the moves", admin_client::ongoing_moves)?.into_iter();
            let moves: Vec<Move> =
                ongoing.filter(|it| it.initiator == Some(Initiator::Command)).map(|it| it.change).collect();
            let on_drives =
                context.work("Listing the moves", |cluster| admin_client::ongoing_drive_moves(cluster, false))?;
            if moves.is_empty() && on_drives.is_empty() {
                break;
            }
            note(&format!("Waiting for {} of an earlier command.", counted(moves.len() + on_drives.len(), "move")));
            if !self.owns_moves {
                note("They keep their rate, unless you run `pollux cluster moves --wait --throttle SIZE`.");
            }
            let cluster = context.cluster()?;
            let tally = if moves.is_empty() {
                let bytes = on_drives.iter().map(DriveMove::copied_bytes).sum();
                self.follow(cluster, DriveExecution::of_ongoing(cluster, on_drives, self.throttle), bytes)?
            } else {
                let bytes = moves.iter().map(Move::copied_bytes).sum();
                self.follow(cluster, Execution::of_ongoing(cluster, moves, self.throttle), bytes)?
            };
            total.get_or_insert_default().add(tally);
            std::thread::sleep(QUIET_TIME);
        }
        Ok(total)
    }

    pub fn follow(&self, cluster: &mut Cluster, mut execution: impl Followed, bytes: u64) -> CommandResult<MoveTally> {
        let outcome = self.step_to_end(cluster, &mut execution, bytes);
        if !self.owns_moves {
            self.ensure_not_stopped()?;
        }
        let advice = "moves that have begun go on: run the command again, or `pollux cluster moves --cancel`";
        outcome.and(admin_client::remove_spent_throttles(cluster)).map_err(|error| error.with_advice(advice))?;
        Ok(execution.tally())
    }

    fn step_to_end(&self, cluster: &mut Cluster, execution: &mut impl Followed, bytes: u64) -> ClientResult<()> {
        let progress = Progress::bytes("Moving");
        let mut measure_at = Instant::now();
        let mut reviewed = None;
        while execution.moves_left() > 0 {
            if self.stop.load(Ordering::Relaxed) {
                if !self.owns_moves {
                    break;
                }
                execution.cancel();
            }
            execution.step(cluster)?;
            if Instant::now() >= measure_at {
                let Copied { done, missing_bytes } = execution.measure(cluster, bytes);
                let now = Measurement { at: Instant::now(), moves_left: execution.moves_left(), missing_bytes };
                progress.set(done, bytes);
                let before: Measurement = *reviewed.get_or_insert(now);
                if now.at >= before.at + BETWEEN_REVIEWS {
                    let copied = format!("{} of {}", format_size(done), format_size(bytes));
                    now.review(before, &progress, &copied, execution.causes_of_delay());
                    reviewed = Some(now);
                }
                measure_at = now.at + BETWEEN_MEASUREMENTS;
            }
            std::thread::sleep(BETWEEN_STEPS);
        }
        Ok(())
    }
}

impl Measurement {
    fn review(self, before: Measurement, progress: &Progress, copied: &str, causes: &str) {
        if !std::io::stderr().is_terminal() {
            note(&format!("Copied {copied}; {} left.", counted(self.moves_left, "partition")));
        }
        if self.moves_left == before.moves_left && self.missing_bytes >= before.missing_bytes.max(1) {
            progress.note(&format!(
                "warning: the new replicas lack {}, and do not catch up; {causes}: see the logs of the brokers. If \
                 producers write more than the throttle allows, raise it with `pollux cluster moves --wait --throttle \
                 SIZE`",
                format_size(self.missing_bytes)
            ));
        }
    }
}
