//! `pollux backup run`.

mod administration;
mod chain;
mod copying;
mod cut;
mod fetching;
mod group_offsets;
mod metrics;
mod pruning;
mod renewal;
mod round;
mod snapshots;
mod sources;
mod topics;

pub use metrics::ServeMetrics;

use crate::error::{BackupError, Result};
use crate::format::finding::Finding;
use crate::list::PointSummary;
use crate::pace::{Pace, RateOption};
use crate::pattern::Pattern;
use crate::store::{Store, StoreArgs};
use chain::Chain;
use client::{ClientConfig, Cluster, ErrorKind, parse_duration};
use commands::{CommandResult, Context, OutputChoice, note};
use metrics::Metrics;
use round::Rounds;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tier_process::StoreAccess;
use tier_tools::LocalNode;
use topics::Selection;

/// The retention lists all objects, so a continuous run applies it only so often.
const PRUNING_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// A continuous run waits so long after a failure, or for its interval if that is shorter.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub(crate) struct Run {
    #[command(flatten)]
    store: StoreArgs,
    /// Go on until the process is ended, and survive failures of the cluster and the store.
    #[arg(long)]
    continuous: bool,
    /// The time from one restore point to the next.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration, requires = "continuous")]
    interval: Duration,
    /// Keep the restore points of this time, and the last one before it.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = parse_duration)]
    keep: Duration,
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
    keep: Duration,
    /// The next chain copies all records again.
    starts_over: bool,
    /// `None` at first, and after a failure.
    chain: Option<Chain<'a>>,
    cluster: Option<Cluster>,
    pruned_at: Option<Instant>,
    metrics: Arc<Metrics>,
    /// The findings of the last point. Each is printed once for as long as it lasts.
    printed: Vec<Finding>,
}

impl Run {
    pub fn run(self, context: &Context, local: LocalNode, serve_metrics: ServeMetrics) -> CommandResult {
        let config = context.config()?;
        let store = self.store.open(StoreAccess::ReadWrite, local)?;
        let metrics = Metrics::start(self.metrics, serve_metrics)?;
        let selection = Selection { chosen: self.topic, excluded: self.exclude };
        let mut backup = Backup {
            store: &store,
            config,
            rounds: Rounds::new(selection, Pace::new(self.rate), Arc::clone(&metrics)),
            keep: self.keep,
            starts_over: self.full,
            chain: None,
            cluster: None,
            pruned_at: None,
            metrics,
            printed: Vec::new(),
        };
        loop {
            let began = Instant::now();
            let pause = match backup.advance(context.output) {
                Ok(()) if !self.continuous => return Ok(()),
                Ok(()) => self.interval.saturating_sub(began.elapsed()),
                Err(error) if !self.continuous || is_final(&error) => return Err(error.into()),
                Err(error) => {
                    backup.metrics.count_failure();
                    note(&format!("error: {error}; the backup tries again"));
                    self.interval.clamp(FAILURE_PAUSE / 10, FAILURE_PAUSE)
                }
            };
            std::thread::sleep(pause);
        }
    }
}

fn is_final(error: &BackupError) -> bool {
    match error {
        BackupError::Refused(_) => true,
        BackupError::Cluster(error) => error.kind() == ErrorKind::Usage,
        BackupError::Store(_) | BackupError::Damaged { .. } => false,
    }
}

impl Backup<'_> {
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
                // The retention may make room in a full store. If this fails too, the first error is the one to show.
                let _also_failed = chain.give_up(&error).and_then(|()| match error {
                    BackupError::Store(_) => self.prune(&mut Chain::open(self.store)?),
                    _ => Ok(()),
                });
                return Err(error);
            }
        };
        self.metrics.set_point(chain.point.whole, chain.point.time_ms);
        self.print(summary, output);
        let pruned = self.prune(&mut chain);
        self.chain = Some(chain);
        pruned
    }

    fn prune(&mut self, chain: &mut Chain<'_>) -> Result<()> {
        if self.pruned_at.is_some_and(|at| at.elapsed() < PRUNING_INTERVAL_MAX.min(self.keep / 10)) {
            return Ok(());
        }
        pruning::prune(self.store, &mut chain.point, self.keep)?;
        self.pruned_at = Some(Instant::now());
        Ok(())
    }

    fn print(&mut self, summary: PointSummary, output: OutputChoice) {
        for finding in summary.findings.iter().filter(|finding| !self.printed.contains(finding)) {
            self.metrics.count_finding(finding.kind);
            if !output.json {
                note(&format!("warning: {}", finding.message));
            }
        }
        // A full log must not stop the backup.
        if let Err(error) = output.show(&summary, |page| page.line(&summary.sentence())) {
            note(&format!("warning: {error}"));
        }
        self.printed = summary.findings;
    }
}
