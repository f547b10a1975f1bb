//! Reads and changes the settings of topics and brokers, which Kafka's protocol calls configs.

use crate::spelling::misspelt_setting;
use crate::spreading::await_spreading;
use base::SortedMap;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check, only_entry};
use serde::Serialize;
use settings::Scope;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};
use wire::{ErrorCode, KafkaString};

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const SUBSCRIPTION_RESOURCE: i8 = 16;
const GROUP_RESOURCE: i8 = 32;
/// A response has about 2 KiB for each owner.
const OWNERS_PER_REQUEST_MAX: usize = 200;
const MIN_ISR: &str = "min.insync.replicas";
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsOwner<'a> {
    Topic(&'a str),
    Group(&'a str),
    /// A subscription to the metrics of clients.
    Subscription(&'a str),
    Node(i32),
    /// The defaults of all brokers. It has only the settings that were set for it.
    Cluster,
}

#[derive(Clone, Debug, Serialize)]
pub struct SettingEntry {
    pub name: String,
    /// `None` if it is sensitive or has no value.
    pub value: Option<String>,
    /// Where the value was set: `topic`, `group`, `subscription`, `node`, `cluster`, `static` (at the start), `default`
    /// or `unknown`.
    pub source: &'static str,
    /// The value that would hold without the one from `source`, if the broker tells it.
    pub fallback: Option<String>,
    pub read_only: bool,
    pub sensitive: bool,
}

/// It has no `Debug`, because the value may be a password.
#[derive(Clone)]
pub struct SettingChange {
    pub name: String,
    /// `None` resets the setting.
    pub value: Option<String>,
}

/// Whether the cluster makes a change, or only checks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Apply,
    Validate,
}

impl<'a> SettingsOwner<'a> {
    /// The `source` of the settings that were set for this owner.
    pub fn source(self) -> &'static str {
        match self {
            SettingsOwner::Topic(_) => "topic",
            SettingsOwner::Group(_) => "group",
            SettingsOwner::Subscription(_) => "subscription",
            SettingsOwner::Node(_) => "node",
            SettingsOwner::Cluster => "cluster",
        }
    }

    pub fn subject(self) -> Subject<'a> {
        match self {
            SettingsOwner::Topic(name) => Subject::Topic(name),
            SettingsOwner::Group(name) => Subject::Group(name),
            SettingsOwner::Node(id) => Subject::Node(id),
            SettingsOwner::Subscription(_) | SettingsOwner::Cluster => Subject::Cluster,
        }
    }

    fn resource(self) -> (i8, KafkaString) {
        match self {
            SettingsOwner::Topic(name) => (TOPIC_RESOURCE, name.into()),
            SettingsOwner::Group(name) => (GROUP_RESOURCE, name.into()),
            SettingsOwner::Subscription(name) => (SUBSCRIPTION_RESOURCE, name.into()),
            SettingsOwner::Node(id) => (BROKER_RESOURCE, id.to_string().into()),
            SettingsOwner::Cluster => (BROKER_RESOURCE, KafkaString::default()),
        }
    }

    /// If a broker has refused the settings with these names, looks for a misspelt one.
    pub(super) fn suggest_setting<'n>(self, error: ClientError, names: impl Iterator<Item = &'n str>) -> ClientError {
        let scope = match self {
            _ if error.code() != Some(ErrorCode::InvalidConfig) => return error,
            SettingsOwner::Topic(_) => Scope::Topic,
            SettingsOwner::Group(_) => Scope::Group,
            // A broker takes any name for itself.
            SettingsOwner::Subscription(_) | SettingsOwner::Node(_) | SettingsOwner::Cluster => return error,
        };
        match misspelt_setting(scope, names) {
            Some(question) => error.with_advice(&question),
            None => error,
        }
    }

    /// Only a node itself serves its settings.
    fn target(self, otherwise: Target<'_>) -> Target<'_> {
        if let SettingsOwner::Node(id) = self { Target::Node(id) } else { otherwise }
    }
}

impl SettingEntry {
    pub(crate) fn read(found: &DescribeConfigsResourceResult) -> SettingEntry {
        let shown = |value: &Option<KafkaString>| value.as_deref().filter(|_| !found.is_sensitive).map(str::to_owned);
        let next = found.synonyms.iter().find(|synonym| synonym.source != found.config_source);
        // A synonym such as log.retention.hours has another unit.
        let next = next.filter(|synonym| synonym.name.ends_with(".ms") == found.name.ends_with(".ms"));
        SettingEntry {
            name: found.name.to_string(),
            value: shown(&found.value),
            source: match found.config_source {
                1 => "topic",
                2 => "node",
                3 => "cluster",
                4 => "static",
                5 => "default",
                7 => "subscription",
                8 => "group",
                _ => "unknown",
            },
            fallback: next.and_then(|synonym| shown(&synonym.value)),
            read_only: found.read_only,
            sensitive: found.is_sensitive,
        }
    }
}

impl SettingChange {
    fn shows_in(&self, settings: &[SettingEntry], owner: SettingsOwner<'_>) -> bool {
        let own = settings.iter().find(|setting| setting.name == self.name && setting.source == owner.source());
        match (&self.value, own) {
            (Some(wanted), Some(own)) => {
                own.value.as_deref().is_none_or(|value| normalized(value) == normalized(wanted))
            }
            (wanted, own) => wanted.is_none() && own.is_none(),
        }
    }
}

/// The form in which two values are compared. A broker may return a value with other spaces, case or number format.
fn normalized(value: &str) -> String {
    let value = value.replace(' ', "").to_ascii_lowercase();
    value.parse::<f64>().map_or(value, |number| number.to_string())
}

/// Sorted by name.
pub fn describe_settings(cluster: &mut Cluster, owner: SettingsOwner<'_>) -> Result<Vec<SettingEntry>> {
    cluster.retry(|cluster| settings_from(cluster, Target::Any, owner, None))
}

/// The settings of many owners that are no nodes, in their order, and without fallbacks. `names` chooses settings.
pub fn describe_many_settings(
    cluster: &mut Cluster,
    broker: Target<'_>,
    owners: &[SettingsOwner<'_>],
    names: Option<&[&str]>,
    mut each: impl FnMut(usize, Result<Vec<SettingEntry>>) -> Result<()>,
) -> Result<()> {
    for (first, part) in (0..).step_by(OWNERS_PER_REQUEST_MAX).zip(owners.chunks(OWNERS_PER_REQUEST_MAX)) {
        let resources = part.iter().map(|owner| described_resource(*owner, names)).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        let results = cluster.retry(|cluster| cluster.call(broker, 4, &request))?.results;
        let results: SortedMap<_, _> = results.iter().map(|it| ((it.resource_type, &*it.resource_name), it)).collect();
        for (index, owner) in (first..).zip(part) {
            let (kind, name) = owner.resource();
            let result = results.get(&(kind, &*name)).ok_or_else(|| ClientError::unanswered(owner.subject()))?;
            let checked = check(result.error_code, result.error_message.as_deref(), owner.subject());
            each(index, checked.map(|()| result.configs.iter().map(SettingEntry::read).collect()))?;
        }
    }
    Ok(())
}

/// The `min.insync.replicas` of each topic. Leaves out the topics that have been deleted.
pub(super) fn min_isrs<'a>(cluster: &mut Cluster, topics: &[&'a str]) -> Result<SortedMap<&'a str, usize>> {
    let owners: Vec<SettingsOwner<'_>> = topics.iter().map(|name| SettingsOwner::Topic(name)).collect();
    let mut found = SortedMap::new();
    describe_many_settings(cluster, Target::Any, &owners, Some(&[MIN_ISR]), |index, settings| {
        let settings = match settings {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            settings => settings?,
        };
        let value = settings.iter().find(|it| it.name == MIN_ISR).and_then(|it| it.value.as_ref()?.parse().ok());
        found.insert(topics[index], value.ok_or_else(|| ClientError::unanswered(owners[index].subject()))?);
        Ok(())
    })?;
    Ok(found)
}

/// The names of the groups that have settings.
pub fn groups_with_settings(cluster: &mut Cluster) -> Result<Vec<String>> {
    owners_of_kind(cluster, GROUP_RESOURCE)
}

pub fn list_subscriptions(cluster: &mut Cluster) -> Result<Vec<String>> {
    owners_of_kind(cluster, SUBSCRIPTION_RESOURCE)
}

fn owners_of_kind(cluster: &mut Cluster, kind: i8) -> Result<Vec<String>> {
    let request = ListConfigResourcesRequest { resource_types: vec![kind], ..Default::default() };
    cluster.retry(|cluster| {
        let response = cluster.call(Target::Any, 1, &request)?;
        check(response.error_code, None, Subject::Cluster)?;
        Ok(response.config_resources.iter().map(|owner| owner.resource_name.to_string()).collect())
    })
}

/// For a caller that can do without the value. `None` if the node does not tell it soon.
pub(super) fn node_setting(cluster: &mut Cluster, node: i32, name: &str) -> Option<String> {
    let read = |cluster: &mut Cluster| describe_settings(cluster, SettingsOwner::Node(node));
    cluster.within(cluster.detail_time(), read).ok()?.into_iter().find(|setting| setting.name == name)?.value
}

/// Makes all changes or none. Other settings keep their values.
pub fn change_settings(cluster: &mut Cluster, owner: SettingsOwner<'_>, changes: &[SettingChange]) -> Result<()> {
    change_many_settings(cluster, &[(owner, changes)], Effect::Apply)
}

/// Takes few requests for many owners. A node must be the only owner. After an error, other owners may have changed.
pub fn change_many_settings(
    cluster: &mut Cluster,
    all: &[(SettingsOwner<'_>, &[SettingChange])],
    effect: Effect,
) -> Result<()> {
    let validate_only = effect == Effect::Validate;
    for part in all.chunks(OWNERS_PER_REQUEST_MAX) {
        let resources = part.iter().map(|(owner, changes)| altered_resource(*owner, changes)).collect();
        let request = IncrementalAlterConfigsRequest { resources, validate_only, ..Default::default() };
        cluster.retry(|cluster| {
            let results = cluster.call(part[0].0.target(Target::Any), 1, &request)?.responses;
            part.iter().try_for_each(|(owner, changes)| {
                let (kind, name) = owner.resource();
                let result = results.iter().find(|it| it.resource_type == kind && it.resource_name == name);
                let result = result.ok_or_else(|| ClientError::unanswered(owner.subject()))?;
                check(result.error_code, result.error_message.as_deref(), owner.subject())
                    .map_err(|error| owner.suggest_setting(error, changes.iter().map(|change| change.name.as_str())))
            })
        })?;
    }
    // A broker learns of the changes in their order.
    let Some(&(owner, changes)) = all.last().filter(|_| !validate_only) else { return Ok(()) };
    // A broker shows some settings only to a request that names them.
    let names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
    await_spreading(cluster, &|cluster, broker| {
        let settings = settings_from(cluster, broker, owner, Some(&names))?;
        Ok(changes.iter().all(|change| change.shows_in(&settings, owner)))
    });
    Ok(())
}

fn altered_resource(owner: SettingsOwner<'_>, changes: &[SettingChange]) -> AlterConfigsResource {
    let (resource_type, resource_name) = owner.resource();
    let configs = changes.iter().map(|change| AlterableConfig {
        name: change.name.as_str().into(),
        config_operation: if change.value.is_some() { SET } else { DELETE },
        value: change.value.as_deref().map(KafkaString::from),
        ..Default::default()
    });
    AlterConfigsResource { resource_type, resource_name, configs: configs.collect(), ..Default::default() }
}

fn described_resource(owner: SettingsOwner<'_>, names: Option<&[&str]>) -> DescribeConfigsResource {
    let (resource_type, resource_name) = owner.resource();
    let configuration_keys = names.map(|names| names.iter().map(|name| (*name).into()).collect());
    DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() }
}

fn settings_from(
    cluster: &mut Cluster,
    broker: Target<'_>,
    owner: SettingsOwner<'_>,
    names: Option<&[&str]>,
) -> Result<Vec<SettingEntry>> {
    settings_in(cluster.call(owner.target(broker), 4, &settings_request(owner, names))?, owner)
}

pub(super) fn settings_request(owner: SettingsOwner<'_>, names: Option<&[&str]>) -> DescribeConfigsRequest {
    let resources = vec![described_resource(owner, names)];
    DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() }
}

pub(super) fn settings_in(response: DescribeConfigsResponse, owner: SettingsOwner<'_>) -> Result<Vec<SettingEntry>> {
    let result = only_entry(response.results, owner.subject())?;
    check(result.error_code, result.error_message.as_deref(), owner.subject())?;
    let mut settings: Vec<SettingEntry> = result.configs.iter().map(SettingEntry::read).collect();
    settings.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(settings)
}
