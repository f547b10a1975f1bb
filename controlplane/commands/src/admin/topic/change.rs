//! `pollux topic create`, `alter` and `delete`.

use crate::admin::context::{Context, Deletion, counted, distinct};
use crate::admin::settings::{ensure_known, read_changes, settings_table};
use admin_client::{CreatedTopic, Effect, NewTopic, SettingChange, SettingEntry, SettingsOwner};
use clap::{ArgGroup, value_parser};
use client::{Cluster, ErrorKind};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation};
use wire::ErrorCode;

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux topic create orders
  pollux topic create clicks views --partitions 12 --replication-factor 3 --set retention.ms=3d
  pollux topic create prices --set cleanup.policy=compact --if-not-exists")]
pub(super) struct Create {
    /// The names of the new topics.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// The number of partitions [default: the cluster's num.partitions]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replicas of each partition [default: the cluster's default.replication.factor]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topic. Times and sizes may have units. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Succeed if a topic exists, and leave it as it is.
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Serialize)]
struct Creation {
    name: String,
    created: bool,
    #[serde(flatten)]
    shape: CreatedTopic,
}

impl Create {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let changes = read_changes(&self.set, &[])?;
        let settings: Vec<_> = changes.into_iter().filter_map(|change| Some((change.name, change.value?))).collect();
        let Create { partitions, replication_factor, .. } = self;
        let create = |cluster: &mut Cluster, name: &&str| {
            let topic = NewTopic { name: name.to_string(), partitions, replication_factor, settings: settings.clone() };
            let shape = match admin_client::create_topic(cluster, &topic) {
                Ok(shape) => Some(shape),
                Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => return Err(error),
                Err(_) if self.if_not_exists => None,
                Err(error) => return Err(error.with_advice("choose another name, or add --if-not-exists")),
            };
            Ok(Creation { name: topic.name, created: shape.is_some(), shape: shape.unwrap_or_default() })
        };
        context.change_each("Creating topics", &distinct(&self.topics), create, Creation::sentence)
    }
}

impl Creation {
    fn sentence(&self) -> String {
        let name = &self.name;
        match self.shape.partition_count.zip(self.shape.replication_factor) {
            Some((partitions, replicas)) => {
                let partitions = counted(partitions, "partition");
                format!("Created the topic {name} with {partitions} and replication factor {replicas}.")
            }
            None if self.created => format!("Created the topic {name}."),
            None => format!("The topic {name} exists already."),
        }
    }
}

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), after_help = "Examples:
  pollux topic alter orders --set retention.ms=30d --set retention.bytes=50GiB
  pollux topic alter orders --reset retention.ms
  pollux topic alter orders --partitions 24")]
pub(super) struct Alter {
    /// The name of the topic.
    topic: String,
    /// Change a setting. Times and sizes may have units. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", group = "change")]
    set: Vec<String>,
    /// Give a setting the cluster's default again. May be repeated.
    #[arg(long, value_name = "NAME", group = "change")]
    reset: Vec<String>,
    /// Add partitions until the topic has so many. New records of a key may then go to another partition.
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i32).range(1..), group = "change")]
    partitions: Option<i32>,
}

#[derive(Serialize)]
struct Alteration<'a> {
    name: &'a str,
    partition_count: i32,
    /// Those that the command has named.
    settings: Vec<SettingEntry>,
}

impl Alter {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let name = self.topic.as_str();
        let changes = read_changes(&self.set, &self.reset)?;
        let present = context.work("Reading the topic", |cluster| cluster.topic(name))?.partitions.len() as i32;
        let partition_count = self.partitions.unwrap_or(present);
        if partition_count < present {
            let text = format!("the topic {name} has {present} partitions and cannot lose any; create a new topic");
            return Err(CommandError::Failed(text));
        }
        let grow = |context: &mut Context, effect| match partition_count > present {
            true => context
                .work("Adding partitions", |it| admin_client::raise_partition_count(it, name, partition_count, effect)),
            false => Ok(()),
        };
        let mut settings = Vec::new();
        if !changes.is_empty() {
            // If the cluster refuses one of the two changes, neither is made.
            grow(context, Effect::Validate)?;
            settings = self.change_settings(context, &changes)?;
        }
        grow(context, Effect::Apply)?;
        let result = Alteration { name, partition_count, settings };
        context.output.show(&result, |page| {
            if self.partitions.is_some() {
                page.line(&format!("The topic {name} has {}.", counted(partition_count, "partition")));
            }
            if !result.settings.is_empty() {
                page.table(settings_table(&result.settings));
            }
        })
    }

    fn change_settings(&self, context: &mut Context, changes: &[SettingChange]) -> CommandResult<Vec<SettingEntry>> {
        let owner = SettingsOwner::Topic(&self.topic);
        let known = context.work("Reading the settings", |cluster| admin_client::describe_settings(cluster, owner))?;
        let ensure = |name: &String| ensure_known(name, &known, &[], "see `pollux topic describe --all-settings`");
        // A broker resets any name without complaint. It accepts values for a few settings that it does not list.
        self.reset.iter().try_for_each(ensure)?;
        let outcome =
            context.work("Changing the settings", |cluster| admin_client::change_settings(cluster, owner, changes));
        if outcome.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidConfig)) {
            changes.iter().try_for_each(|change| ensure(&change.name))?;
        }
        outcome?;
        let mut settings =
            context.work("Reading the settings", |cluster| admin_client::describe_settings(cluster, owner))?;
        settings.retain(|setting| changes.iter().any(|change| change.name == setting.name));
        Ok(settings)
    }
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux topic delete orders
  pollux topic delete test-1 test-2 --if-exists --yes")]
pub(super) struct Delete {
    /// The exact names of the topics. They are no patterns.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Succeed if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Allow the topics in which the cluster keeps offsets and transactions.
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Delete {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let names = distinct(&self.topics);
        let metadata = context.work("Reading the topics", |cluster| cluster.metadata(Some(&names)))?;
        let is_excused = |error: &client::ClientError| self.if_exists && error.kind() == ErrorKind::NotFound;
        let mut existing = Vec::new();
        for name in &names {
            match metadata.topic(name) {
                Ok(topic) if topic.is_internal && !self.internal => {
                    let text = format!("the cluster keeps its own state in {name}; add --internal to delete it anyway");
                    return Err(CommandError::Failed(text));
                }
                Ok(_) => existing.push(*name),
                Err(error) if is_excused(&error) => {}
                Err(error) => return Err(context.cluster()?.suggest(error).into()),
            }
        }
        if !existing.is_empty() {
            let topics = counted(existing.len(), "topic");
            context
                .confirm(self.confirmation, &format!("Delete {topics} with all records: {}?", existing.join(", ")))?;
        }
        let delete = |cluster: &mut Cluster, name: &&str| {
            let deleted = match metadata.topic(name).and_then(|_| admin_client::remove_topic(cluster, name)) {
                Err(error) if !is_excused(&error) => return Err(error),
                outcome => outcome.is_ok(),
            };
            Ok(Deletion { name: name.to_string(), deleted })
        };
        context.change_each("Deleting topics", &names, delete, |deletion| deletion.sentence("topic"))
    }
}
