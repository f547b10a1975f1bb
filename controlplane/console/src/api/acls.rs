//! Lists, creates and deletes ACLs.

use super::call::{Answer, Call, parse_json};
use super::list::{Item, ListQuery, SortKey};
use crate::failure::Failure;
use admin_client::{Acl, AclAction, AclMistake, AclSelection, CLUSTER_ACL_NAME, ResourceType};
use base::SortedSet;
use clap::ValueEnum;
use client::{ClientError, Cluster, ErrorKind};
use serde::Deserialize;
use serde_json::{Value, json};

/// Each resource becomes an ACL for each operation.
const RESOURCES_MAX: usize = 1000;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Grant {
    principal: String,
    resources: Vec<Resource>,
    prefixed: bool,
    producer: bool,
    consumer: bool,
    operations: SortedSet<AclAction>,
    deny: bool,
    host: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Resource {
    kind: ResourceType,
    #[serde(default)]
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    acls: Vec<Acl>,
}

impl Resource {
    fn parse(self) -> Result<(ResourceType, String), Failure> {
        let name = match self.kind {
            ResourceType::Cluster => CLUSTER_ACL_NAME.to_owned(),
            ResourceType::User => admin_client::parse_token_owner(&self.name).map_err(Failure::invalid)?,
            _ => self.name,
        };
        Ok((self.kind, name))
    }
}

/// A cluster without an authorizer is not away, so the page must not wait for it.
fn explain(error: ClientError) -> Failure {
    if error.kind() == ErrorKind::Unsupported { Failure::Disabled(Failure::sentence(error)) } else { error.into() }
}

pub(super) fn list(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let acls = Vec::from_iter(admin_client::list_acls(cluster).map_err(explain)?);
    let mut page = call.query::<ListQuery>()?.page(&acls);
    for kind in ResourceType::value_variants() {
        let operations = AclAction::value_variants().iter().filter(|operation| operation.applies_to(*kind));
        page["operations"][kind.name()] = operations.map(|operation| operation.name()).collect();
    }
    Ok(page)
}

pub(super) fn create(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Grant { principal, resources, prefixed, producer, consumer, operations, deny, host } = parse_json(call.body)?;
    if resources.len() > RESOURCES_MAX {
        return Err(Failure::Invalid(format!("Name at most {RESOURCES_MAX} resources at once.")));
    }
    if deny && (producer || consumer) {
        return Err(Failure::Invalid("Name each operation that you deny.".into()));
    }
    let selection = AclSelection {
        principals: vec![admin_client::parse_principal(&principal).map_err(Failure::invalid)?],
        resources: resources.into_iter().map(Resource::parse).collect::<Result<_, _>>()?,
        prefixed,
        producer,
        consumer,
        operations: operations.into_iter().collect(),
        deny,
        hosts: host.into_iter().collect(),
    };
    let acls = selection.new_acls().map_err(|mistake| {
        let advice = match mistake {
            AclMistake::Incomplete => "; choose a resource and at least one operation",
            AclMistake::HostName => "; write an IP address or a network",
            AclMistake::PartialWildcard => "; write a prefix without it, and mark the name as a prefix",
            _ => "",
        };
        Failure::invalid(format!("{mistake}{advice}"))
    })?;
    admin_client::add_acls(cluster, &acls).map_err(explain)?;
    Ok(json!({ "acls": acls }))
}

pub(super) fn delete(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Deletion { acls } = parse_json(call.body)?;
    admin_client::remove_acls(cluster, &acls).map_err(explain)?;
    Ok(json!({}))
}

impl Item for Acl {
    fn name(&self) -> String {
        format!("{}\n{}", self.principal, self.resource_name)
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "resource" => SortKey::Text(format!("{} {}", self.resource_type.name(), self.resource_name)),
            "operation" => SortKey::Text(self.operation.name().to_owned()),
            "permission" => SortKey::Text(self.permission.name().to_owned()),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        json!(self)
    }
}
