//! `pollux transaction producers`, `hanging` and `abort`, which ask the leaders of partitions.

use super::coordinators::is_older;
use crate::admin::context::{Context, counted, distinct};
use admin_client::{PartitionProducer, PartitionTransaction};
use client::{ClientError, ClientResult, Cluster, TopicPartition, parse_duration};
use serde::Serialize;
use std::time::Duration;
use terminal::{CommandError, CommandResult, Confirmation, Table, format_time, note, optional};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux transaction producers orders\n  pollux transaction producers orders -p 3")]
pub(super) struct Producers {
    /// The name of the topic.
    topic: String,
    /// Only these partitions, separated by commas.
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux transaction hanging
  pollux transaction hanging orders --partition 3
  pollux transaction hanging --node 2 --older-than 15m")]
pub(super) struct Hanging {
    /// The topics [default: all that you may describe, also the internal ones].
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only these partitions of each topic, separated by commas.
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
    /// Only the partitions that have a replica on this broker.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Only the transactions whose last record has a timestamp of this age.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    older_than: Option<Duration>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "`pollux transaction hanging` prints the three values. Example:
  pollux transaction abort orders --partition 3 --start-offset 1500")]
pub(super) struct Abort {
    /// The name of the topic.
    topic: String,
    /// The partition in which the transaction hangs.
    #[arg(long, short, value_name = "NUMBER")]
    partition: i32,
    /// The first offset of the transaction.
    #[arg(long, value_name = "OFFSET")]
    start_offset: i64,
    /// Do not ask the coordinators whether it hangs. If it does not, it may still commit in its other partitions.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Abortion<'a> {
    #[serde(flatten)]
    producer: &'a PartitionProducer,
    /// False if the transaction has ended by itself in the meantime.
    aborted: bool,
}

/// The producers of the partitions that have answered, and the errors of the others.
fn read_producers(cluster: &mut Cluster, partitions: &[TopicPartition]) -> (Vec<PartitionProducer>, Vec<ClientError>) {
    let mut producers = Vec::new();
    let mut errors = Vec::new();
    for result in admin_client::describe_producers(cluster, partitions).into_values() {
        match result {
            Ok(found) => producers.extend(found),
            Err(error) => errors.push(error),
        }
    }
    (producers, errors)
}

fn ensure_complete(errors: &[ClientError]) -> CommandResult {
    let Some(first) = errors.first() else { return Ok(()) };
    Err(CommandError::Failed(format!("the list lacks {}: {first}", counted(errors.len(), "partition"))))
}

impl Producers {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let (producers, errors) = context.work("Reading the producers", |cluster| {
            let partitions = cluster.topic(&self.topic)?.chosen_partitions(&self.partition)?;
            Ok(read_producers(cluster, &partitions))
        })?;
        context.output.show(&producers, |page| {
            let mut table =
                Table::new(&["PARTITION", "PRODUCER-ID", "EPOCH", "LAST-SEQUENCE", "LAST-TIME", "OPEN-FROM-OFFSET"]);
            for it in &producers {
                table.row(&[
                    &it.partition.partition,
                    &it.producer_id,
                    &it.producer_epoch,
                    &optional(it.last_sequence),
                    &optional(it.last_timestamp.map(format_time)),
                    &optional(it.start_offset),
                ]);
            }
            page.table(table);
        })?;
        ensure_complete(&errors)
    }
}

impl Hanging {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let (mut found, errors) = context.work("Reading the partitions", |cluster| self.search(cluster))?;
        found.retain(|it| it.hanging && is_older(it.producer.last_timestamp, self.older_than));
        context.output.show(&found, |page| {
            if found.is_empty() {
                return note("No hanging transaction was found.");
            }
            let mut table = Table::new(&[
                "TOPIC",
                "PARTITION",
                "START-OFFSET",
                "PRODUCER-ID",
                "EPOCH",
                "LAST-TIME",
                "TRANSACTIONAL-ID",
            ]);
            for PartitionTransaction { producer, transactional_id, .. } in &found {
                table.row(&[
                    &producer.partition.topic,
                    &producer.partition.partition,
                    &optional(producer.start_offset),
                    &producer.producer_id,
                    &producer.producer_epoch,
                    &optional(producer.last_timestamp.map(format_time)),
                    &optional(transactional_id.as_ref()),
                ]);
            }
            page.table(table);
            page.line("`pollux transaction abort TOPIC --partition NUMBER --start-offset OFFSET` aborts one.");
        })?;
        ensure_complete(&errors)
    }

    /// It does not wait for a partition without a leader.
    fn search(&self, cluster: &mut Cluster) -> ClientResult<(Vec<PartitionTransaction>, Vec<ClientError>)> {
        let metadata = cluster.metadata((!self.topics.is_empty()).then(|| distinct(&self.topics)).as_deref())?;
        let mut led = Vec::new();
        let mut errors = Vec::new();
        let mut is_node_known = metadata.brokers.iter().any(|broker| self.node == Some(broker.id));
        for topic in metadata.topics.into_values() {
            let topic = topic?;
            topic.chosen_partitions(&self.partition)?;
            for found in &topic.partitions {
                let is_on_node = self.node.is_none_or(|node| found.replicas.contains(&node));
                is_node_known |= is_on_node;
                if is_on_node && (self.partition.is_empty() || self.partition.contains(&found.partition)) {
                    match topic.leader(found.partition) {
                        Ok(_) => led.push(TopicPartition::new(&topic.name, found.partition)),
                        Err(error) => errors.push(error),
                    }
                }
            }
        }
        if let Some(node) = self.node.filter(|_| !is_node_known) {
            return Err(ClientError::usage(format!(
                "node {node} has none of the partitions; see `pollux cluster nodes`"
            )));
        }
        let (producers, unanswered) = read_producers(cluster, &led);
        errors.extend(unanswered);
        Ok((admin_client::match_with_coordinators(cluster, producers)?, errors))
    }
}

impl Abort {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let partition = TopicPartition::new(&self.topic, self.partition);
        let place = format!("at offset {} of {}", self.start_offset, partition.subject());
        let absent =
            || CommandError::Failed(format!("no open transaction begins {place}; see `pollux transaction hanging`"));
        let producers = context.work("Reading the producers", |cluster| {
            let (producers, mut errors) = read_producers(cluster, std::slice::from_ref(&partition));
            errors.pop().map_or(Ok(producers), Err)
        })?;
        let producer =
            producers.into_iter().find(|it| it.start_offset == Some(self.start_offset)).ok_or_else(absent)?;
        if !self.force {
            let mut open = context.work("Asking the coordinators", |cluster| {
                admin_client::match_with_coordinators(cluster, vec![producer.clone()])
            })?;
            let PartitionTransaction { transactional_id, hanging, .. } = open.pop().ok_or_else(absent)?;
            if let Some(id) = transactional_id.filter(|_| !hanging) {
                return Err(CommandError::Failed(format!(
                    "the transaction {place} does not hang: the coordinator of {id} will end it; `pollux transaction \
                     terminate` aborts it in all its partitions"
                )));
            }
        }
        let risk = if self.force { " It may still commit in other partitions." } else { "" };
        context
            .confirm(self.confirmation, &format!("Abort the transaction {place}, and give up its records?{risk}"))?;
        let aborted = context.work("Aborting", |cluster| admin_client::abort_in_partition(cluster, &producer))?;
        context.output.show(&Abortion { producer: &producer, aborted }, |page| match aborted {
            true => page.line(&format!("Aborted the transaction {place}.")),
            false => page.line(&format!("The transaction {place} has ended by itself.")),
        })
    }
}
