//! `pollux tier restore`.

mod acls;
mod candidates;
mod partition;
mod plan;
mod report;
mod rewriting;
mod source;
mod target;
mod topic;

use crate::store::{LOGS_MAX, LocalNode, OpenStore, StoreSources, failed};
use admin_client::{NewTopic, add_acls};
use base::{Uuid, is_internal_topic, is_valid_topic_name};
use clap::value_parser;
use client::TopicMetadata;
use commands::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use partition::PartitionCopy;
use plan::Plan;
use report::{Report, RestoredPartition};
use source::SourceTopic;
use std::fmt;
use std::path::PathBuf;
use target::{START_AGAIN, TargetTopic};
use terminal::{CommandError, CommandResult, Progress, note};
use tier_format::SegmentName;
use tier_link::TIER_TOPIC;
use tier_process::StoreAccess;

#[derive(clap::Args)]
#[command(after_help = "Examples:
  pollux tier restore orders --from s3://old-bucket/prod --config /etc/pollux/pollux.toml
  pollux tier restore orders --as orders-2025 --from /mnt/old --set tier.store=/mnt/tier

A store is no full backup: retention removes objects, and the newest records and the offsets of groups are missing.")]
pub(crate) struct Restore {
    /// The name of the topic in the source.
    topic: String,
    /// The source: s3://BUCKET/PREFIX, gs://..., az://... or a directory. It is only read.
    #[arg(long, value_name = "STORE", required_unless_present = "from_config")]
    from: Option<String>,
    /// A configuration file for the source [default: the settings of the cluster's store]
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// A setting that applies only to the source, such as tier.region=eu-west-1. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    from_set: Vec<String>,
    #[command(flatten)]
    store: StoreSources,
    /// The name of the new topic [default: TOPIC]
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Restore also if users may read the new name who may not read the old one.
    #[arg(long, requires = "new_name")]
    accept_new_readers: bool,
    /// The id of the topic, if the source has several with this name.
    #[arg(long, value_name = "ID")]
    topic_id: Option<Uuid>,
    /// Restore all other records if the source lacks some offsets between two segments.
    #[arg(long)]
    accept_gaps: bool,
    /// Treat a damaged segment of the source as missing, and accept gaps. May be repeated.
    #[arg(long, value_name = "ID")]
    skip_segment: Vec<Uuid>,
    /// The number of partitions [default: as many as the source shows]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replicas of each partition [default: the cluster's default.replication.factor]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
}

impl fmt::Debug for Restore {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Restore").field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl Restore {
    pub async fn run(self, context: &mut Context, local: LocalNode) -> CommandResult {
        let name = self.new_name.as_ref().unwrap_or(&self.topic);
        if let Some(wrong) = [&self.topic, name].into_iter().find(|name| !is_valid_topic_name(name)) {
            return Err(CommandError::Usage(format!("{wrong:?} is no name of a topic; use letters, digits and ._-")));
        }
        if is_internal_topic(name) || name == TIER_TOPIC {
            return Err(CommandError::Usage(format!("{name} is an internal topic; choose another name with --as")));
        }
        let store = self.store.open(StoreAccess::ReadWrite, local)?;
        let mut source = self.source_options()?.open(StoreAccess::ReadOnly, local)?;
        let unfinished = context.work("Reading the topic", |cluster| topic::find_unfinished(cluster, name))?;
        let is_wanted = |segment: &SegmentName| {
            let topic_id = segment.partition.topic.0;
            self.topic_id.is_none_or(|chosen| chosen == topic_id)
                && unfinished.as_ref().is_none_or(|own| own.id != topic_id)
                && !self.skip_segment.contains(&segment.id.0)
        };
        let found = SourceTopic::find(&mut source, &self.topic, &is_wanted).await?;
        if !self.accept_gaps && self.skip_segment.is_empty() {
            found.ensure_no_gaps()?;
        }
        let count = self.partitions.unwrap_or(found.partition_count);
        if count < found.partition_count {
            let needed = found.partition_count;
            return Err(CommandError::Usage(format!("the source has {needed} partitions; raise --partitions")));
        }
        let acls = context.work("Copying the ACLs", |cluster| {
            let acls = acls::missing_acls(cluster, &self.topic, name, self.accept_new_readers)?;
            if acls.is_empty() { Ok(acls) } else { add_acls(cluster, &acls).map(|()| acls) }
        })?;
        acls.iter().for_each(|acl| note(&format!("Created {}.", acl.phrase())));
        let topic = match unfinished {
            Some(topic) if topic.partitions.len() >= count as usize => topic,
            Some(_) => return Err(failed(format!("an earlier restore has made too few partitions; {START_AGAIN}"))),
            None => {
                let replication_factor = self.replication_factor;
                let new =
                    NewTopic { name: name.clone(), partitions: Some(count), replication_factor, settings: vec![] };
                context.work("Creating the topic", |cluster| topic::create_closed(cluster, new))?
            }
        };
        let partitions = fill(context, &source, &found, store, &topic).await.inspect_err(|_| {
            note(&format!("The topic {name} stays closed to producers until a restore completes it."));
        })?;
        let report = Report { topic: name, topic_id: topic.id.to_string(), partitions, left_out: found.left_out };
        context.output.show(&report, |page| report.describe(page))
    }

    fn source_options(&self) -> CommandResult<StoreSources> {
        let mut options = match &self.from_config {
            Some(file) => StoreSources { config: Some(file.clone()), env: false, set: Vec::new() },
            None => self.store.clone(),
        };
        for setting in &self.from_set {
            options.replace(setting);
        }
        if let Some(from) = &self.from {
            let location = if from.contains("://") { Ok(from.into()) } else { std::path::absolute(from) };
            let location = location.map_err(|error| CommandError::Usage(format!("--from: {error}")))?;
            options.replace(&format!("tier.store={}", location.display()));
        }
        Ok(options)
    }
}

async fn fill(
    context: &mut Context,
    source: &OpenStore,
    found: &SourceTopic,
    store: OpenStore,
    topic: &TopicMetadata,
) -> CommandResult<Vec<RestoredPartition>> {
    let target = TargetTopic::new(context, store, topic)?;
    let progress = Progress::bytes("Copying segments");
    progress.set(0, found.plans.values().map(Plan::bytes).sum());
    let no_plan = Plan::default();
    let copies = stream::iter(&target.partitions).map(|&partition| {
        let plan = found.plans.get(&partition.index).unwrap_or(&no_plan);
        PartitionCopy { source, target: &target, progress: &progress, partition, plan }.run()
    });
    let mut partitions: Vec<_> = copies.buffer_unordered(LOGS_MAX).try_collect().await?;
    drop(progress);
    partitions.sort_by_key(|restored| restored.partition);
    context.work("Waiting for the leaders", |cluster| topic::open_when_readable(cluster, &topic.name, &partitions))?;
    Ok(partitions)
}
