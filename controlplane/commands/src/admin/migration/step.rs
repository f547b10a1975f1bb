//! `pollux migration step`.

use crate::admin::cluster::balancing::{Conduct, Intent, Placement, Report, Targets, parse_throttle};
use crate::admin::context::Context;
use migration::{CleanUp, MigrationProgress, MigrationStep, NamedController, UnsafeStep, VoterPlan};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation, Page, joined};

#[derive(clap::Args, Debug)]
#[command(after_help = "Run it again until it says that the migration is complete. Examples:
  pollux migration step
  pollux migration step --topic orders --execute
  pollux migration step --execute --throttle 50MiB")]
pub(super) struct NextStep {
    /// Take the step, and wait for its end. Without this, the command only shows it.
    #[arg(long)]
    execute: bool,
    /// Move only this topic to Pollux, as a trial.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// The bytes that each broker may send, and receive, in a second for the moves, or `none` [default: 100MiB].
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
    throttle: Option<u64>,
    /// New nodes that are only controllers, with their controller listeners, separated by commas.
    #[arg(long, value_name = "ID=HOST:PORT", value_delimiter = ',')]
    controller: Vec<NamedController>,
    /// Go on although Pollux has fewer brokers or controllers than Kafka.
    #[arg(long)]
    accept_fewer_nodes: bool,
    /// Also move topics to brokers whose defaults delete or refuse more of their records. This can delete history.
    #[arg(long)]
    accept_stricter_settings: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Default, Serialize)]
struct StepReport {
    /// The step that this command has taken.
    done: Option<MigrationStep>,
    /// `None` if it is refused.
    next: Option<MigrationStep>,
    refusal: Option<String>,
    /// The plan of the moves, and their result.
    moves: Option<Report>,
    /// What the last check has found.
    notes: Vec<String>,
}

impl NextStep {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let mut report = StepReport::default();
        let mut progress = self.read(context)?;
        match (&self.topic, progress.next_step(self.accept_fewer_nodes)) {
            (Some(topic), _) => {
                progress.ensure_ready_for_trial().map_err(|UnsafeStep(reason)| CommandError::Failed(reason))?;
                let intent = Intent::Place(Placement { topic: topic.clone(), ..Placement::default() });
                report.moves = Some(self.conduct(progress.new_brokers()).perform(context, &intent)?);
            }
            (None, Ok(step)) => self.take(context, step, &mut report)?,
            (None, Err(_)) => {}
        }
        if self.execute {
            progress = self.read(context)?;
        }
        match progress.next_step(self.accept_fewer_nodes) {
            Ok(step) => report.next = Some(step),
            Err(UnsafeStep(reason)) => report.refusal = Some(reason),
        }
        if report.next == Some(MigrationStep::Finished) {
            report.notes = context.work("Checking the cluster", migration::final_check)?;
        }
        context.output.show(&report, |page| report.describe(page))?;
        let has_acted = report.done.is_some() || self.topic.is_some();
        let has_failed = report.moves.as_ref().is_some_and(|moves| !moves.is_complete());
        if has_failed || (report.refusal.is_some() && !has_acted) { Err(CommandError::Reported) } else { Ok(()) }
    }

    fn read(&self, context: &mut Context) -> CommandResult<MigrationProgress> {
        Ok(context.work("Reading the cluster", |cluster| migration::read_progress(cluster, &self.controller))?)
    }

    fn conduct(&self, to: Vec<i32>) -> Conduct {
        let targets = Targets { to, accept_stricter_settings: self.accept_stricter_settings };
        Conduct { execute: self.execute, throttle: self.throttle, targets }
    }

    /// Without `--execute`, it only makes the plan of the moves.
    fn take(&self, context: &mut Context, step: MigrationStep, report: &mut StepReport) -> CommandResult {
        match &step {
            MigrationStep::MoveReplicas { from, to } => {
                let moves = self.conduct(to.clone()).perform(context, &Intent::Drain(from.clone()))?;
                let is_done = self.execute && moves.is_complete();
                report.moves = Some(moves);
                if !is_done {
                    return Ok(());
                }
            }
            MigrationStep::StartNodes
            | MigrationStep::StartControllers
            | MigrationStep::StopKafka { .. }
            | MigrationStep::Finished => return Ok(()),
            _ if !self.execute => return Ok(()),
            MigrationStep::UpgradeQuorum => {
                context.confirm(self.confirmation, "Raise kraft.version to 1? There is no way back.")?;
                context.work("Raising kraft.version", admin_client::upgrade_quorum)?;
            }
            MigrationStep::MoveVoters(change) => {
                context.work("Moving the votes", |it| migration::move_voters(it, change))?
            }
            MigrationStep::CleanUp(clean_up) => {
                context.work("Removing the old nodes", |it| migration::clean_up(it, clean_up))?
            }
        }
        report.done = Some(step);
        Ok(())
    }
}

impl StepReport {
    fn describe(&self, page: &mut Page) {
        self.done.iter().for_each(|step| page.line(&format!("Done: {}.", title(step))));
        self.refusal.iter().for_each(|reason| page.line(&format!("The next step is NOT safe: {reason}")));
        match &self.next {
            None => {}
            Some(MigrationStep::Finished) => {
                page.line("The migration is complete: only Pollux is left, and the cluster is healthy.")
            }
            Some(step) => {
                page.line(&format!("Next: {}.", title(step)));
                instructions(step).iter().for_each(|line| page.line(&format!("  {line}")));
            }
        }
        self.notes.iter().for_each(|note| page.line(&format!("note: {note}")));
    }
}

fn title(step: &MigrationStep) -> String {
    match step {
        MigrationStep::StartNodes => "start the nodes of Pollux".to_owned(),
        MigrationStep::MoveReplicas { from, to } => {
            format!("move all replicas from the brokers {} to {}", joined(from), joined(to))
        }
        MigrationStep::StartControllers => "start controllers of Pollux".to_owned(),
        MigrationStep::UpgradeQuorum => "raise kraft.version to 1, so that the voters can change".to_owned(),
        MigrationStep::MoveVoters(VoterPlan { add, remove }) => {
            let added = (!add.is_empty()).then(|| format!("give the nodes {} a vote", joined(add.keys())));
            let removed = (!remove.is_empty()).then(|| format!("take the vote from the nodes {}", joined(remove)));
            Vec::from_iter(added.into_iter().chain(removed)).join(", and ")
        }
        MigrationStep::StopKafka { nodes } => format!("stop Kafka on the nodes {}, in this order", joined(nodes)),
        MigrationStep::CleanUp(CleanUp { unregister, .. }) => {
            format!("remove the stopped nodes {} from the cluster", joined(unregister))
        }
        MigrationStep::Finished => "nothing".to_owned(),
    }
}

fn instructions(step: &MigrationStep) -> &'static [&'static str] {
    const EXECUTE: &str = "Run this command with --execute.";
    const AGAIN: &str = "Then run this command again.";
    match step {
        MigrationStep::StartNodes => {
            &["`pollux migration check` writes their files, and shows the commands for each host.", AGAIN]
        }
        MigrationStep::MoveReplicas { .. } => &[
            "When a transaction coordinator leaves Kafka 4.4, it may refuse one commit, which ends that producer (KAFKA-21181).",
            "Run this command with --execute. To try one topic first, add --topic NAME.",
        ],
        MigrationStep::StartControllers => &[
            "Kafka's controllers have to run 4.4 for that.",
            "Restart new brokers with process.roles=broker,controller and a controller listener, one at a time.",
            "Or start nodes that are only controllers, and name them with --controller ID=HOST:PORT.",
            AGAIN,
        ],
        MigrationStep::UpgradeQuorum => &["This cannot be undone, but you can still return to Kafka 4.4.", EXECUTE],
        MigrationStep::StopKafka { .. } => &[
            "First let the bootstrap names of all clients lead to the new hosts. A client that starts knows only those names.",
            "Name a new broker as the bootstrap server of this command, too.",
            AGAIN,
        ],
        MigrationStep::MoveVoters(_) | MigrationStep::CleanUp(_) => &[EXECUTE],
        MigrationStep::Finished => &[],
    }
}
