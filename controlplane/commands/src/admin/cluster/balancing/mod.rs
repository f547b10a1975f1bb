//! `pollux cluster balance`, `drain`, `replicate` and `moves`, and `pollux topic move`.

mod drives;
mod drives_report;
mod followed;
mod following;
mod intent;
mod moves;
mod placement;
mod report;

use crate::admin::context::Context;
use balancer::MoveFailure;
use drives::DriveDrain;
pub(crate) use following::parse_throttle;
use following::{Follower, THROTTLE_DEFAULT};
pub(crate) use intent::{Intent, Targets};
use intent::{Proposal, Replication};
pub(super) use moves::Moves;
pub(crate) use placement::Placement;
pub(crate) use report::Report;
use terminal::{CommandError, CommandResult};

/// Topics may be created on a broker while it is being drained. So many plans are made at most.
const DRAIN_ROUNDS_MAX: usize = 5;
const TOPIC_TARGETS_HELP: &str =
    "The brokers that have the replicas in the end, separated by commas. This ends their cordon";

#[derive(clap::Args, Debug, Default)]
pub(crate) struct Conduct {
    /// Carry out the plan, and wait for its end. Ctrl-C cancels the moves that are not complete.
    #[arg(long)]
    pub execute: bool,
    /// The bytes that each broker may send, and receive, in a second for the moves, or `none` [default: 100MiB].
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
    pub throttle: Option<u64>,
    #[command(flatten)]
    pub targets: Targets,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux cluster balance\n  pollux cluster balance --execute --throttle 50MiB")]
pub(super) struct Balance {
    #[command(flatten)]
    conduct: Conduct,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster drain 4
  pollux cluster drain 1 2 3 --to 4,5,6 --execute
  pollux cluster drain 4 --drive /mnt/nvme2 --execute")]
pub(super) struct Drain {
    /// The ids of the brokers. They may be down.
    #[arg(required = true, value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<i32>,
    /// Empty only these drives of one running broker, onto its other drives. Separate them by commas.
    #[arg(long, value_name = "PATH", value_delimiter = ',', conflicts_with_all = ["to", "accept_stricter_settings"])]
    drive: Vec<String>,
    /// Only these drives take the replicas. This ends their cordon [default: all without one].
    #[arg(long, value_name = "PATH", value_delimiter = ',', requires = "drive")]
    to_drive: Vec<String>,
    #[command(flatten)]
    conduct: Conduct,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster replicate --all --execute
  pollux cluster replicate orders payments --replicas 2")]
pub(super) struct Replicate {
    #[command(flatten)]
    replication: Replication,
    #[command(flatten)]
    conduct: Conduct,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux topic move orders --to 4,5,6
  pollux topic move orders --to 4,5,6 --execute --throttle 50MiB
  pollux topic move orders --assign 0=4,2,3 --assign 1=2,4,3 --execute")]
#[command(mut_arg("to", |to| to.required_unless_present("assign").help(TOPIC_TARGETS_HELP)))]
pub(crate) struct MoveTopic {
    #[command(flatten)]
    pub placement: Placement,
    #[command(flatten)]
    pub conduct: Conduct,
}

impl MoveTopic {
    /// Prints the plan, and the result if it carries the plan out. Fails unless every chosen partition can move.
    pub fn run(self, context: &mut Context) -> CommandResult {
        self.placement.ensure_unambiguous()?;
        self.conduct.run(context, &Intent::Place(self.placement))
    }
}

impl Balance {
    pub fn run(self, context: &mut Context) -> CommandResult {
        self.conduct.run(context, &Intent::Balance)
    }
}

impl Drain {
    pub fn run(self, context: &mut Context) -> CommandResult {
        if let Some(node) = self.nodes.iter().find(|node| self.conduct.targets.to.contains(node)) {
            return Err(CommandError::Usage(format!("node {node} is to be drained; take it out of --to")));
        }
        let intent = match self.nodes[..] {
            _ if self.drive.is_empty() => Intent::Drain(self.nodes),
            [node] => Intent::DrainDrives(DriveDrain { node, drives: self.drive, targets: self.to_drive }),
            _ => return Err(CommandError::Usage("--drive empties the drives of one node; name only one".to_owned())),
        };
        self.conduct.run(context, &intent)
    }
}

impl Replicate {
    pub fn run(self, context: &mut Context) -> CommandResult {
        self.conduct.run(context, &Intent::Replicate(self.replication))
    }
}

impl Conduct {
    fn run(&self, context: &mut Context, intent: &Intent) -> CommandResult {
        let report = self.perform(context, intent)?;
        if context.output.json {
            context.output.show(&report, |_| {})?;
        }
        if report.is_complete() { Ok(()) } else { Err(CommandError::Reported) }
    }

    /// Prints the plan and the result as text. The caller prints the JSON.
    pub fn perform(&self, context: &mut Context, intent: &Intent) -> CommandResult<Report> {
        let output = context.output;
        let mut proposal = intent.propose(context, &self.targets)?;
        let follower = self.execute.then(|| Follower::new(self.throttle)).transpose()?;
        if let Some(follower) = &follower
            && let Some(earlier) = follower.as_bystander().finish_earlier_moves(context)?
        {
            if earlier.failures.iter().any(|(_, failure)| *failure == MoveFailure::Cancelled) {
                return Err(CommandError::Failed(
                    "the earlier moves were cancelled; run the command again to go on".to_owned(),
                ));
            }
            proposal = intent.propose(context, &self.targets)?;
        }
        let mut report = Report::of(&proposal, self.throttle.unwrap_or(THROTTLE_DEFAULT));
        if !output.json {
            output.show(&report, |page| report.describe_plan(page, self.execute))?;
        }
        if let Some(follower) = &follower {
            self.carry_out(context, intent, proposal, follower, &mut report)?;
            if !output.json {
                output.show(&report, |page| report.describe_result(page))?;
            }
        }
        Ok(report)
    }

    fn carry_out(
        &self,
        context: &mut Context,
        intent: &Intent,
        mut proposal: Proposal,
        follower: &Follower,
        report: &mut Report,
    ) -> CommandResult {
        for _ in 0..DRAIN_ROUNDS_MAX {
            follower.ensure_not_stopped()?;
            proposal.change_cordons(context)?;
            let changes_brokers = !proposal.plan.moves.is_empty();
            report.add_tally(&follower.carry_out(context, std::mem::take(&mut proposal.plan.moves))?);
            if changes_brokers && !proposal.drives.plans.is_empty() && report.is_complete() {
                // The brokers have chosen the drives of their new replicas.
                proposal.drives = intent.propose(context, &self.targets)?.drives;
                report.note_drives(&proposal.drives);
            }
            if !report.has_failures() {
                report.add_tally(&follower.carry_out_on_drives(context, proposal.drives.moves().cloned().collect())?);
            }
            if !report.is_complete() {
                return Ok(());
            }
            if !matches!(intent, Intent::Drain(_) | Intent::DrainDrives(_)) {
                return proposal.raise_min_isr(context);
            }
            proposal = intent.propose(context, &self.targets)?;
            report.note_problems(&proposal);
            if proposal.plan.moves.is_empty() && proposal.drives.moves().next().is_none() {
                return Ok(());
            }
        }
        Err(CommandError::Failed(
            "the brokers keep getting new replicas; create no topics, and drain them again".to_owned(),
        ))
    }
}
