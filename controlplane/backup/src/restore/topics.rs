//! Creates the restored topics closed to producers, and opens them at the end.

use super::report::{Report, some_names};
use crate::error::{BackupError, Result};
use crate::format::point::Topic;
use crate::now_ms;
use crate::origin::{FINISHED, Origin, SOURCE, TopicState, value_of};
use client::{
    ClientResult, Cluster, Effect, ErrorKind, NewTopic, SettingChange, SettingsOwner, Target, change_settings,
    create_topic, describe_many_settings, describe_settings, raise_partition_count, validate_topic,
};
use commands::Progress;
use settings::{Catalog, Scope};
use std::collections::BTreeMap;
use wire::ErrorCode;

/// A controller writes at most 10,000 records for one request.
const PARTITIONS_PER_REQUEST_MAX: usize = 9000;
/// These name the brokers of the source.
const THROTTLES: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

pub(super) struct TopicPlan<'a> {
    pub origin: Origin,
    pub stored: &'a Topic,
    pub new: NewTopic,
    pub state: TopicState,
}

impl<'a> TopicPlan<'a> {
    /// Lets the cluster check a new topic. Settings that it refuses are left out and reported.
    pub fn make(
        cluster: &mut Cluster,
        name: &str,
        origin: Origin,
        stored: &'a Topic,
        replicas: i16,
        state: TopicState,
        report: &mut Report,
    ) -> Result<TopicPlan<'a>> {
        let mut new = NewTopic {
            name: name.to_owned(),
            partitions: Some(stored.partitions.len().min(PARTITIONS_PER_REQUEST_MAX) as i32),
            replication_factor: Some(replicas),
            settings: vec![(SOURCE.to_owned(), origin.to_string())],
        };
        if state == TopicState::New {
            let wanted = stored.settings.iter().filter(|(name, _)| ![SOURCE, FINISHED].contains(&name.as_str()));
            let wanted = wanted.filter(|(name, _)| !THROTTLES.contains(&name.as_str()));
            let wanted = wanted.map(|(name, value)| (name.clone(), value.clone())).collect();
            add_accepted_settings(cluster, &mut new, wanted, report)?;
        }
        Ok(TopicPlan { origin, stored, new, state })
    }

    pub fn is_finished(&self) -> bool {
        self.state == TopicState::Restored
    }
}

fn add_accepted_settings(
    cluster: &mut Cluster,
    topic: &mut NewTopic,
    wanted: Vec<(String, String)>,
    report: &mut Report,
) -> Result<()> {
    let mut refusal_of = |topic: &NewTopic, more: &[(String, String)]| {
        let settings = [&topic.settings[..], more].concat();
        match validate_topic(cluster, &NewTopic { settings, ..topic.clone() }) {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(Some(error)),
            result => result.map(|()| None),
        }
    };
    if refusal_of(topic, &wanted)?.is_none() {
        topic.settings.extend(wanted);
        return Ok(());
    }
    if refusal_of(topic, &[])?.is_some() {
        return Err(no_restoring_broker("the controller"));
    }
    // A setting may be valid only together with a later one, so those that fail get a second turn.
    let mut open = wanted;
    for is_last_turn in [false, true] {
        for setting in std::mem::take(&mut open) {
            match refusal_of(topic, std::slice::from_ref(&setting))? {
                None => topic.settings.push(setting),
                Some(_) if !is_last_turn => open.push(setting),
                Some(error) => {
                    let is_known = Catalog::get().find(Scope::Topic, &setting.0).is_some();
                    let reason = if is_known { error.to_string() } else { "Pollux has no such setting".to_owned() };
                    report
                        .set_again
                        .push(format!("{}={} of the topic {} ({reason})", setting.0, setting.1, topic.name));
                }
            }
        }
    }
    Ok(())
}

fn no_restoring_broker(which: &str) -> BackupError {
    let advice = "a restore needs a cluster in which each node is Pollux, of a release that has `pollux backup`";
    BackupError::Refused(format!("{which} cannot take restored records; {advice}"))
}

pub(super) fn create_closed(cluster: &mut Cluster, topics: &[&TopicPlan<'_>]) -> Result<()> {
    let progress = Progress::counting("Creating topics");
    for (done, topic) in topics.iter().enumerate() {
        progress.set(done as u64, topics.len() as u64);
        if topic.state == TopicState::New {
            create_topic(cluster, &topic.new)?;
        }
        let wanted = topic.stored.partitions.len();
        let mut count =
            if wanted > PARTITIONS_PER_REQUEST_MAX { cluster.topic(&topic.new.name)?.partitions.len() } else { wanted };
        while count < wanted {
            count = wanted.min(count + PARTITIONS_PER_REQUEST_MAX);
            raise_partition_count(cluster, &topic.new.name, count as i32, Effect::Apply)?;
        }
    }
    topics.first().map_or(Ok(()), |topic| ensure_brokers_restore(cluster, &topic.new.name))
}

/// Any other broker would give the records new offsets, or let them expire.
fn ensure_brokers_restore(cluster: &mut Cluster, topic: &str) -> Result<()> {
    for broker in cluster.metadata(Some(&[]))?.brokers {
        let mut entries = Vec::new();
        cluster.retry(|cluster| {
            let owner = [SettingsOwner::Topic(topic)];
            let keep = |_, found: ClientResult<_>| found.map(|found| entries = found);
            describe_many_settings(cluster, Target::Node(broker.id), &owner, Some(&[FINISHED]), keep)
                .map_err(|error| if error.kind() == ErrorKind::NotFound { error.retriable(true) } else { error })
        })?;
        if value_of(&entries, FINISHED).is_none() {
            return Err(no_restoring_broker(&format!("node {}", broker.id)));
        }
    }
    Ok(())
}

/// Where this cluster has other defaults than the source, the topic gets those of the source as its own settings.
pub(super) fn open(cluster: &mut Cluster, topics: &[&TopicPlan<'_>], report: &mut Report) -> ClientResult<()> {
    let progress = Progress::counting("Opening topics");
    let mut pinned: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (done, topic) in topics.iter().enumerate() {
        progress.set(done as u64, topics.len() as u64);
        let owner = SettingsOwner::Topic(&topic.new.name);
        let entries = describe_settings(cluster, owner)?;
        let mut changes = vec![SettingChange { name: FINISHED.to_owned(), value: Some(now_ms().to_string()) }];
        for (name, value) in
            topic.stored.inherited.iter().filter(|(name, value)| value_of(&entries, name) != Some(value))
        {
            pinned.entry(format!("{name}={value}")).or_default().push(&topic.new.name);
            changes.push(SettingChange { name: name.clone(), value: Some(value.clone()) });
        }
        change_settings(cluster, owner, &changes)?;
    }
    for (setting, names) in pinned {
        let names = some_names(&names);
        report.notes.push(format!("{setting} was the source's default, and is now a setting of these topics: {names}"));
    }
    Ok(())
}
