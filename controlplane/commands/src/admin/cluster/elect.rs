//! `pollux cluster elect`.

use crate::admin::context::{Context, counted, distinct};
use admin_client::LeaderElection;
use base::SortedMap;
use clap::ArgGroup;
use client::{ClientResult, Cluster, Metadata, PartitionMetadata, TopicPartition};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation, Page, Table, joined, note, optional};

type Partitions = SortedMap<TopicPartition, PartitionMetadata>;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("scope").required(true), after_help = "Examples:
  pollux cluster elect --all
  pollux cluster elect orders --partition 0,3
  pollux cluster elect --all --unclean --dry-run
  pollux cluster elect orders --partition 3 --unclean --accept-loss")]
pub(super) struct Elect {
    /// The topics whose partitions get their first replica as the leader.
    #[arg(value_name = "TOPIC", group = "scope")]
    topics: Vec<String>,
    /// All topics that you may describe, also the internal ones.
    #[arg(long, group = "scope")]
    all: bool,
    /// Only these partitions of each topic, separated by commas.
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', conflicts_with = "all")]
    partition: Vec<i32>,
    /// Instead, give each partition without a leader any replica that runs, even one that is out of sync.
    #[arg(long)]
    unclean: bool,
    /// Agree that --unclean loses the acknowledged records which the new leader lacks, for good.
    #[arg(long, requires = "unclean")]
    accept_loss: bool,
    /// Only list the partitions that need an election.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Elections {
    unclean: bool,
    dry_run: bool,
    /// Only those that have needed an election.
    partitions: Vec<Election>,
}

#[derive(Serialize)]
struct Election {
    #[serde(flatten)]
    name: TopicPartition,
    replicas: Vec<i32>,
    old_leader: Option<i32>,
    /// `None` unless the election has succeeded.
    new_leader: Option<i32>,
    error: Option<String>,
}

impl Elect {
    pub fn run(self, context: &mut Context) -> CommandResult {
        if self.unclean && !self.accept_loss && !self.dry_run {
            return Err(CommandError::Usage(
                "an unclean election loses the records that the new leader lacks; if no replica that was in sync can \
                 return, add --accept-loss"
                    .to_owned(),
            ));
        }
        let election = if self.unclean { LeaderElection::Unclean } else { LeaderElection::Preferred };
        let mut chosen = context.work("Reading the partitions", |cluster| self.chosen(cluster))?;
        if !self.unclean {
            spare_maintenance(context, &mut chosen);
        }
        // Only the controller knows for certain who leads. But nothing may lose records that the question has not named.
        if self.unclean || self.dry_run {
            chosen.retain(|_, partition| election.is_needed(partition));
        }
        let partitions = match self.dry_run || chosen.is_empty() {
            true => rows(&chosen),
            false => self.elect(context, election, &chosen)?,
        };
        let result = Elections { unclean: self.unclean, dry_run: self.dry_run, partitions };
        context.output.show(&result, |page| result.describe(page))?;
        let failures: Vec<&String> = result.partitions.iter().filter_map(|row| row.error.as_ref()).collect();
        let Some(first) = failures.first() else { return Ok(()) };
        Err(CommandError::Failed(format!("{} failed: {first}", counted(failures.len(), "election"))))
    }

    fn metadata(&self, cluster: &mut Cluster) -> ClientResult<Metadata> {
        cluster.metadata((!self.all).then(|| distinct(&self.topics)).as_deref())
    }

    fn chosen(&self, cluster: &mut Cluster) -> ClientResult<Partitions> {
        let mut chosen = Partitions::new();
        for topic in self.metadata(cluster)?.topics.into_values() {
            let topic = topic?;
            topic.chosen_partitions(&self.partition)?;
            let is_chosen =
                |it: &PartitionMetadata| self.partition.is_empty() || self.partition.contains(&it.partition);
            let partitions = topic.partitions.into_iter().filter(is_chosen);
            chosen.extend(partitions.map(|it| (TopicPartition::new(&topic.name, it.partition), it)));
        }
        Ok(chosen)
    }

    fn elect(
        &self,
        context: &mut Context,
        election: LeaderElection,
        chosen: &Partitions,
    ) -> CommandResult<Vec<Election>> {
        let mut rows = rows(chosen);
        if self.unclean {
            self.confirmation.preview(table(&rows))?;
            let partitions = counted(rows.len(), "partition");
            context
                .confirm(self.confirmation, &format!("Elect any replica of {partitions}, and lose what it lacks?"))?;
        }
        let names: Vec<TopicPartition> = chosen.keys().cloned().collect();
        let results = context.work("Electing", |cluster| admin_client::elect_leaders(cluster, election, &names))?;
        let after = context.work("Reading the leaders", |cluster| self.metadata(cluster));
        let after = after.inspect_err(|error| note(&format!("warning: the new leaders are unknown: {error}"))).ok();
        let leader = |name: &TopicPartition| after.as_ref()?.topic(&name.topic).ok()?.leader(name.partition).ok();
        rows.retain(|row| results[&row.name] != Ok(false));
        for row in &mut rows {
            match &results[&row.name] {
                Ok(_) => row.new_leader = leader(&row.name),
                Err(error) => row.error = Some(error.to_string()),
            }
        }
        Ok(rows)
    }
}

/// The controller would refuse these elections. A user who may not read the marks gets that refusal.
fn spare_maintenance(context: &mut Context, chosen: &mut Partitions) {
    let marked = context.work("Reading the settings", admin_client::nodes_in_maintenance).unwrap_or_default();
    let before = chosen.len();
    chosen.retain(|_, partition| partition.replicas.first().is_none_or(|first| !marked.contains(first)));
    if let spared @ 1.. = before - chosen.len() {
        note(&format!("note: left out {}, whose first replica is in maintenance", counted(spared, "partition")));
    }
}

fn rows(partitions: &Partitions) -> Vec<Election> {
    let row = |(name, partition): (&TopicPartition, &PartitionMetadata)| Election {
        name: name.clone(),
        replicas: partition.replicas.clone(),
        old_leader: partition.leader,
        new_leader: None,
        error: None,
    };
    partitions.iter().map(row).collect()
}

fn table(rows: &[Election]) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITION", "REPLICAS", "OLD-LEADER", "NEW-LEADER"]);
    for Election { name, replicas, old_leader, new_leader, error } in rows {
        let new_leader = if error.is_some() { "failed".to_owned() } else { optional(*new_leader) };
        table.row(&[&name.topic, &name.partition, &joined(replicas), &optional(*old_leader), &new_leader]);
    }
    table
}

impl Elections {
    fn describe(&self, page: &mut Page) {
        if self.partitions.is_empty() {
            return page.line(match self.unclean {
                true => "Each partition has a leader.",
                false => "Each partition has its preferred leader.",
            });
        }
        page.table(table(&self.partitions));
        let elected = self.partitions.iter().filter(|row| row.error.is_none()).count();
        page.line(&match self.dry_run {
            true => "Nothing was changed, because this is a dry run.".to_owned(),
            false => format!("Elected {}.", counted(elected, "leader")),
        });
    }
}
