//! What a bundle holds. Each part is asked for by itself, so that one failure costs no other part.

use super::archive::Archive;
use super::secrets::hide_setting;
use admin_client::{SettingEntry, SettingsOwner};
use client::{ClientResult, Cluster, Target};
use serde_json::{Value, json};
use std::io;

pub(super) fn collect(cluster: &mut Cluster, archive: &mut Archive) -> io::Result<()> {
    let health = admin_client::check_all_nodes(cluster);
    let nodes = health.as_ref().map(|health| health.nodes.as_slice()).unwrap_or_default();
    let versions =
        nodes.iter().map(|it| json!({ "id": it.id, "product": it.product, "version": it.version, "build": it.build }));
    let versions = json!({ "command": env!("CARGO_PKG_VERSION"), "nodes": versions.collect::<Vec<_>>() });
    archive.add_json("versions.json", Ok(versions))?;
    archive.add_json("nodes.json", health.clone().map(|health| json!(health.nodes)))?;
    archive.add_json("health.json", health.map(|health| json!(health)))?;
    archive.add_json("quorum.json", admin_client::quorum_members(cluster).map(|members| json!(members)))?;
    add_with_gap(archive, "topics.json", topics(cluster))?;
    add_with_gap(archive, "groups.json", groups(cluster))?;
    archive.add_json("moves.json", moves(cluster))?;
    archive.add_json("transactions.json", admin_client::open_transactions(cluster).map(|open| json!(open)))?;
    archive.add_json("quotas.json", admin_client::list_quotas(cluster).map(|quotas| json!(quotas)))?;
    add_with_gap(archive, "clients.json", clients(cluster))?;
    match cluster.metadata(Some(&[])) {
        Ok(metadata) => metadata.brokers.iter().try_for_each(|broker| add_broker(cluster, archive, broker.id)),
        Err(error) => archive.add_text("nodes", Err(error)),
    }
}

/// A part, and why it lacks something.
struct Partial {
    content: Value,
    gap: Option<String>,
}

fn add_with_gap(archive: &mut Archive, name: &str, part: ClientResult<Partial>) -> io::Result<()> {
    let gap = part.as_ref().ok().and_then(|part| part.gap.clone());
    archive.add_json(name, part.map(|part| part.content))?;
    gap.iter().for_each(|reason| archive.note_gap(reason));
    Ok(())
}

fn add_broker(cluster: &mut Cluster, archive: &mut Archive, node: i32) -> io::Result<()> {
    let folder = format!("nodes/{node}");
    let features =
        cluster.within(cluster.detail_time(), |it| admin_client::describe_features(it, client::Target::Node(node)));
    // Any broker that runs answers this. Each further question to a silent one would take the whole timeout.
    if let Some(error) = features.as_ref().err().filter(|error| error.is_retriable()) {
        return archive.add_text(&folder, Err(error.clone()));
    }
    archive.add_json(&format!("{folder}/features.json"), features.map(|features| json!(features)))?;
    let settings = admin_client::describe_settings(cluster, SettingsOwner::Node(node));
    archive.add_json(&format!("{folder}/settings.json"), settings.map(without_secrets))?;
    archive.add_json(
        &format!("{folder}/loggers.json"),
        admin_client::log_levels(cluster, node).map(|levels| json!(levels)),
    )?;
    archive.add_text(&format!("{folder}/metrics.txt"), admin_client::node_metrics(cluster, node))?;
    match admin_client::node_log(cluster, node) {
        Ok(logs) => logs.iter().try_for_each(|log| {
            // The node must not choose a path.
            let process = log.process.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
            archive.add_text(&format!("{folder}/log/{process}.txt"), Ok(log.lines.join("\n") + "\n"))
        }),
        Err(error) => archive.add_text(&format!("{folder}/log"), Err(error)),
    }
}

fn without_secrets(mut settings: Vec<SettingEntry>) -> Value {
    settings.iter_mut().for_each(hide_setting);
    json!(settings)
}

/// Each topic with its partitions, and with the settings that were set for it.
fn topics(cluster: &mut Cluster) -> ClientResult<Partial> {
    let summaries = admin_client::list_topics(cluster)?;
    let metadata = cluster.metadata(None)?;
    let mut topics: Vec<Value> = summaries.iter().map(|summary| json!(summary)).collect();
    for (topic, summary) in topics.iter_mut().zip(&summaries) {
        topic["partitions"] = json!(metadata.topic(&summary.name).ok().map(|found| &found.partitions));
    }
    let owners: Vec<_> = summaries.iter().map(|summary| SettingsOwner::Topic(&summary.name)).collect();
    let mut failure = None;
    let read = admin_client::describe_many_settings(cluster, Target::Any, &owners, None, |index, settings| {
        match settings {
            Ok(mut settings) => {
                settings.retain(|setting| setting.source == "topic");
                topics[index]["settings"] = without_secrets(settings);
            }
            Err(error) => _ = failure.get_or_insert(error),
        }
        Ok(())
    });
    let gap = read.err().or(failure).map(|error| format!("some topics lack their settings: {error}"));
    Ok(Partial { content: topics.into(), gap })
}

/// Each group with its members, offsets and lag. The metadata of commits stays out, because applications fill it.
fn groups(cluster: &mut Cluster) -> ClientResult<Partial> {
    let summaries = admin_client::list_groups(cluster)?;
    let names: Vec<&str> = summaries.iter().map(|summary| summary.name.as_str()).collect();
    let details = admin_client::describe_groups(cluster, &names);
    let mut gap = None;
    let described =
        summaries.iter().map(|summary| match details.as_ref().and_then(|details| details[&summary.name].as_ref()) {
            Ok(group) => json!(group),
            Err(error) => {
                gap.get_or_insert_with(|| format!("some groups lack their members and lag: {error}"));
                json!(summary)
            }
        });
    Ok(Partial { content: described.collect(), gap })
}

fn moves(cluster: &mut Cluster) -> ClientResult<Value> {
    let moves = admin_client::ongoing_moves(cluster)?.into_iter().map(|ongoing| {
        json!({
            "topic": ongoing.change.name.topic.to_string(),
            "partition": ongoing.change.name.index,
            "from": ongoing.change.from,
            "to": ongoing.change.to,
            "size_bytes": ongoing.change.bytes,
            "missing_bytes": ongoing.missing_bytes,
        })
    });
    Ok(moves.collect())
}

fn clients(cluster: &mut Cluster) -> ClientResult<Partial> {
    let survey = admin_client::list_clients(cluster, None, None)?;
    let omitted = (survey.omitted > 0).then(|| format!("{} clients with little traffic are left out", survey.omitted));
    Ok(Partial { content: json!(survey.clients), gap: survey.errors.first().map(ToString::to_string).or(omitted) })
}
