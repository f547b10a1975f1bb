//! `pollux cluster settings`.

use crate::admin::context::Context;
use crate::admin::settings::{ensure_known, is_default, read_changes, settings_table};
use admin_client::{SettingChange, SettingEntry, SettingsOwner};
use terminal::{CommandError, CommandResult};

const LISTING_ADVICE: &str = "see `pollux cluster settings show --all`";
/// A broker lists settings that begin like this only while they are set.
const UNLISTED: [&str; 15] = [
    "balance.absence.ms",
    "balance.auto",
    "balance.throttle.bytes",
    "listener.name.",
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "maintenance.deletion.paused",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "topic.policy.exempt.pattern",
    "topic.policy.name.pattern",
    "topic.policy.partitions.max",
    "topic.policy.partitions.min",
    "topic.policy.replicas.max",
    "topic.policy.replicas.min",
    "topic.policy.settings",
];

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster settings
  pollux cluster settings show message.max.bytes --node 2
  pollux cluster settings set log.retention.ms=3d message.max.bytes=8MiB
  pollux cluster settings reset log.retention.ms")]
pub(super) struct Settings {
    #[command(subcommand)]
    command: Option<SettingsCommand>,
    /// Only this broker. Without it, a change holds for all brokers, and the values are those of the first.
    #[arg(long, global = true, value_name = "ID")]
    node: Option<i32>,
}

#[derive(clap::Subcommand, Debug)]
enum SettingsCommand {
    /// Show the settings that were set, and where. This is the default.
    Show {
        /// Show only these settings.
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Also show the settings that have their defaults.
        #[arg(long, conflicts_with = "names")]
        all: bool,
    },
    /// Change settings while the brokers run. The cluster stores the values.
    Set {
        /// Times and sizes may have units.
        #[arg(required = true, value_name = "NAME=VALUE")]
        pairs: Vec<String>,
        /// Accept names that the broker does not list, such as those of a plugin.
        #[arg(long)]
        force: bool,
    },
    /// Remove the values that `set` has stored.
    Reset {
        /// The names of the settings.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

impl Settings {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let shown = match &self.command {
            None => self.show(context, &[], false)?,
            Some(SettingsCommand::Show { names, all }) => self.show(context, names, *all)?,
            Some(SettingsCommand::Set { pairs, force }) => self.change(context, &read_changes(pairs, &[])?, *force)?,
            Some(SettingsCommand::Reset { names }) => self.change(context, &read_changes(&[], names)?, false)?,
        };
        context.output.show(&shown, |page| page.table(settings_table(&shown)))
    }

    fn show(&self, context: &mut Context, names: &[String], all: bool) -> CommandResult<Vec<SettingEntry>> {
        let mut settings = self.read(context)?;
        names.iter().try_for_each(|name| ensure_known(name, &settings, &[], LISTING_ADVICE))?;
        settings.retain(|it| if names.is_empty() { all || !is_default(it) } else { names.contains(&it.name) });
        Ok(settings)
    }

    /// A broker stores any name without complaint, so this looks for typing errors first.
    fn change(
        &self,
        context: &mut Context,
        changes: &[SettingChange],
        force: bool,
    ) -> CommandResult<Vec<SettingEntry>> {
        let known = self.read(context)?;
        for SettingChange { name, value } in changes {
            if !force && !UNLISTED.iter().any(|start| name.starts_with(start)) {
                let advice = if value.is_some() { "--force sets it anyway" } else { LISTING_ADVICE };
                ensure_known(name, &known, &UNLISTED, advice)?;
            }
        }
        let is_named = |setting: &SettingEntry| changes.iter().any(|change| change.name == setting.name);
        let owner = self.node.map_or(SettingsOwner::Cluster, SettingsOwner::Node);
        context
            .work("Changing the settings", |cluster| admin_client::change_settings(cluster, owner, changes))
            .map_err(|error| {
                let is_static =
                    error.kind() == client::ErrorKind::Refused && known.iter().any(|it| it.read_only && is_named(it));
                if is_static {
                    error.with_advice("change it in each node's configuration, and restart the node")
                } else {
                    error
                }
            })?;
        Ok(self.read(context)?.into_iter().filter(is_named).collect())
    }

    /// The values that hold on the chosen broker.
    fn read(&self, context: &mut Context) -> CommandResult<Vec<SettingEntry>> {
        let brokers = context.work("Finding the brokers", |cluster| cluster.metadata(Some(&[])))?.brokers;
        let Some(broker) = brokers.iter().find(|broker| self.node.is_none_or(|id| id == broker.id)) else {
            return Err(CommandError::Failed("no such broker runs; see `pollux cluster nodes`".to_owned()));
        };
        Ok(context.work("Reading the settings", |cluster| {
            admin_client::describe_settings(cluster, SettingsOwner::Node(broker.id))
        })?)
    }
}
