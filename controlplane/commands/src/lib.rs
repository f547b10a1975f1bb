//! The everyday commands of the executable. They are ordinary Kafka clients, and `admin_client` does their work.
//!
//! This crate reads arguments and prints results. It prints only through the crate `terminal`.
//! Tests: beside the code, and the conformance cases `commands/`.
#![forbid(unsafe_code)]

mod admin;
mod deferred;
mod subcommand_tips;

pub use admin::context::{Context, counted};
pub use admin::without_unit;
pub use deferred::Deferred;
pub use subcommand_tips::mend_subcommand_tips;

use terminal::CommandResult;

// `pollux --help` lists the commands in this order.
#[derive(clap::Subcommand, Debug)]
pub enum EverydayCommand {
    /// List, create, describe, alter, delete, trim and move topics.
    Topic(Deferred<admin::topic::TopicArgs>),
    /// Send records to a topic, one for each line of the input.
    Produce(Deferred<record_commands::ProduceArgs>),
    /// Print the records of topics.
    Consume(Deferred<record_commands::ConsumeArgs>),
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
