//! The cluster that a command works on, and the form of its output.

use client::{ClientConfig, Cluster, ConnectionOptions};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation, OutputChoice, Progress, joined};

// It connects at the first work, so that a command can refuse its arguments before that.
#[derive(clap::Args)]
pub struct Context {
    #[command(flatten)]
    pub output: OutputChoice,
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(skip)]
    cluster: Option<Box<Cluster>>,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.connection.fmt(out)
    }
}

impl Context {
    /// May ask for a password.
    pub fn config(&self) -> client::ClientResult<ClientConfig> {
        self.connection.config()
    }

    /// Shows `activity` if the work takes long.
    pub fn work<T>(
        &mut self,
        activity: &str,
        work: impl FnOnce(&mut Cluster) -> client::ClientResult<T>,
    ) -> client::ClientResult<T> {
        let cluster = self.cluster()?;
        let _progress = Progress::waiting(activity);
        work(cluster).map_err(|error| cluster.suggest(error))
    }

    /// Fails at once if a broker is named and does not run. A request for it would be repeated until the timeout.
    pub(super) fn ensure_running(&mut self, node: Option<i32>) -> CommandResult {
        let Some(node) = node else { return Ok(()) };
        let brokers = self.work("Finding the brokers", |cluster| cluster.metadata(Some(&[])))?.brokers;
        match brokers.iter().any(|broker| broker.id == node) {
            true => Ok(()),
            false => Err(CommandError::Failed(format!("node {node} is no running broker; see `pollux cluster nodes`"))),
        }
    }

    /// Asks a question that names the cluster, because a variable or a file may have chosen it.
    pub fn confirm(&mut self, confirmation: Confirmation, question: &str) -> CommandResult {
        let servers = joined(self.cluster()?.config().bootstrap());
        confirmation.ask(&format!("Cluster {servers}: {question}"))
    }

    /// Changes one thing after the other, and stops at the first error. Prints the changes that it has made.
    pub fn change_each<I, T: Serialize>(
        &mut self,
        activity: &str,
        items: &[I],
        change: impl Fn(&mut Cluster, &I) -> client::ClientResult<T>,
        sentence: fn(&T) -> String,
    ) -> CommandResult {
        let cluster = self.cluster()?;
        let progress = Progress::counting(activity);
        let mut results = Vec::new();
        let outcome = items.iter().try_for_each(|item| {
            progress.set(results.len() as u64, items.len() as u64);
            change(cluster, item).map(|result| results.push(result))
        });
        drop(progress);
        let shown = self.output.show(&results, |page| results.iter().for_each(|result| page.line(&sentence(result))));
        outcome.map_err(|error| match results.len() + 1 < items.len() {
            true => error.with_advice("the names after it were not tried"),
            false => error,
        })?;
        shown
    }

    pub(crate) fn cluster(&mut self) -> client::ClientResult<&mut Cluster> {
        let cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => {
                let config = self.config()?;
                let _progress = Progress::waiting("Connecting");
                Box::new(Cluster::connect(&config)?)
            }
        };
        Ok(self.cluster.insert(cluster))
    }
}

/// The result for one name of a command that deletes.
#[derive(Serialize)]
pub(super) struct Deletion {
    pub name: String,
    /// False if it did not exist.
    pub deleted: bool,
}

impl Deletion {
    pub fn sentence(&self, noun: &str) -> String {
        match self.deleted {
            true => format!("Deleted the {noun} {}.", self.name),
            false => format!("The {noun} {} does not exist.", self.name),
        }
    }
}

/// The names in their order, each once.
pub(super) fn distinct(names: &[String]) -> Vec<&str> {
    let mut seen = base::SortedSet::new();
    names.iter().map(String::as_str).filter(|name| seen.insert(*name)).collect()
}

/// Such as `1 topic` or `2 topics`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
