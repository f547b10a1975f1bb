//! `pollux topic list` and `pollux topic describe`.

use crate::admin::context::Context;
use crate::admin::settings::{is_default, settings_table};
use admin_client::{PartitionDescription, RemoteSizes, SettingEntry, TopicSummary};
use std::fmt::Display;
use terminal::{CommandResult, Table, format_size, joined, note, optional};

/// They decide which records a topic keeps, so they are shown even with their defaults.
const MAIN_SETTINGS: [&str; 4] = ["cleanup.policy", "min.insync.replicas", "retention.bytes", "retention.ms"];
/// Only a tiered topic has this line and this column.
const REMOTE_SIZE: &str = "REMOTE-SIZE";

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux topic list
  pollux topic list --json | jq -r '.[].name'")]
pub(super) struct List {
    /// Also list the topics of the cluster itself, such as __consumer_offsets.
    #[arg(long)]
    internal: bool,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux topic describe orders
  pollux topic describe orders --all-settings")]
pub(super) struct Describe {
    /// The name of the topic.
    topic: String,
    /// Also show the settings that have their defaults. JSON always has them.
    #[arg(long)]
    all_settings: bool,
}

impl List {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let mut topics = context.work("Reading the topics", admin_client::list_topics)?;
        topics.retain(|topic| self.internal || !topic.internal);
        context.output.show(&topics, |page| {
            if topics.is_empty() {
                return note("There is no topic that you may see. Create one with `pollux topic create NAME`.");
            }
            let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICAS", "SIZE", "STATE"]);
            for topic in &topics {
                let size = optional(topic.size_bytes.map(format_size));
                table.row(&[&topic.name, &topic.partition_count, &topic.replication_factor, &size, &state(topic)]);
            }
            page.table(table);
        })
    }
}

impl Describe {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let topic = context.work("Reading the topic", |cluster| {
            admin_client::topic_details(cluster, &self.topic).map(|mut topic| {
                RemoteSizes::default().add_to(cluster, &mut topic);
                topic
            })
        })?;
        let is_tiered = topic.tiered == Some(true);
        let is_shown =
            |it: &&SettingEntry| self.all_settings || !is_default(it) || MAIN_SETTINGS.contains(&it.name.as_str());
        context.output.show(&topic, |page| {
            let summary = &topic.summary;
            let facts: &[(&str, &dyn Display)] = &[
                ("TOPIC", &summary.name),
                ("ID", &optional(summary.id.as_ref())),
                ("PARTITIONS", &summary.partition_count),
                ("REPLICAS", &summary.replication_factor),
                ("SIZE", &optional(summary.size_bytes.map(format_size))),
                (REMOTE_SIZE, &optional(topic.remote_size_bytes.map(format_size))),
                ("STATE", &state(summary)),
            ];
            page.facts(&Vec::from_iter(facts.iter().copied().filter(|(title, _)| is_tiered || *title != REMOTE_SIZE)));
            match &topic.settings {
                Some(settings) => page.table(settings_table(settings.iter().filter(is_shown))),
                None => page.line("You lack the right describe-configs, which shows the settings."),
            }
            page.table(partitions_table(&topic.partitions, is_tiered));
        })
    }
}

fn state(topic: &TopicSummary) -> &'static str {
    match (topic.offline_partitions, topic.under_replicated_partitions) {
        (0, 0) => "ok",
        (0, _) => "under-replicated",
        _ => "offline",
    }
}

fn partitions_table(partitions: &[PartitionDescription], is_tiered: bool) -> Table {
    let mut titles = vec!["PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END", "SIZE"];
    titles.extend(is_tiered.then_some(REMOTE_SIZE));
    let mut table = Table::new(&titles);
    for PartitionDescription { metadata, start_offset, end_offset, size_bytes, remote_size_bytes } in partitions {
        let cells: &[&dyn Display] = &[
            &metadata.partition,
            &optional(metadata.leader),
            &joined(&metadata.replicas),
            &joined(&metadata.in_sync_replicas),
            &optional(*start_offset),
            &optional(*end_offset),
            &optional(size_bytes.map(format_size)),
            &optional(remote_size_bytes.map(format_size)),
        ];
        table.row(&cells[..titles.len()]);
    }
    table
}
