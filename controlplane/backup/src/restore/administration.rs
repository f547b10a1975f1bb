//! Restores the quotas and the settings outside topics, in a new cluster. What the cluster has already set stays.

use super::brokers::Brokers;
use super::report::Report;
use super::trial::{Settings, accepted_settings};
use crate::format::point::{Administration, SettingValues};
use admin_client::{
    Effect, EntityQuota, SettingChange, SettingEntry, SettingsOwner, change_many_settings, describe_many_settings,
    list_quotas, set_quotas,
};
use base::SortedMap;
use client::{ClientError, ClientResult, Cluster, ErrorKind, Target};
use settings::TopicBounds;

/// A setting of brokers with one of these in its name is about the hosts of the source, and could cut the new ones off.
const OF_HOSTS: [&str; 8] = ["listener", "ssl.", "sasl.", "principal.", "reporters", "dirs", "throttled", "providers"];

#[derive(Default)]
pub(super) struct AdministrationPlan<'a> {
    quotas: Vec<EntityQuota>,
    settings: Vec<(SettingsOwner<'a>, Settings)>,
}

impl<'a> AdministrationPlan<'a> {
    /// Unless the cluster is new, the plan is empty, and the report lists what the cluster lacks.
    pub fn make(
        cluster: &mut Cluster,
        stored: &'a Administration,
        brokers: &Brokers,
        is_new: bool,
        report: &mut Report,
    ) -> ClientResult<AdministrationPlan<'a>> {
        let mut plan = AdministrationPlan::default();
        plan.add_quotas(cluster, &stored.quotas, report)?;
        // A policy would refuse the topics that are older than its bounds.
        let is_left_out = |name: &str| OF_HOSTS.iter().any(|it| name.contains(it)) || TopicBounds::has_setting(name);
        let (left_out, of_cluster): (SettingValues, SettingValues) =
            stored.cluster_settings.clone().into_iter().partition(|(name, _)| is_left_out(name));
        report.set_again.extend(left_out.iter().map(|(name, value)| format!("{name}={value} for all brokers")));
        for (node, settings) in &stored.node_settings {
            report.set_again.extend(settings.iter().map(|(name, value)| format!("{name}={value} for node {node}")));
        }
        let mut all = vec![(SettingsOwner::Cluster, &of_cluster)];
        all.extend(stored.group_settings.iter().map(|(name, values)| (SettingsOwner::Group(name), values)));
        all.extend(stored.subscriptions.iter().map(|(name, values)| (SettingsOwner::Subscription(name), values)));
        let owners: Vec<_> = all.iter().map(|(owner, _)| *owner).collect();
        describe_many_settings(cluster, Target::Any, &owners, None, |index, existing| {
            let (owner, values) = all[index];
            plan.settings.push((owner, missing_settings(owner, values, &existing?, brokers, report)));
            Ok(())
        })?;
        if !is_new {
            report.left_out.extend(plan.describe());
            return Ok(AdministrationPlan::default());
        }
        plan.drop_refused_settings(cluster, report)?;
        report.changes.extend(plan.describe());
        report.quotas = plan.quotas.len();
        report.settings = plan.settings.iter().map(|(_, settings)| settings.len()).sum();
        Ok(plan)
    }

    /// The settings that all brokers get.
    pub fn of_cluster(&self) -> &[(String, String)] {
        self.settings.iter().find(|(owner, _)| *owner == SettingsOwner::Cluster).map_or(&[], |(_, settings)| settings)
    }

    fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for quota in &self.quotas {
            let entity = entity_of(quota);
            lines.extend(quota.limits.iter().map(|(name, limit)| format!("the quota {name}={limit} for {entity}")));
        }
        for (owner, settings) in &self.settings {
            lines.extend(settings.iter().map(|(name, value)| format!("{name}={value} for {}", name_of(*owner))));
        }
        lines
    }

    fn add_quotas(&mut self, cluster: &mut Cluster, stored: &[EntityQuota], report: &mut Report) -> ClientResult<()> {
        let existing: SortedMap<_, _> = list_quotas(cluster)?.into_iter().map(|it| (it.entity, it.limits)).collect();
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

    /// A setting that the cluster refuses does not stop a restore.
    fn drop_refused_settings(&mut self, cluster: &mut Cluster, report: &mut Report) -> ClientResult<()> {
        if refusal(send(cluster, &self.settings, Effect::Validate))?.is_none() {
            return Ok(());
        }
        for (owner, settings) in &mut self.settings {
            let verdict = accepted_settings(std::mem::take(settings), |tried| {
                refusal(send(cluster, &[(*owner, tried.to_vec())], Effect::Validate))
            })?;
            for ((name, value), error) in verdict.refused {
                report.set_again.push(format!("{name}={value} for {} ({error})", name_of(*owner)));
            }
            *settings = verdict.accepted;
        }
        Ok(())
    }

    pub fn restore_settings(&self, cluster: &mut Cluster) -> ClientResult<()> {
        send(cluster, &self.settings, Effect::Apply)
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

fn name_of(owner: SettingsOwner<'_>) -> String {
    match owner {
        SettingsOwner::Cluster => "all brokers".to_owned(),
        SettingsOwner::Subscription(name) => format!("the subscription {name}"),
        owner => owner.subject().to_string(),
    }
}

/// A setting of all brokers would override their files, so it is missing only if no broker has configured it.
fn missing_settings(
    owner: SettingsOwner<'_>,
    stored: &SettingValues,
    existing: &[SettingEntry],
    brokers: &Brokers,
    report: &mut Report,
) -> Settings {
    let mut missing = Vec::new();
    for (name, value) in stored {
        let own = existing.iter().find(|entry| entry.name == *name && entry.source == owner.source());
        match own.or_else(|| brokers.configured(name).filter(|_| owner == SettingsOwner::Cluster)) {
            None => missing.push((name.clone(), value.clone())),
            Some(entry) if entry.name == *name && entry.value.as_ref() == Some(value) => {}
            Some(entry) => report.notes.push(format!(
                "{} of {} keeps its value, and the source had {name}={value}",
                entry.name,
                name_of(owner)
            )),
        }
    }
    missing
}

fn send(cluster: &mut Cluster, all: &[(SettingsOwner<'_>, Settings)], effect: Effect) -> ClientResult<()> {
    let change = |(name, value): &(String, String)| SettingChange { name: name.clone(), value: Some(value.clone()) };
    let changes: Vec<Vec<_>> = all.iter().map(|(_, settings)| settings.iter().map(change).collect()).collect();
    let all = all.iter().zip(&changes).filter(|(_, changes)| !changes.is_empty());
    change_many_settings(cluster, &Vec::from_iter(all.map(|((owner, _), changes)| (*owner, &changes[..]))), effect)
}
