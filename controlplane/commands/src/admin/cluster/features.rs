//! `pollux cluster features`.

use super::releases::{levels_of, parse_release};
use crate::admin::context::Context;
use crate::admin::settings::did_you_mean;
use admin_client::{ClusterFeature, Effect, FeatureDirection};
use base::SortedMap;
use clap::ArgGroup;
use client::Target;
use image::{FEATURE_KRAFT, MetadataVersion};
use serde::Serialize;
use terminal::{CommandError, CommandResult, Confirmation, Page, Table};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster features
  pollux cluster features upgrade --release-version 4.4 --dry-run
  pollux cluster features upgrade share.version=2
  pollux cluster features disable streams.version")]
pub(super) struct Features {
    #[command(subcommand)]
    command: Option<FeaturesCommand>,
}

#[derive(clap::Subcommand, Debug)]
enum FeaturesCommand {
    /// List the features with their levels, and the levels that a broker supports. This is the default.
    #[command(after_help = "Examples:\n  pollux cluster features list\n  pollux cluster features list --node 2")]
    List {
        /// Ask this broker [default: any].
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
    },
    /// Raise levels. Afterwards, nodes that do not support them cannot join.
    #[command(after_help = "Examples:
  pollux cluster features upgrade --release-version 4.4
  pollux cluster features upgrade metadata.version=4.1 group.version=1")]
    Upgrade {
        #[command(flatten)]
        levels: Levels,
        #[command(flatten)]
        caution: Caution,
    },
    /// Lower levels. The controller refuses a metadata.version that could lose metadata.
    #[command(after_help = "Example: pollux cluster features downgrade transaction.version=1 --dry-run")]
    Downgrade {
        #[command(flatten)]
        levels: Levels,
        #[command(flatten)]
        loss: Loss,
        #[command(flatten)]
        caution: Caution,
    },
    /// Lower features to level 0, which switches them off.
    #[command(after_help = "Example: pollux cluster features disable share.version")]
    Disable {
        /// The names of the features.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        loss: Loss,
        #[command(flatten)]
        caution: Caution,
    },
}

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("wanted").required(true))]
struct Levels {
    /// The new levels. metadata.version also takes a release, such as 4.1 or 4.1-IV0.
    #[arg(value_name = "NAME=LEVEL", value_parser = parse_level, group = "wanted")]
    pairs: Vec<(String, i16)>,
    /// Move all features to the levels of this release of Kafka, such as 4.4. Those that are beyond them stay.
    #[arg(long, value_name = "RELEASE", value_parser = parse_release, group = "wanted")]
    release_version: Option<MetadataVersion>,
}

#[derive(clap::Args, Debug)]
struct Loss {
    /// Let the controller delete metadata that the lower level cannot hold, if it is able to.
    #[arg(long = "unsafe")]
    is_accepted: bool,
}

#[derive(clap::Args, Debug)]
struct Caution {
    /// Only let the controller check the change.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct FeatureRow<'a> {
    #[serde(flatten)]
    feature: &'a ClusterFeature,
    /// Kafka's name of the level of metadata.version.
    release: Option<&'static str>,
}

#[derive(Serialize)]
struct Changes {
    dry_run: bool,
    /// Only those whose level changes.
    features: Vec<Change>,
}

#[derive(Serialize)]
struct Change {
    name: String,
    old_level: i16,
    new_level: i16,
}

fn parse_level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = text.split_once('=').ok_or("write a feature and its level, such as share.version=1")?;
    let level = match level.parse() {
        Ok(level @ 0..) => level,
        _ if name == MetadataVersion::FEATURE => parse_release(level)?.0,
        _ => return Err("a level is a number from 0 to 32767".to_owned()),
    };
    Ok((name.to_owned(), level))
}

fn release_of(name: &str, level: i16) -> Option<&'static str> {
    let is_known = (MetadataVersion::MINIMUM..=MetadataVersion::LATEST_TESTING).contains(&MetadataVersion(level));
    (name == MetadataVersion::FEATURE && is_known).then(|| MetadataVersion(level).release())
}

/// A metadata.version shows as the name of its release.
fn shown(name: &str, level: i16) -> String {
    release_of(name, level).map_or_else(|| level.to_string(), str::to_owned)
}

impl Features {
    pub fn run(self, context: &mut Context) -> CommandResult {
        match self.command.unwrap_or(FeaturesCommand::List { node: None }) {
            FeaturesCommand::List { node } => list(context, node),
            FeaturesCommand::Upgrade { levels, caution } => {
                change(context, &levels, FeatureDirection::Upgrade, &caution)
            }
            FeaturesCommand::Downgrade { levels, loss, caution } => {
                change(context, &levels, loss.direction(), &caution)
            }
            FeaturesCommand::Disable { names, loss, caution } => {
                let levels = Levels { pairs: names.into_iter().map(|name| (name, 0)).collect(), release_version: None };
                change(context, &levels, loss.direction(), &caution)
            }
        }
    }
}

impl Loss {
    fn direction(&self) -> FeatureDirection {
        if self.is_accepted { FeatureDirection::UnsafeDowngrade } else { FeatureDirection::Downgrade }
    }
}

fn list(context: &mut Context, node: Option<i32>) -> CommandResult {
    context.ensure_running(node)?;
    let broker = node.map_or(Target::Any, Target::Node);
    let features = context.work("Reading the features", |cluster| admin_client::describe_features(cluster, broker))?;
    let rows = features.iter().map(|feature| FeatureRow { feature, release: release_of(&feature.name, feature.level) });
    context.output.show(&Vec::from_iter(rows), |page| {
        let mut table = Table::new(&["FEATURE", "LEVEL", "MIN", "MAX"]);
        for ClusterFeature { name, level, min_level, max_level } in &features {
            table.row(&[name, &shown(name, *level), &shown(name, *min_level), &shown(name, *max_level)]);
        }
        page.table(table);
    })
}

fn change(context: &mut Context, levels: &Levels, direction: FeatureDirection, caution: &Caution) -> CommandResult {
    let wanted = levels.wanted()?;
    let present =
        context.work("Reading the features", |cluster| admin_client::describe_features(cluster, Target::Any))?;
    let changes = Changes { dry_run: caution.dry_run, features: levels.changes(wanted, &present, direction)? };
    let new: SortedMap<String, i16> = changes.features.iter().map(|it| (it.name.clone(), it.new_level)).collect();
    if !new.is_empty() {
        let ask = |context: &mut Context, effect| {
            context.work("Changing the features", |cluster| {
                admin_client::change_features(cluster, &new, direction, effect)
            })
        };
        ask(context, Effect::Validate)?;
        if !caution.dry_run {
            context.confirm(caution.confirmation, &changes.question(direction))?;
            ask(context, Effect::Apply)?;
        }
    }
    context.output.show(&changes, |page| changes.describe(page))
}

impl Levels {
    fn wanted(&self) -> CommandResult<SortedMap<String, i16>> {
        let mut wanted = self.release_version.map(levels_of).unwrap_or_default();
        match self.pairs.iter().find(|(name, level)| wanted.insert(name.clone(), *level).is_some()) {
            Some((name, _)) => Err(CommandError::Usage(format!("the feature {name} is named twice; name it once"))),
            None => Ok(wanted),
        }
    }

    fn changes(
        &self,
        wanted: SortedMap<String, i16>,
        present: &[ClusterFeature],
        direction: FeatureDirection,
    ) -> CommandResult<Vec<Change>> {
        let raises = direction == FeatureDirection::Upgrade;
        let mut changes = Vec::new();
        for (name, new_level) in wanted {
            let is_named = self.release_version.is_none() || name == MetadataVersion::FEATURE;
            let feature = present.iter().find(|feature| feature.name == name);
            if feature.is_none() && is_named {
                let guess = did_you_mean(&name, present.iter().map(|feature| feature.name.as_str()));
                let text = format!("the broker has no feature {name}{guess}; see `pollux cluster features`");
                return Err(CommandError::Failed(text));
            }
            let old_level = feature.map_or(0, |feature| feature.level);
            if new_level == old_level {
                continue;
            }
            if (new_level > old_level) == raises {
                changes.push(Change { name, old_level, new_level });
            } else if is_named {
                let (relation, command) = if raises { ("above", "downgrade") } else { ("below", "upgrade") };
                let [old, new] = [old_level, new_level].map(|level| shown(&name, level));
                let text = format!("{name} is at {old}, {relation} {new}; use `pollux cluster features {command}`");
                return Err(CommandError::Failed(text));
            }
        }
        Ok(changes)
    }
}

impl Changes {
    fn question(&self, direction: FeatureDirection) -> String {
        let parts = self.features.iter().map(|it| format!("{} to {}", it.name, shown(&it.name, it.new_level)));
        let parts = parts.collect::<Vec<_>>().join(", ");
        let is_final = self.features.iter().any(|it| [MetadataVersion::FEATURE, FEATURE_KRAFT].contains(&&*it.name));
        let starts_elr = self.features.iter().any(|it| it.name == "eligible.leader.replicas.version");
        let effect = if starts_elr { " That removes the stored min.insync.replicas of single brokers." } else { "" };
        match direction {
            FeatureDirection::Upgrade if is_final => format!("Raise {parts}?{effect} There may be no way back."),
            FeatureDirection::Upgrade => format!("Raise {parts}?{effect}"),
            FeatureDirection::Downgrade => format!("Lower {parts}? Clients that need more may fail."),
            FeatureDirection::UnsafeDowngrade => format!("Lower {parts}, even if that deletes metadata?"),
        }
    }

    fn describe(&self, page: &mut Page) {
        if self.features.is_empty() {
            return page.line("No feature has to change.");
        }
        let mut table = Table::new(&["FEATURE", "OLD-LEVEL", "NEW-LEVEL"]);
        for Change { name, old_level, new_level } in &self.features {
            table.row(&[name, &shown(name, *old_level), &shown(name, *new_level)]);
        }
        page.table(table);
        if self.dry_run {
            page.line("The controller would accept this. Nothing was changed, because this is a dry run.");
        }
    }
}
