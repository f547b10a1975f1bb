//! `pollux cluster`.

pub(super) mod balancing;
mod bundle;
mod clients;
mod drives;
mod elect;
mod features;
mod health;
mod log_level;
mod maintenance;
mod may_stop;
mod releases;
mod settings;
mod unregister;
mod voters;

use super::context::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum ClusterCommand {
    /// Check the nodes, controllers, partitions and space. The exit code is 0 only if the cluster is healthy.
    Health(health::HealthCheck),
    /// List the brokers and controllers with their partitions, space and software.
    #[command(after_help = "Examples:\n  pollux cluster nodes\n  pollux cluster nodes --json | jq '.[].free_bytes'")]
    Nodes,
    /// List the drives of the brokers with their space, replicas and running moves.
    Drives(drives::Drives),
    /// Take the leaderships off a node for a restart, or give them back.
    Maintenance(maintenance::Maintenance),
    /// Check whether a node may stop now without an outage. The exit code is 0 only if it may.
    MayStop(may_stop::MayStop),
    /// List the voters and observers of the metadata log, with their directory ids.
    #[command(after_help = "Examples:\n  pollux cluster quorum\n  pollux cluster quorum --json | jq -r .cluster_id")]
    Quorum,
    /// Give a running controller a vote.
    AddVoter(voters::AddVoter),
    /// Take the vote from a controller. It may be down, or be the active one.
    RemoveVoter(voters::RemoveVoter),
    /// Raise kraft.version to 1, so that the voters of controller.quorum.voters can change. There is no way back.
    UpgradeQuorum(voters::UpgradeQuorum),
    /// Make the cluster forget a node that has stopped for good.
    Unregister(unregister::Unregister),
    /// Even out the bytes and leaders of the brokers and their drives, and spread replicas over racks.
    Balance(balancing::Balance),
    /// Move all replicas away from brokers, or from drives of one broker.
    Drain(balancing::Drain),
    /// Let a broker or some of its drives take replicas again, as before `drain`.
    Uncordon(drives::Uncordon),
    /// Change the number of replicas of topics.
    Replicate(balancing::Replicate),
    /// List the partitions that are moving, wait for them, or cancel their moves.
    Moves(balancing::Moves),
    /// Show or change the settings of the brokers.
    Settings(settings::Settings),
    /// List the connected clients with their users, software and traffic.
    Clients(clients::Clients),
    /// Show or change the log levels of running nodes.
    LogLevel(log_level::LogLevels),
    /// Write the state of the cluster into one archive for a bug report, without secrets or records.
    Bundle(bundle::Bundle),
    /// Let the preferred replicas lead, or give offline partitions a leader that lacks records.
    Elect(elect::Elect),
    /// Show or change the levels of features, such as metadata.version.
    Features(features::Features),
}

impl ClusterArgs {
    pub fn run(mut self) -> CommandResult {
        match self.command {
            ClusterCommand::Health(check) => check.run(&self.context),
            ClusterCommand::Balance(balance) => balance.run(&mut self.context),
            ClusterCommand::Drain(drain) => drain.run(&mut self.context),
            ClusterCommand::Replicate(replicate) => replicate.run(&mut self.context),
            ClusterCommand::Moves(moves) => moves.run(&mut self.context),
            ClusterCommand::Nodes => health::list_nodes(&mut self.context),
            ClusterCommand::Drives(drives) => drives.run(&mut self.context),
            ClusterCommand::Uncordon(uncordon) => uncordon.run(&mut self.context),
            ClusterCommand::Maintenance(maintenance) => maintenance.run(&mut self.context),
            ClusterCommand::MayStop(check) => check.run(&self.context),
            ClusterCommand::Quorum => voters::show_quorum(&mut self.context),
            ClusterCommand::AddVoter(addition) => addition.run(&mut self.context),
            ClusterCommand::RemoveVoter(removal) => removal.run(&mut self.context),
            ClusterCommand::UpgradeQuorum(upgrade) => upgrade.run(&mut self.context),
            ClusterCommand::Unregister(removal) => removal.run(&mut self.context),
            ClusterCommand::Settings(settings) => settings.run(&mut self.context),
            ClusterCommand::Clients(clients) => clients.run(&mut self.context),
            ClusterCommand::LogLevel(levels) => levels.run(&mut self.context),
            ClusterCommand::Bundle(bundle) => bundle.run(&mut self.context),
            ClusterCommand::Elect(elect) => elect.run(&mut self.context),
            ClusterCommand::Features(features) => features.run(&mut self.context),
        }
    }
}
