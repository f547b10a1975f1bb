//! What coordinators know: groups with their offsets, and open transactions.

use super::call::{Answer, Call, exact, parse_json};
use super::list::{ITEMS_MAX, Item, ListQuery, SortKey};
use super::place::{Place, Time, time_of};
use crate::failure::Failure;
use admin_client::{Group, GroupOffset, GroupSummary, PartitionsByName, Seek, SeekTarget, Transaction};
use client::Cluster;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    group: String,
    topic: Option<String>,
    partition: Option<i32>,
    to: String,
    offset: Option<String>,
    time: Option<Time>,
    utc_offset: Option<i16>,
    dry_run: Option<bool>,
}

/// Describes only the groups of the page.
pub(super) fn list(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let query: ListQuery = call.query()?;
    let mut groups = admin_client::list_groups(cluster)?;
    if query.sorts_by("lag") {
        admin_client::add_lags(cluster, &mut groups)?;
    }
    let mut page = query.page(&groups);
    let items = page["items"].as_array_mut().expect("a page has items");
    let described =
        admin_client::describe_groups(cluster, &Vec::from_iter(items.iter().filter_map(|item| item["name"].as_str())))?;
    for item in items {
        if let Some(Ok(group)) = item["name"].as_str().and_then(|name| described.get(name)) {
            *item = summary(group);
        }
    }
    Ok(page)
}

pub(super) fn describe(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let group = admin_client::group_details(cluster, &call.name()?)?;
    let members = group.members.iter().map(|member| {
        let mut shown = json!(member);
        shown["assignment"] = by_topic(&member.assignment);
        shown
    });
    let topics = group.offsets.chunk_by(|a, b| a.topic == b.topic);
    let topics = topics.map(|offsets| json!({ "topic": offsets[0].topic, "lag": admin_client::total_lag(offsets) }));
    Ok(json!({
        "group": summary(&group),
        "members": members.collect::<Value>(),
        "topics": topics.collect::<Value>(),
        "offsets": call.query::<ListQuery>()?.page(&group.offsets),
    }))
}

pub(super) fn seek(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let asked: Move = parse_json(call.body)?;
    if asked.partition.is_some() && asked.topic.is_none() {
        return Err(Failure::Invalid("Name the topic of this partition.".into()));
    }
    let time = asked.time.as_ref();
    let place = Place { kind: &asked.to, offset: asked.offset.as_deref(), time, utc_offset: asked.utc_offset };
    let position = if matches!(time, Some(Time::Typed(_))) { place.past_position()? } else { place.position()? };
    let plan = admin_client::plan_seek(
        cluster,
        &Seek {
            group: asked.group,
            target: SeekTarget::To(position),
            topics: asked.topic.into_iter().map(|topic| (topic, asked.partition.into_iter().collect())).collect(),
            create: None,
        },
    )?;
    if asked.dry_run != Some(true) {
        admin_client::apply_seek(cluster, &plan)?;
    }
    let items = plan.offsets.iter().take(ITEMS_MAX).map(|moved| {
        json!({
            "topic": moved.topic,
            "partition": moved.partition,
            "old": exact(moved.old_offset),
            "new": moved.new_offset.to_string(),
        })
    });
    Ok(json!({
        "total": plan.offsets.len(),
        "items": items.collect::<Value>(),
        "active_members": plan.member_count,
        "time": time_of(position),
    }))
}

pub(super) fn transactions(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    Ok(call.query::<ListQuery>()?.page(&admin_client::open_transactions(cluster)?))
}

fn summary(Group { name, kind, state, members, lag, .. }: &Group) -> Value {
    json!({ "name": name, "kind": kind, "state": state, "members": members.len(), "lag": lag })
}

fn by_topic(partitions: &PartitionsByName) -> Value {
    partitions.iter().map(|(topic, partitions)| json!({ "topic": topic, "partitions": partitions })).collect()
}

impl Item for GroupSummary {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "kind" => SortKey::Text(self.kind.to_string()),
            "state" => self.state.clone().map_or(SortKey::None, SortKey::Text),
            "lag" => SortKey::number(self.lag),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        let state = self.state.as_deref().unwrap_or("Unknown");
        json!({ "name": self.name, "kind": self.kind, "state": state, "members": null, "lag": self.lag })
    }
}

impl Item for GroupOffset {
    fn name(&self) -> String {
        self.topic.clone()
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "partition" => SortKey::Number(self.partition.into()),
            "lag" => SortKey::number(self.lag),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        json!({
            "topic": self.topic,
            "partition": self.partition,
            "offset": exact(self.offset),
            "end": exact(self.end_offset),
            "lag": self.lag,
            "member_id": (!self.members.is_empty()).then(|| self.members.join(", ")),
        })
    }
}

impl Item for Transaction {
    fn name(&self) -> String {
        self.transactional_id.clone()
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "transactional_id" => SortKey::Text(self.name()),
            "state" => SortKey::Text(self.state.clone()),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        let mut topics = PartitionsByName::new();
        for written in &self.partitions {
            topics.entry(written.topic.clone()).or_default().insert(written.partition);
        }
        json!({
            "transactional_id": self.transactional_id,
            "producer_id": self.producer_id.to_string(),
            "state": self.state,
            "started": self.start_time,
            "timeout_ms": self.timeout_ms,
            "topics": by_topic(&topics),
        })
    }
}
