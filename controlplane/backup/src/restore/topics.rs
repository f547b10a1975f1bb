//! Creates the restored topics closed to producers, and opens them at the end.

use super::brokers::Defaults;
use super::report::{Report, TopicReport, some_names};
use super::trial::{Settings, Verdict, accepted_settings};
use crate::error::{BackupError, Result};
use crate::format::point::Topic;
use crate::now_ms;
use crate::origin::{CHOSEN, FINISHED, Origin, SOURCE, TopicState, value_of};
use admin_client::{
    Effect, NewTopic, SettingChange, SettingsOwner, change_many_settings, create_many_topics, describe_many_settings,
    raise_partition_count, validate_topic,
};
use base::SortedMap;
use base::sorted_map::Entry;
use client::{ClientResult, Cluster, ErrorKind, Target};
use settings::{Catalog, Scope};
use terminal::Progress;
use wire::ErrorCode;

/// A controller writes at most 10,000 records for one request.
const PARTITIONS_PER_REQUEST_MAX: usize = 9000;
/// These name the brokers of the source.
const THROTTLES: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

pub(super) struct TopicPlan<'a> {
    pub origin: Origin,
    pub stored: &'a Topic,
    /// Its first setting is `restore.source`.
    pub new: NewTopic,
    pub state: TopicState,
}

impl<'a> TopicPlan<'a> {
    /// `settle_settings` completes it.
    pub fn new(
        name: &str,
        origin: Origin,
        stored: &'a Topic,
        replicas: i16,
        state: TopicState,
        is_of_whole_cluster: bool,
    ) -> TopicPlan<'a> {
        let suffix = if is_of_whole_cluster { "" } else { CHOSEN };
        let new = NewTopic {
            name: name.to_owned(),
            partitions: Some(stored.partitions.len().min(PARTITIONS_PER_REQUEST_MAX) as i32),
            replication_factor: Some(replicas),
            settings: vec![(SOURCE.to_owned(), format!("{origin}{suffix}"))],
        };
        TopicPlan { origin, stored, new, state }
    }

    pub fn is_finished(&self) -> bool {
        self.state == TopicState::Restored
    }

    pub fn replicas(&self) -> i16 {
        self.new.replication_factor.unwrap_or(1)
    }

    /// Those that the restore gives it.
    pub fn settings(&self) -> &[(String, String)] {
        &self.new.settings[1..]
    }

    pub fn report(&self) -> TopicReport {
        TopicReport {
            name: self.new.name.clone(),
            source: self.origin.topic.clone(),
            partitions: self.stored.partitions.len(),
            replication_factor: self.replicas(),
            bytes: self.stored.bytes(),
            state: self.state,
            settings: self.settings().iter().map(|(name, value)| format!("{name}={value}")).collect(),
        }
    }
}

/// Gives each new topic its own settings, and the source's defaults where this cluster has others. The cluster checks
/// the topics. Settings that it refuses are left out and reported.
pub(super) fn settle_settings(
    cluster: &mut Cluster,
    topics: &mut [TopicPlan<'_>],
    defaults: &Defaults,
    report: &mut Report,
) -> Result<()> {
    let mut topics: Vec<_> = topics.iter_mut().filter(|topic| topic.state == TopicState::New).collect();
    for topic in &mut topics {
        let stored = topic.stored;
        let own = stored.settings.iter().filter(|(name, _)| ![SOURCE, FINISHED].contains(&name.as_str()));
        let own = own.filter(|(name, _)| !THROTTLES.contains(&name.as_str()));
        let inherited = stored.inherited.iter().filter(|(name, value)| !defaults.give(name, value));
        topic.new.settings.extend(own.chain(inherited).map(|(name, value)| (name.clone(), value.clone())));
    }
    let outcomes = create_many_topics(cluster, &Vec::from_iter(topics.iter().map(|it| &it.new)), Effect::Validate)?;
    // Topics with equal settings share one trial.
    let mut verdicts: SortedMap<Settings, Verdict> = SortedMap::new();
    for (topic, outcome) in topics.iter_mut().zip(outcomes) {
        match outcome {
            Ok(_) => continue,
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {}
            Err(error) => return Err(error.into()),
        }
        let verdict = match verdicts.entry(topic.new.settings.split_off(1)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let verdict = try_settings(cluster, &topic.new, unknown.key().clone())?;
                unknown.insert(verdict)
            }
        };
        topic.new.settings.extend(verdict.accepted.iter().cloned());
        for ((name, value), error) in &verdict.refused {
            let is_known = Catalog::get().find(Scope::Topic, name).is_some();
            let reason = if is_known { error.to_string() } else { "Pollux has no such setting".to_owned() };
            report.set_again.push(format!("{name}={value} of the topic {} ({reason})", topic.new.name));
        }
    }
    report_settings(&topics, report);
    Ok(())
}

fn try_settings(cluster: &mut Cluster, topic: &NewTopic, wanted: Settings) -> Result<Verdict> {
    let mut refusal_of = |more: &[(String, String)]| {
        let settings = [&topic.settings[..], more].concat();
        match validate_topic(cluster, &NewTopic { settings, ..topic.clone() }) {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(Some(error)),
            result => result.map(|()| None),
        }
    };
    if refusal_of(&[])?.is_some() {
        return Err(no_restoring_broker("the controller"));
    }
    Ok(accepted_settings(wanted, refusal_of)?)
}

fn report_settings(topics: &[&mut TopicPlan<'_>], report: &mut Report) {
    let mut own: SortedMap<String, Vec<&str>> = SortedMap::new();
    let mut inherited = own.clone();
    for topic in topics {
        for (name, value) in topic.settings() {
            let list = if topic.stored.settings.contains_key(name) { &mut own } else { &mut inherited };
            list.entry(format!("{name}={value}")).or_default().push(&topic.new.name);
        }
    }
    report
        .changes
        .extend(own.iter().map(|(setting, names)| format!("{setting} for these topics: {}", some_names(names))));
    for (setting, names) in inherited {
        let names = some_names(&names);
        report
            .notes
            .push(format!("{setting} was the source's default, and becomes a setting of these topics: {names}"));
    }
}

fn no_restoring_broker(which: &str) -> BackupError {
    let advice = "a restore needs a cluster in which each node is Pollux, of a release that has `pollux backup`";
    BackupError::Refused(format!("{which} cannot take restored records; {advice}"))
}

pub(super) fn create_closed(cluster: &mut Cluster, topics: &[&TopicPlan<'_>]) -> Result<()> {
    let _progress = Progress::waiting("Creating topics");
    let new: Vec<&NewTopic> = topics.iter().filter(|it| it.state == TopicState::New).map(|it| &it.new).collect();
    create_many_topics(cluster, &new, Effect::Apply)?.into_iter().try_for_each(|outcome| outcome.map(drop))?;
    // A broker that knows the newest topic knows all.
    if let Some(newest) = new.last().copied().or(topics.last().map(|topic| &topic.new)) {
        ensure_brokers_restore(cluster, &newest.name)?;
    }
    for topic in topics.iter().filter(|topic| topic.stored.partitions.len() > PARTITIONS_PER_REQUEST_MAX) {
        let wanted = topic.stored.partitions.len();
        let mut count = cluster.topic(&topic.new.name)?.partitions.len();
        while count < wanted {
            count = wanted.min(count + PARTITIONS_PER_REQUEST_MAX);
            raise_partition_count(cluster, &topic.new.name, count as i32, Effect::Apply)?;
        }
    }
    Ok(())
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

pub(super) fn open(cluster: &mut Cluster, topics: &[&TopicPlan<'_>]) -> ClientResult<()> {
    let _progress = Progress::waiting("Opening topics");
    let finished = [SettingChange { name: FINISHED.to_owned(), value: Some(now_ms().to_string()) }];
    let all: Vec<_> = topics.iter().map(|topic| (SettingsOwner::Topic(&topic.new.name), &finished[..])).collect();
    change_many_settings(cluster, &all, Effect::Apply)
}
