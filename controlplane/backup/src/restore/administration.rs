//! Restores the ACLs, the quotas and the settings outside topics. What the cluster has already set stays.

use super::report::Report;
use crate::format::point::{Administration, SettingValues};
use client::{
    Acl, ClientError, ClientResult, Cluster, EntityQuota, ErrorKind, SettingChange, SettingsOwner, add_acls,
    change_settings, describe_settings, list_acls, list_quotas, set_quotas,
};
use settings::TopicBounds;
use std::collections::BTreeMap;
use wire::ErrorCode;

/// A setting of brokers with one of these in its name is about the hosts of the source, and could cut the new ones off.
const OF_HOSTS: [&str; 8] = ["listener", "ssl.", "sasl.", "principal.", "reporters", "dirs", "throttled", "providers"];

#[derive(Default)]
pub(super) struct AdministrationPlan<'a> {
    acls: Vec<Acl>,
    quotas: Vec<EntityQuota>,
    settings: Vec<(SettingsOwner<'a>, Vec<SettingChange>)>,
}

impl<'a> AdministrationPlan<'a> {
    pub fn make(
        cluster: &mut Cluster,
        stored: &'a Administration,
        report: &mut Report,
    ) -> ClientResult<AdministrationPlan<'a>> {
        let mut plan = AdministrationPlan::default();
        match list_acls(cluster) {
            _ if stored.acls.is_empty() => {}
            Ok(existing) => plan.acls = stored.acls.iter().filter(|acl| !existing.contains(acl)).cloned().collect(),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => report.set_again.push(format!(
                "{} ACLs, because this cluster has no authorizer and lets everybody read the restored records",
                stored.acls.len()
            )),
            Err(error) => return Err(error),
        }
        plan.add_quotas(cluster, &stored.quotas, report)?;
        // A policy would refuse the topics that are older than its bounds.
        let is_left_out = |name: &str| OF_HOSTS.iter().any(|it| name.contains(it)) || TopicBounds::has_setting(name);
        let (left_out, of_cluster): (SettingValues, SettingValues) =
            stored.cluster_settings.clone().into_iter().partition(|(name, _)| is_left_out(name));
        report.set_again.extend(left_out.iter().map(|(name, value)| format!("{name}={value} for all brokers")));
        for (node, settings) in &stored.node_settings {
            report.set_again.extend(settings.iter().map(|(name, value)| format!("{name}={value} for node {node}")));
        }
        plan.add_settings(cluster, SettingsOwner::Cluster, &of_cluster, report)?;
        for (name, settings) in &stored.group_settings {
            plan.add_settings(cluster, SettingsOwner::Group(name), settings, report)?;
        }
        for (name, settings) in &stored.subscriptions {
            plan.add_settings(cluster, SettingsOwner::Subscription(name), settings, report)?;
        }
        report.acls = plan.acls.len();
        report.quotas = plan.quotas.len();
        report.settings = plan.settings.iter().map(|(_, changes)| changes.len()).sum();
        Ok(plan)
    }

    fn add_quotas(&mut self, cluster: &mut Cluster, stored: &[EntityQuota], report: &mut Report) -> ClientResult<()> {
        let existing: BTreeMap<_, _> = list_quotas(cluster)?.into_iter().map(|it| (it.entity, it.limits)).collect();
        for mut quota in stored.iter().cloned() {
            for (name, limit) in existing.get(&quota.entity).into_iter().flatten() {
                if quota.limits.remove(name).is_some_and(|stored| stored != *limit) {
                    report.notes.push(format!("the quota {name} of {} keeps its value {limit}", entity_of(&quota)));
                }
            }
            self.quotas.extend((!quota.limits.is_empty()).then_some(quota));
        }
        Ok(())
    }

    fn add_settings(
        &mut self,
        cluster: &mut Cluster,
        owner: SettingsOwner<'a>,
        stored: &SettingValues,
        report: &mut Report,
    ) -> ClientResult<()> {
        let existing = if stored.is_empty() { Vec::new() } else { describe_settings(cluster, owner)? };
        let mut changes = Vec::new();
        for (name, value) in stored {
            match existing.iter().find(|entry| entry.name == *name && entry.source == owner.source()) {
                None => changes.push(SettingChange { name: name.clone(), value: Some(value.clone()) }),
                Some(entry) if entry.value.as_ref() == Some(value) => {}
                Some(_) => report.notes.push(format!("{name} of {} keeps its value, and was {value}", owner.subject())),
            }
        }
        self.settings.extend((!changes.is_empty()).then_some((owner, changes)));
        Ok(())
    }

    /// A setting that the cluster refuses does not stop a restore. An ACL does.
    pub fn restore_rules(&self, cluster: &mut Cluster, report: &mut Report) -> ClientResult<()> {
        if !self.acls.is_empty() {
            // The first ACL of a resource may shut out those who have none. A right to the cluster is needed until the end.
            let (of_cluster, others): (Vec<Acl>, Vec<Acl>) =
                self.acls.iter().cloned().partition(|acl| acl.resource_type == client::ResourceType::Cluster);
            add_acls(cluster, &[others, of_cluster].concat())?;
        }
        for (owner, changes) in &self.settings {
            if refusal(change_settings(cluster, *owner, changes))?.is_none() {
                continue;
            }
            for change in changes {
                if let Some(error) = refusal(change_settings(cluster, *owner, std::slice::from_ref(change)))? {
                    let value = change.value.as_deref().unwrap_or_default();
                    report.set_again.push(format!("{}={value} ({error})", change.name));
                }
            }
        }
        Ok(())
    }

    pub fn restore_quotas(&self, cluster: &mut Cluster, report: &mut Report) -> ClientResult<()> {
        if refusal(set_quotas(cluster, &self.quotas))?.is_some() {
            for quota in &self.quotas {
                if let Some(error) = refusal(set_quotas(cluster, std::slice::from_ref(quota)))? {
                    report.set_again.push(format!("the quotas {:?} of {} ({error})", quota.limits, entity_of(quota)));
                }
            }
        }
        Ok(())
    }
}

/// The error, if the cluster has refused the change for good.
fn refusal(result: ClientResult<()>) -> ClientResult<Option<ClientError>> {
    match result {
        Err(error) if error.kind() == ErrorKind::Refused && !error.is_retriable() => Ok(Some(error)),
        result => result.map(|()| None),
    }
}

fn entity_of(quota: &EntityQuota) -> String {
    let parts = quota.entity.iter().map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(" and ")
}
