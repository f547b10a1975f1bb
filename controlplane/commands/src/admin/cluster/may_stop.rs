//! `pollux cluster may-stop`.

use crate::admin::context::{Context, counted};
use admin_client::{StopCheck, StopObstacle};
use base::SortedSet;
use client::{ClientConfig, ClientResult, Cluster, TopicPartition, parse_duration};
use serde::Serialize;
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, Page, Progress, joined};

const BETWEEN_CHECKS: Duration = Duration::from_millis(500);
/// A sentence names so many of its partitions.
const NAMED_PARTITIONS_MAX: usize = 5;

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster may-stop 2 && ssh pollux-2 systemctl restart pollux
  pollux cluster may-stop 4 5 6 --wait 10m    # a whole rack")]
pub(super) struct MayStop {
    /// The node.id. Several nodes are judged as if they stopped together.
    // A hook of Kubernetes cannot put a variable into its arguments, and the image has no shell.
    #[arg(required = true, value_name = "NODE", env = "KAFKA_NODE_ID")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
    /// Check again until the answer is yes, or this time has passed [default: --timeout].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Option<Duration>>,
    /// End the wait when the cluster has given no verdict for this long, as after a stop of the other nodes.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "wait")]
    max_silence: Option<Duration>,
    /// Accept the outage of what has too few replicas or voters to outlast the stop of one of them.
    #[arg(long)]
    accept_unavoidable: bool,
}

#[derive(Serialize)]
struct StopVerdict {
    nodes: SortedSet<i32>,
    may_stop: bool,
    #[serde(flatten)]
    check: StopCheck,
}

impl MayStop {
    pub fn run(self, context: &Context) -> CommandResult {
        let verdict = self.await_verdict(&context.config()?)?;
        context.output.show(&verdict, |page| verdict.describe(page))?;
        if verdict.may_stop { Ok(()) } else { Err(CommandError::Reported) }
    }

    fn await_verdict(&self, config: &ClientConfig) -> ClientResult<StopVerdict> {
        let _progress = Progress::waiting(if self.wait.is_some() { "Waiting for the other nodes" } else { "Checking" });
        let patience = self.wait.map_or(Duration::ZERO, |time| time.unwrap_or(config.timeout()));
        let began = Instant::now();
        let mut judged_at = began;
        loop {
            let outcome = self.judge(config);
            let may_improve = match &outcome {
                Ok(StopVerdict { may_stop, check, .. }) => {
                    judged_at = Instant::now();
                    !may_stop && check.obstacles.iter().all(|it| self.accepts(it) || !it.missing_nodes.is_empty())
                }
                Err(error) => error.is_retriable() && self.max_silence.is_none_or(|max| judged_at.elapsed() < max),
            };
            if !may_improve || began.elapsed() >= patience {
                return outcome;
            }
            std::thread::sleep(BETWEEN_CHECKS);
        }
    }

    fn judge(&self, config: &ClientConfig) -> ClientResult<StopVerdict> {
        let nodes = self.nodes.iter().copied().collect();
        let check = admin_client::check_stop(&mut Cluster::connect(config)?, &nodes)?;
        let may_stop = check.obstacles.iter().all(|obstacle| self.accepts(obstacle));
        Ok(StopVerdict { nodes, may_stop, check })
    }

    fn accepts(&self, obstacle: &StopObstacle) -> bool {
        obstacle.unavoidable && self.accept_unavoidable
    }
}

impl StopVerdict {
    fn describe(&self, page: &mut Page) {
        let subject = if self.nodes.len() == 1 { "Node" } else { "Nodes" };
        let verb = if self.may_stop { "may stop now" } else { "must NOT stop now" };
        page.line(&format!("{subject} {} {verb}.", joined(&self.nodes)));
        let label = if self.may_stop { "warning" } else { "problem" };
        self.check.obstacles.iter().for_each(|obstacle| page.line(&format!("{label}: {}", self.explain(obstacle))));
        if self.may_stop && self.check.obstacles.is_empty() && self.check.leader_count > 0 {
            let led = counted(self.check.leader_count, "partition");
            page.line(&format!("{led} will change the leader. `pollux cluster maintenance start` does that ahead."));
        }
    }

    fn explain(&self, obstacle: &StopObstacle) -> String {
        let partitions = some_partitions(&obstacle.partitions);
        let (effect, lasting_cure) = match obstacle.kind {
            "offline" => (format!("no replica would serve {partitions}"), "run `pollux cluster replicate`"),
            "below_min_isr" => (
                format!("too few replicas would take writes with acks=all for {partitions}"),
                "run `pollux cluster replicate`, lower min.insync.replicas",
            ),
            _ => ("the controllers would lose their majority".to_owned(), "add voters"),
        };
        match obstacle.unavoidable {
            true if self.may_stop => effect,
            true => format!("{effect}; {lasting_cure}, or add --accept-unavoidable"),
            false if obstacle.missing_nodes.is_empty() => format!("{effect}; stop fewer nodes at once"),
            false => {
                format!("{effect}; wait until these nodes run and are in sync: {}", joined(&obstacle.missing_nodes))
            }
        }
    }
}

/// Such as `orders/0, orders/3 and 12 more`.
pub(super) fn some_partitions(partitions: &[TopicPartition]) -> String {
    let (named, others) = partitions.split_at(partitions.len().min(NAMED_PARTITIONS_MAX));
    let named: Vec<String> = named.iter().map(|it| format!("{}/{}", it.topic, it.partition)).collect();
    let rest = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    named.join(", ") + &rest
}
