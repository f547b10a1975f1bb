//! Deletes and trims topics. A request names the topic and the offsets that the user has confirmed, and loses no more.

use super::call::{Answer, Call, parse_json};
use super::list::ITEMS_MAX;
use super::place::{PartitionOffset, Place, Time, chosen_partitions, time_of};
use crate::failure::Failure;
use admin_client::TrimPlan;
use base::{SortedMap, Uuid};
use client::{Cluster, SeekPosition, TopicMetadata, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    topic: String,
    id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Planning {
    topic: String,
    partition: Option<i32>,
    before: String,
    offset: Option<String>,
    time: Option<Time>,
    utc_offset: Option<i16>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Trimming {
    topic: String,
    id: String,
    cuts: Vec<PartitionOffset>,
}

fn users_topic(cluster: &mut Cluster, name: &str) -> Result<TopicMetadata, Failure> {
    let topic = cluster.topic(name)?;
    if topic.is_internal {
        return Err(Failure::Invalid(format!("The cluster keeps its own state in {name}, so the console leaves it.")));
    }
    Ok(topic)
}

/// Only a cluster without topic ids may get no `id`.
fn ensure_same_topic(cluster: &mut Cluster, name: &str, id: Option<&str>) -> Result<(), Failure> {
    let present = users_topic(cluster, name)?.id;
    match id.map_or(present == Uuid(0), |id| present.to_string() == id) {
        true => Ok(()),
        false => Err(Failure::Invalid("The topic was deleted and created again. Look at it anew.".into())),
    }
}

pub(super) fn delete_topic(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Deletion { topic, id } = parse_json(call.body)?;
    ensure_same_topic(cluster, &topic, id.as_deref())?;
    admin_client::remove_topic(cluster, &topic)?;
    Ok(json!({}))
}

pub(super) fn plan_trim(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Planning { topic, partition, before, offset, time, utc_offset } = parse_json(call.body)?;
    let before = Place { kind: &before, offset: offset.as_deref(), time: time.as_ref(), utc_offset }.past_position()?;
    let topic = users_topic(cluster, &topic)?;
    let partitions = chosen_partitions(&topic, partition)?;
    if matches!(before, SeekPosition::Offset(_)) && partitions.len() > 1 {
        return Err(Failure::Invalid("Each partition has its own offsets. Name a partition.".into()));
    }
    let plan = TrimPlan::new(cluster, &partitions, before)?;
    if let Some((key, end)) = plan.overshot() {
        let partition = key.partition;
        return Err(Failure::Invalid(format!(
            "Partition {partition} ends at offset {end}. Choose the end to empty it."
        )));
    }
    let cuts = plan.cuts();
    let items = cuts.iter().take(ITEMS_MAX).map(|(key, new)| {
        let old = plan.partitions[key];
        json!({
            "partition": key.partition,
            "old": old.start.to_string(),
            "new": new.to_string(),
            "end": old.end.to_string(),
        })
    });
    let all = cuts.iter().map(|(key, offset)| json!({ "partition": key.partition, "offset": offset.to_string() }));
    Ok(json!({
        "id": topic.id.to_string(),
        "records": plan.records_max(),
        "time": time_of(before),
        "total": cuts.len(),
        "items": items.collect::<Value>(),
        "cuts": all.collect::<Value>(),
    }))
}

pub(super) fn trim(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Trimming { topic, id, cuts } = parse_json(call.body)?;
    let cuts = cuts.iter().map(|cut| Ok((TopicPartition::new(&topic, cut.partition), cut.offset()?)));
    let cuts = cuts.collect::<Result<SortedMap<_, _>, Failure>>()?;
    ensure_same_topic(cluster, &topic, Some(&id))?;
    let results = admin_client::apply_cuts(cluster, &cuts);
    let trimmed = results.values().filter(|result| result.is_ok()).count();
    match results.into_values().find_map(Result::err) {
        None => Ok(json!({})),
        Some(error) if trimmed == 0 => Err(error.into()),
        Some(error) => Err(error.with_advice(&format!("{trimmed} of {} partitions are trimmed", cuts.len())).into()),
    }
}
