//! The everyday commands of the executable. They are ordinary Kafka clients, and the crate `client` does their work.
//!
//! This crate reads arguments and prints results. Invariant: text from a cluster reaches a terminal only through
//! `terminal`, which escapes its control characters. Tests: beside the code, and the conformance cases `commands/`.
#![forbid(unsafe_code)]

mod admin;
mod deferred;
mod error;
mod exit;
mod records;
mod subcommand_tips;
mod terminal;
mod values;

pub use admin::context::{Context, counted};
pub use admin::without_unit;
pub use deferred::Deferred;
pub use error::{CommandError, CommandResult};
pub use exit::exit_code;
pub use records::json_line;
pub use subcommand_tips::mend_subcommand_tips;
pub use terminal::{Confirmation, Output as OutputChoice, Page, Progress, Table, escape_json, joined, note};
pub use values::{format_size, format_time, parse_past_time, parse_size};
pub use values::{parse_position, parse_time_at_offset, refuse_future};

// `pollux --help` lists the commands in this order.
#[derive(clap::Subcommand, Debug)]
pub enum EverydayCommand {
    /// List, create, describe, alter, delete, trim and move topics.
    Topic(Deferred<admin::topic::TopicArgs>),
    /// Send records to a topic, one for each line of the input.
    Produce(Deferred<records::ProduceArgs>),
    /// Print the records of topics.
    Consume(Deferred<records::ConsumeArgs>),
    /// List groups, show their lag, move their offsets, or delete them.
    Group(Deferred<admin::group::GroupArgs>),
    /// Check the health of a cluster, list its nodes, and change its settings.
    Cluster(Deferred<admin::cluster::ClusterArgs>),
    /// List, create and delete the users that log in with SCRAM.
    User(Deferred<admin::user::UserArgs>),
    /// List, grant and revoke rights.
    Acl(Deferred<admin::acl::AclArgs>),
    /// List, set and delete the quotas of users, client ids and addresses.
    Quota(Deferred<admin::quota::QuotaArgs>),
    /// List transactions and producers, and find and abort transactions that hang.
    Transaction(Deferred<admin::transaction::TransactionArgs>),
    /// Check a running cluster of Apache Kafka, and move it to Pollux step by step.
    Migration(Deferred<admin::migration::MigrationArgs>),
}

impl EverydayCommand {
    pub fn run(self) -> CommandResult {
        match self {
            EverydayCommand::Topic(args) => args.0.run(),
            EverydayCommand::Produce(args) => args.0.run(),
            EverydayCommand::Consume(args) => args.0.run(),
            EverydayCommand::Group(args) => args.0.run(),
            EverydayCommand::Cluster(args) => args.0.run(),
            EverydayCommand::User(args) => args.0.run(),
            EverydayCommand::Acl(args) => args.0.run(),
            EverydayCommand::Quota(args) => args.0.run(),
            EverydayCommand::Transaction(args) => args.0.run(),
            EverydayCommand::Migration(args) => args.0.run(),
        }
    }
}
