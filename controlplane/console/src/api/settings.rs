//! The settings of topics, nodes and groups.

use super::call::{Answer, Call, parse_json};
use crate::failure::Failure;
use admin_client::{SettingChange, SettingsOwner};
use client::Cluster;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Owner {
    kind: String,
    name: String,
}

#[derive(Deserialize)]
struct Change {
    key: String,
    value: Option<String>,
}

impl Owner {
    fn parse(&self) -> Result<SettingsOwner<'_>, Failure> {
        match (self.kind.as_str(), self.name.parse()) {
            ("topic", _) => Ok(SettingsOwner::Topic(&self.name)),
            ("group", _) => Ok(SettingsOwner::Group(&self.name)),
            ("node", Ok(id)) => Ok(SettingsOwner::Node(id)),
            _ => Err(Failure::Invalid("Name a topic, a group, or the id of a node.".into())),
        }
    }

    /// The client would wait for a missing node until its timeout.
    fn find(&self, cluster: &mut Cluster) -> Result<SettingsOwner<'_>, Failure> {
        match self.parse()? {
            SettingsOwner::Node(id) if cluster.metadata(Some(&[]))?.brokers.iter().all(|broker| broker.id != id) => {
                Err(Failure::NotFound(format!("Node {id} is no running broker.")))
            }
            owner => Ok(owner),
        }
    }
}

pub(super) fn list(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let owner: Owner = call.query()?;
    let owner = owner.find(cluster)?;
    let settings = admin_client::describe_settings(cluster, owner)?.into_iter().map(|setting| {
        let mut shown = json!(setting);
        shown["is_default"] = (setting.source != owner.source()).into();
        shown
    });
    Ok(json!({ "settings": settings.collect::<Value>() }))
}

pub(super) fn change(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let owner: Owner = parse_json(call.body)?;
    let owner = owner.find(cluster)?;
    let Change { key, value } = parse_json(call.body)?;
    let value = value.map(|value| commands::without_unit(&key, &value));
    admin_client::change_settings(cluster, owner, &[SettingChange { name: key, value }])?;
    Ok(json!({}))
}
