//! Reads the settings, ACLs and quotas of a cluster, and says what it cannot read.

use crate::format::finding::{FindingKind, Findings};
use crate::format::point::{Administration, Point, SettingValues};
use admin_client::{
    SettingEntry, SettingsOwner, describe_many_settings, describe_settings, groups_with_settings, list_acls,
    list_quotas, list_subscriptions, list_users,
};
use base::SortedMap;
use client::{ClientResult, Cluster, ErrorKind, Target};

/// A new cluster may have other defaults. These are about retention, compaction, compression, timestamps and sizes.
const INHERITED: [&str; 22] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
];
/// So many names of users stand in a finding.
const USERS_NAMED_MAX: usize = 1000;

pub(super) fn read_topic_settings(cluster: &mut Cluster, point: &mut Point) -> ClientResult<()> {
    let names: Vec<String> = point.topics.keys().cloned().collect();
    let owners: Vec<SettingsOwner<'_>> = names.iter().map(|name| SettingsOwner::Topic(name)).collect();
    describe_many_settings(cluster, Target::Any, &owners, None, |index, result| {
        let topic = point.topics.get_mut(&names[index]).expect("the name is one of the point's");
        let what = format!("the settings of the topic {}", names[index]);
        if let Some(entries) = readable(result, &what, &mut point.findings)? {
            topic.settings = own_values(&entries, owners[index], &mut point.findings);
            let inherited =
                entries.into_iter().filter(|it| it.source != "topic" && INHERITED.contains(&it.name.as_str()));
            topic.inherited = inherited.filter_map(|entry| Some((entry.name, entry.value?))).collect();
        }
        Ok(())
    })
}

pub(super) fn read_administration(cluster: &mut Cluster, findings: &mut Findings) -> ClientResult<Administration> {
    let mut read = Administration::default();
    let defaults =
        readable(describe_settings(cluster, SettingsOwner::Cluster), "the settings of the brokers", findings)?;
    if let Some(entries) = defaults {
        read.cluster_settings = own_values(&entries, SettingsOwner::Cluster, findings);
        for broker in cluster.metadata(Some(&[]))?.brokers {
            let owner = SettingsOwner::Node(broker.id);
            let values = own_values(&describe_settings(cluster, owner)?, owner, findings);
            read.node_settings.extend((!values.is_empty()).then(|| (broker.id.to_string(), values)));
        }
    }
    let groups = readable(groups_with_settings(cluster), "the settings of groups", findings)?.unwrap_or_default();
    read.group_settings = settings_of(cluster, &groups, |name| SettingsOwner::Group(name), findings)?;
    let subscriptions = readable(list_subscriptions(cluster), "the subscriptions to clients' metrics", findings)?;
    read.subscriptions =
        settings_of(cluster, &subscriptions.unwrap_or_default(), |name| SettingsOwner::Subscription(name), findings)?;
    let acls = list_acls(cluster);
    read.has_authorizer = shows_authorizer(&acls);
    if read.has_authorizer {
        read.acls = readable(acls, "the ACLs", findings)?.into_iter().flatten().collect();
    }
    read.quotas = readable(list_quotas(cluster), "the quotas", findings)?.unwrap_or_default();
    let users = readable(list_users(cluster), "the names of the users", findings)?.unwrap_or_default();
    if !users.is_empty() {
        let names: Vec<&str> = users.iter().take(USERS_NAMED_MAX).map(|user| user.name.as_str()).collect();
        let more = if users.len() > names.len() { ", and more" } else { "" };
        let text = format!(
            "the passwords of these users are missing, because no broker tells them: {}{more}",
            names.join(", ")
        );
        findings.add(FindingKind::Unreadable, text);
    }
    Ok(read)
}

pub(super) fn shows_authorizer<T>(acls: &ClientResult<T>) -> bool {
    !acls.as_ref().is_err_and(|error| error.code() == Some(wire::ErrorCode::SecurityDisabled))
}

fn settings_of(
    cluster: &mut Cluster,
    names: &[String],
    owner: fn(&str) -> SettingsOwner<'_>,
    findings: &mut Findings,
) -> ClientResult<SortedMap<String, SettingValues>> {
    let owners: Vec<SettingsOwner<'_>> = names.iter().map(|name| owner(name)).collect();
    let mut settings = SortedMap::new();
    describe_many_settings(cluster, Target::Any, &owners, None, |index, result| {
        let entries = readable(result, &format!("the settings of {}", names[index]), findings)?;
        let values = own_values(&entries.unwrap_or_default(), owners[index], findings);
        settings.extend((!values.is_empty()).then(|| (names[index].clone(), values)));
        Ok(())
    })?;
    Ok(settings)
}

/// The settings that were set for this owner.
fn own_values(entries: &[SettingEntry], owner: SettingsOwner<'_>, findings: &mut Findings) -> SettingValues {
    let mut values = SettingValues::new();
    let is_lasting = |entry: &&SettingEntry| !settings::is_maintenance_setting(&entry.name);
    for entry in entries.iter().filter(|entry| entry.source == owner.source()).filter(is_lasting) {
        match &entry.value {
            Some(value) => _ = values.insert(entry.name.clone(), value.clone()),
            None => {
                let text =
                    format!("the setting {} of {} is missing, because it is secret", entry.name, owner.subject());
                findings.add(FindingKind::Unreadable, text);
            }
        }
    }
    values
}

/// `None` if the user lacks the right or the cluster the request. That is a finding, and any other failure an error.
fn readable<T>(result: ClientResult<T>, what: &str, findings: &mut Findings) -> ClientResult<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::Denied | ErrorKind::Unsupported) => {
            findings.add(FindingKind::Unreadable, format!("{what} are missing: {error}"));
            Ok(None)
        }
        result => result.map(Some),
    }
}
