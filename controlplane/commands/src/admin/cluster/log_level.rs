//! `pollux cluster log-level`.

use crate::admin::context::Context;
use crate::admin::settings::did_you_mean;
use admin_client::LoggerLevel;
use client::{ClientError, ClientResult, Cluster, ErrorKind};
use terminal::{CommandError, CommandResult, Table, note};

const ROOT: &str = "root";
const LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];

#[derive(clap::Args, Debug)]
#[command(after_help = "A change lasts until the node restarts.

Examples:
  pollux cluster log-level --all
  pollux cluster log-level debug --node 2
  pollux cluster log-level debug --logger pollux_coordinators
  pollux cluster log-level --reset --logger pollux_coordinators")]
pub(super) struct LogLevels {
    /// The new level. Without it, the command shows the root and the loggers that differ from it.
    #[arg(value_parser = LEVELS, ignore_case = true)]
    level: Option<String>,
    /// Only this logger. Without it, a change is for the root, which all loggers without a level follow.
    #[arg(long, value_name = "NAME")]
    logger: Option<String>,
    /// Only this node, which may be a controller. Without it, all running brokers.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Take the level from the logger, so that it follows the one above it. The root takes only a level.
    #[arg(long, requires = "logger", conflicts_with = "level")]
    reset: bool,
    /// Show all loggers.
    #[arg(long, conflicts_with = "logger")]
    all: bool,
}

impl LogLevels {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let brokers = context.work("Finding the brokers", |cluster| cluster.metadata(Some(&[])))?.brokers;
        let nodes = self.node.map_or_else(|| brokers.iter().map(|broker| broker.id).collect(), |node| vec![node]);
        let mut shown = Vec::new();
        let mut errors = Vec::new();
        // A logger may exist on only some nodes, for example during a migration.
        for node in &nodes {
            match context.work("Asking the nodes", |cluster| self.on_node(cluster, *node)) {
                Ok(levels) => shown.extend(levels),
                Err(error) => errors.push(error),
            }
        }
        if errors.len() < nodes.len() {
            context.output.show(&shown, |page| page.table(table(&shown)))?;
        }
        let last = errors.pop();
        errors.iter().for_each(|error| note(&format!("error: {error}")));
        match last {
            Some(error) => Err(error.into()),
            None if nodes.is_empty() => Err(CommandError::Failed("no broker runs; see `pollux cluster nodes`".into())),
            None => Ok(()),
        }
    }

    /// Makes the change, and returns the levels to show.
    fn on_node(&self, cluster: &mut Cluster, node: i32) -> ClientResult<Vec<LoggerLevel>> {
        let logger = self.logger.as_deref().unwrap_or(ROOT);
        let mut levels = admin_client::log_levels(cluster, node)?;
        if !levels.iter().any(|known| known.logger == logger) {
            let guess = did_you_mean(logger, levels.iter().map(|known| known.logger.as_str()));
            let text = format!(
                "node {node} has no logger {logger}{guess}; see `pollux cluster log-level --all --node {node}`"
            );
            return Err(ClientError::new(ErrorKind::NotFound, text));
        }
        if self.reset || self.level.is_some() {
            admin_client::set_log_level(
                cluster,
                node,
                logger,
                self.level.as_deref().map(str::to_uppercase).as_deref(),
            )?;
            levels = admin_client::log_levels(cluster, node)?;
        }
        levels.sort_by_key(|known| known.logger != ROOT);
        let of_root = levels.first().map(|root| root.level.clone());
        let differs = |known: &LoggerLevel| self.logger.is_none() && Some(&known.level) != of_root.as_ref();
        levels.retain(|known| self.all || known.logger == logger || differs(known));
        Ok(levels)
    }
}

fn table(levels: &[LoggerLevel]) -> Table {
    let mut table = Table::new(&["NODE", "LOGGER", "LEVEL"]);
    levels.iter().for_each(|it| table.row(&[&it.node, &it.logger, &it.level]));
    table
}
