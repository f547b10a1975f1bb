//! The arguments of `pollux recover-quorum`.

use clap::{Args, Subcommand};
use daemon::RecoveryTicket;
use std::path::PathBuf;
use terminal::{Confirmation, OutputChoice};

#[derive(Args, Debug)]
pub struct RecoverQuorumArgs {
    #[command(subcommand)]
    pub(super) command: RecoveryCommand,
    #[command(flatten)]
    pub(super) output: OutputChoice,
}

#[derive(Subcommand, Debug)]
pub(super) enum RecoveryCommand {
    /// Show where the metadata logs of stopped nodes end, the best one first. Brokers have such a log too.
    #[command(after_help = "Example: pollux recover-quorum compare /var/lib/pollux")]
    Compare {
        /// Data directories, or copies of their folder controlplane.
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<PathBuf>,
    },
    /// Make this stopped node the only voter of a new quorum. The cluster gets a new id.
    #[command(after_help = "Give the options of `pollux start`. Examples:
  pollux recover-quorum create --config pollux.toml --lost-brokers 1,2 --dry-run
  pollux recover-quorum create --config pollux.toml --lost-brokers 1,2 --lower-min-isr")]
    Create(CreateArgs),
    /// Move another stopped survivor to the new quorum. It keeps its records, and has no vote at first.
    #[command(after_help = "Give the options of `pollux start`. Example:
  pollux recover-quorum join TICKET --config pollux.toml")]
    Join(JoinArgs),
    /// List the partitions that a stopped broker keeps although the metadata does not assign them to it, or free them.
    #[command(after_help = "Give the options of `pollux start`. Examples:
  pollux recover-quorum strays --config pollux.toml
  pollux recover-quorum strays --config pollux.toml --free")]
    Strays(StraysArgs),
}

/// The options of `pollux start` that say which node is meant.
#[derive(Args, Debug)]
pub(super) struct NodeChoice {
    /// The data directory [default: that of the configuration].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The configuration file with which the node will start.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Read settings from KAFKA_* variables too, as `start --env` does.
    #[arg(long)]
    pub env: bool,
    /// Change a setting of that configuration.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Args, Debug)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    pub node: NodeChoice,
    /// The brokers whose records are gone, with commas between them. The cluster waits for all others.
    #[arg(long, value_name = "IDS", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    pub lost_brokers: Vec<i32>,
    /// Use the metadata log in this data directory, or in this copy of a folder controlplane.
    #[arg(long, value_name = "DIR")]
    pub from: Option<PathBuf>,
    /// Let a replica that was out of sync lead, where no other has survived. What it lacks is lost.
    #[arg(long)]
    pub unclean_elections: bool,
    /// Lower min.insync.replicas where too few replicas have survived. New records then have fewer copies.
    #[arg(long)]
    pub lower_min_isr: bool,
    /// Use the log of --from although this node's own is newer, or cannot be read.
    #[arg(long, requires = "from")]
    pub accept_loss: bool,
    /// Only show the plan.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

#[derive(Args, Debug)]
pub(super) struct JoinArgs {
    /// What `pollux recover-quorum create` has printed.
    #[arg(value_name = "TICKET")]
    pub ticket: RecoveryTicket,
    #[command(flatten)]
    pub node: NodeChoice,
    /// Join although this node's metadata log is newer than the one of the recovery, or cannot be read.
    #[arg(long)]
    pub accept_loss: bool,
    /// Only check whether the node can join.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

#[derive(Args, Debug)]
pub(super) struct StraysArgs {
    /// Only these partitions, as the list shows them [default: all].
    #[arg(value_name = "PARTITION")]
    pub partitions: Vec<String>,
    #[command(flatten)]
    pub node: NodeChoice,
    /// Let the next start delete them.
    #[arg(long)]
    pub free: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
}
