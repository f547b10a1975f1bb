//! `pollux backup run`.

mod administration;
mod chain;
mod copying;
mod cut;
mod fetching;
mod group_offsets;
mod losses;
mod metrics;
mod pruning;
mod renewal;
mod round;
mod snapshots;
mod sources;
mod topics;
mod upkeep;

pub use metrics::ServeMetrics;

use crate::error::{BackupError, Result};
use crate::format::finding::{Finding, FindingKind};
use crate::list::PointSummary;
use crate::pace::{Pace, RateOption};
use crate::pattern::Pattern;
use crate::store::{Store, StoreArgs};
use chain::Chain;
use client::{ClientConfig, Cluster, ErrorKind, parse_duration};
use commands::Context;
use metrics::Metrics;
use round::Rounds;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, OutputChoice, note};
use tier_process::StoreAccess;
use tier_tools::LocalNode;
use topics::Selection;
use upkeep::{UPKEEP_INTERVAL_MAX, Upkeep};

/// A continuous run waits so long after a failure, or for its interval if that is shorter.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Exit codes: 0 a restore point has all that was asked for, 1 it lacks something or was not made."
)]
pub(crate) struct Run {
    #[command(flatten)]
    store: StoreArgs,
    /// Go on until the process is ended, and survive failures of the cluster and the store.
    #[arg(long)]
    continuous: bool,
    /// The time from one restore point to the next.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration, requires = "continuous")]
    interval: Duration,
    /// Keep the restore points of this time and the last one before it, and delete the others. The default keeps all.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<Duration>,
    /// Copy only these topics. A `*` stands for any text. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    topic: Vec<Pattern>,
    /// Leave these topics out. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<Pattern>,
    /// Copy all records again, so that the new restore point needs no earlier object.
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    rate: RateOption,
    /// Serve /metrics for Prometheus on this address, such as 127.0.0.1:9681.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<SocketAddr>,
}

/// What lasts from one restore point to the next.
struct Backup<'a> {
    store: &'a Store,
    config: ClientConfig,
    rounds: Rounds,
    /// The next chain copies all records again.
    starts_over: bool,
    /// `None` at first, and after a failure.
    chain: Option<Chain<'a>>,
    cluster: Option<Cluster>,
    metrics: Arc<Metrics>,
    /// The findings of the last point. Each is printed once for as long as it lasts.
    printed: Vec<Finding>,
}

impl Run {
    pub fn run(self, context: &Context, local: LocalNode, serve_metrics: ServeMetrics) -> CommandResult {
        let config = context.config()?;
        let store = self.store.open(StoreAccess::ReadWrite, local)?;
        let metrics = Metrics::start(self.metrics, serve_metrics)?;
        let selection = Selection::new(self.topic, self.exclude);
        let upkeep = Upkeep::new(self.keep, Arc::clone(&metrics));
        let mut backup = Backup {
            store: &store,
            config,
            rounds: Rounds::new(selection, Pace::new(self.rate), Arc::clone(&metrics)),
            starts_over: self.full,
            chain: None,
            cluster: None,
            metrics,
            printed: Vec::new(),
        };
        match self.continuous {
            true => backup.run_continuously(self.interval, upkeep, context.output),
            false => backup.run_once(&upkeep, context.output),
        }
    }
}

/// The retention may make room in a full store. After any other failure, the store may be that of another cluster.
fn may_prune(outcome: &Result<()>) -> bool {
    matches!(outcome, Ok(()) | Err(BackupError::Store(_)))
}

fn is_final(error: &BackupError) -> bool {
    match error {
        BackupError::Refused(_) => true,
        BackupError::Cluster(error) => error.kind() == ErrorKind::Usage,
        BackupError::Store(_) | BackupError::Damaged { .. } | BackupError::AllTopicsDeleted => false,
    }
}

impl Backup<'_> {
    fn run_once(&mut self, upkeep: &Upkeep, output: OutputChoice) -> CommandResult {
        let outcome = self.advance(output);
        if may_prune(&outcome) {
            upkeep.prune_now(self.store);
        }
        match outcome {
            Err(reason @ BackupError::AllTopicsDeleted) => note(&format!("warning: {reason}")),
            outcome => outcome?,
        }
        if self.missing() > 0 { Err(CommandError::Reported) } else { Ok(()) }
    }

    fn run_continuously(&mut self, interval: Duration, mut upkeep: Upkeep, output: OutputChoice) -> CommandResult {
        loop {
            let began = Instant::now();
            upkeep.collect(self.chain.as_mut());
            let outcome = self.advance(output);
            if may_prune(&outcome) {
                upkeep.start(self.store, self.chain.as_ref());
            }
            let pause = match outcome {
                Ok(()) => interval.saturating_sub(began.elapsed()),
                Err(error) if is_final(&error) => return Err(error.into()),
                Err(error) => {
                    self.metrics.count_failure();
                    note(&format!("error: {error}; the backup tries again"));
                    interval.clamp(FAILURE_PAUSE / 10, FAILURE_PAUSE)
                }
            };
            // After a long pause, what is known about the store and the logs is too old to build on.
            if pause > UPKEEP_INTERVAL_MAX {
                self.chain = None;
            }
            std::thread::sleep(pause);
        }
    }

    /// Writes one restore point, and prints it.
    fn advance(&mut self, output: OutputChoice) -> Result<()> {
        let mut chain = match self.chain.take() {
            Some(chain) => chain,
            None => Chain::open(self.store)?,
        };
        self.metrics.set_point(chain.point.whole, chain.point.time_ms);
        let mut cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => Cluster::connect(&self.config)?,
        };
        if self.starts_over {
            renewal::renew_all(&mut chain.point);
        }
        let first_number = chain.point.number;
        let outcome = self.rounds.make_point(&mut cluster, &mut chain);
        self.starts_over &= chain.point.number == first_number;
        self.cluster = Some(cluster);
        let summary = match outcome {
            Ok(summary) => summary,
            Err(error) => {
                // If this fails too, the first error is the one to show.
                let _also_failed = chain.give_up(&error);
                return Err(error);
            }
        };
        self.metrics.set_point(chain.point.whole, chain.point.time_ms);
        self.print(summary, output);
        self.metrics.set_missing(self.missing());
        self.chain = Some(chain);
        Ok(())
    }

    /// How much the last point lacks of what was asked for.
    fn missing(&self) -> usize {
        self.printed.iter().filter(|finding| finding.kind == FindingKind::Missing).count()
    }

    fn print(&mut self, summary: PointSummary, output: OutputChoice) {
        for finding in summary.findings.iter().filter(|finding| !self.printed.contains(finding)) {
            self.metrics.count_finding(finding.kind);
            if !output.json {
                let severity = if finding.kind == FindingKind::Missing { "error" } else { "warning" };
                note(&format!("{severity}: {}", finding.message));
            }
        }
        // A full log must not stop the backup.
        if let Err(error) = output.show(&summary, |page| page.line(&summary.sentence())) {
            note(&format!("warning: {error}"));
        }
        self.printed = summary.findings;
    }
}
