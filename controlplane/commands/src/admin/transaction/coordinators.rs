//! `pollux transaction list`, `describe` and `terminate`, which ask the coordinators.

use crate::admin::context::{Context, counted};
use admin_client::{OPEN_TRANSACTION_STATES, Transaction};
use clap::builder::NonEmptyStringValueParser;
use client::{CoordinatorType, TopicPartition, parse_duration};
use serde::Serialize;
use std::time::Duration;
use terminal::{CommandResult, Confirmation, Table, format_time, note, optional};

const STATES: [&str; 7] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence", "CompleteCommit", "CompleteAbort"];

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux transaction list
  pollux transaction list --older-than 5m
  pollux transaction list --producer-id 4001")]
pub(super) struct List {
    /// Only the ids that begin with this text.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only the transactions in these states, separated by commas.
    #[arg(long, value_parser = STATES, ignore_case = true, value_delimiter = ',')]
    state: Vec<String>,
    /// Only the open transactions, which hold up consumers with read_committed.
    #[arg(long, conflicts_with = "state")]
    open: bool,
    /// Only the transactions that have been open for so long.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "state")]
    older_than: Option<Duration>,
    /// Only those of these producer ids, separated by commas.
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    producer_id: Vec<i64>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Example: pollux transaction describe billing-1")]
pub(super) struct Describe {
    /// The transactional.id of the producer.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    id: String,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Example: pollux transaction terminate billing-1")]
pub(super) struct Terminate {
    /// The transactional.id of the producer. If it still runs, it fails, and has to start again.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    id: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Description {
    #[serde(flatten)]
    transaction: Transaction,
    coordinator: i32,
}

/// Whether a time lies at least `age` in the past. An unknown time counts as old.
pub(super) fn is_older(time: Option<i64>, age: Option<Duration>) -> bool {
    let now = jiff::Timestamp::now().as_millisecond();
    time.zip(age).is_none_or(|(time, age)| now.saturating_sub(time).max(0) as u128 >= age.as_millis())
}

impl List {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let is_named = |state: &&str| self.state.iter().any(|named| named.eq_ignore_ascii_case(state));
        let states: Vec<&str> = match self.open || self.older_than.is_some() {
            true => OPEN_TRANSACTION_STATES.into(),
            false => STATES.into_iter().filter(is_named).collect(),
        };
        let mut transactions = context.work("Reading the transactions", |cluster| {
            admin_client::list_transactions(cluster, &states, &self.producer_id)
        })?;
        transactions.retain(|it| it.transactional_id.starts_with(self.prefix.as_deref().unwrap_or_default()));
        transactions.retain(|it| is_older(it.start_time, self.older_than));
        context.output.show(&transactions, |page| {
            if transactions.is_empty() {
                return note("No transaction was found that you may see.");
            }
            let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER-ID", "EPOCH", "STARTED", "PARTITIONS"]);
            for it in &transactions {
                let started = optional(it.start_time.map(format_time));
                let partitions = it.partitions.len();
                table.row(&[
                    &it.transactional_id,
                    &it.state,
                    &it.producer_id,
                    &it.producer_epoch,
                    &started,
                    &partitions,
                ]);
            }
            page.table(table);
        })
    }
}

impl Describe {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let description = context.work("Reading the transaction", |cluster| {
            let transaction = admin_client::describe_transaction(cluster, &self.id)?;
            Ok(Description { transaction, coordinator: cluster.coordinator(CoordinatorType::Transaction, &self.id)? })
        })?;
        let transaction = &description.transaction;
        context.output.show(&description, |page| {
            page.facts(&[
                ("TRANSACTIONAL-ID", &transaction.transactional_id),
                ("STATE", &transaction.state),
                ("PRODUCER-ID", &transaction.producer_id),
                ("EPOCH", &transaction.producer_epoch),
                ("STARTED", &optional(transaction.start_time.map(format_time))),
                ("TIMEOUT", &format!("{}ms", transaction.timeout_ms)),
                ("COORDINATOR", &description.coordinator),
            ]);
            if !transaction.partitions.is_empty() {
                let mut table = Table::new(&["TOPIC", "PARTITION"]);
                for TopicPartition { topic, partition } in &transaction.partitions {
                    table.row(&[topic, partition]);
                }
                page.table(table);
            }
        })
    }
}

impl Terminate {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let id = &self.id;
        // The request that fences a producer would create a misspelt id.
        let before =
            context.work("Reading the transaction", |cluster| admin_client::describe_transaction(cluster, id))?;
        let loss = match before.state.as_str() {
            "Ongoing" => format!(", and abort its transaction in {}", counted(before.partitions.len(), "partition")),
            _ => ", and abort any transaction that it has begun".to_owned(),
        };
        context.confirm(self.confirmation, &format!("Fence the producer of {id}{loss}?"))?;
        let fenced = context.work("Fencing the producer", |cluster| admin_client::fence_producer(cluster, &before))?;
        context
            .output
            .show(&fenced, |page| page.line(&format!("Fenced the producer of {id}. It has no open transaction.")))
    }
}
