//! Chooses the restore point, and works out what a restore will do. It changes nothing.

use super::administration::AdministrationPlan;
use super::groups::{GroupPlan, plan_groups};
use super::report::{Report, TopicReport, some_names};
use super::topics::TopicPlan;
use crate::error::{BackupError, Result};
use crate::format::finding::FindingKind;
use crate::format::point::Point;
use crate::origin::{Existing, Origin};
use crate::pattern::{Pattern, any_matches};
use crate::points::Points;
use client::Cluster;
use commands::format_time;
use std::collections::BTreeMap;
use std::str::FromStr;

/// Besides the topics of the coordinators.
const RESERVED_NAMES: [&str; 2] = ["__cluster_metadata", "__remote_log_metadata"];

#[derive(Clone, Debug)]
pub(super) struct TopicChoice {
    pattern: Pattern,
    new_name: Option<String>,
}

pub(super) struct Wishes {
    pub point: Option<u64>,
    pub time_ms: Option<i64>,
    /// Empty for the whole cluster.
    pub topics: Vec<TopicChoice>,
    pub excluded: Vec<Pattern>,
    pub skipped_groups: Vec<Pattern>,
    pub replication_factor: Option<i16>,
}

pub(super) struct Plan<'a> {
    pub point: &'a Point,
    pub topics: Vec<TopicPlan<'a>>,
    pub groups: Vec<GroupPlan<'a>>,
    pub administration: AdministrationPlan<'a>,
    /// An earlier run has done all of it.
    pub is_done: bool,
}

impl FromStr for TopicChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<TopicChoice, String> {
        let (name, new_name) = text.split_once('=').map_or((text, None), |(name, new)| (name, Some(new.to_owned())));
        let pattern = Pattern(name.to_owned());
        match &new_name {
            Some(new) if new.is_empty() || !pattern.is_name() => Err("write one name on each side of the =".to_owned()),
            _ => Ok(TopicChoice { pattern, new_name }),
        }
    }
}

impl Wishes {
    pub fn choose_point(&self, points: &Points<'_>, existing: &Existing) -> Result<Point> {
        if self.point.is_some() {
            return points.chosen(self.point);
        }
        // Also with `--at`, because a time such as '10m ago' moves.
        for (name, origin) in
            existing.unfinished().filter(|(name, origin)| self.new_names(&origin.topic).any(|it| it == *name))
        {
            if !points.numbers.contains(&origin.point) {
                let text = format!("the topic {name} is partly restored from a point that this backup does not have");
                return Err(BackupError::Refused(format!("{text} ({}); delete the topic first", origin.point)));
            }
            let point = points.read(origin.point)?;
            if *origin == Origin::of(&point, &origin.topic) {
                return Ok(point);
            }
        }
        if let Some(time_ms) = self.time_ms {
            return points.at(time_ms)?.ok_or_else(|| {
                let time = format_time(time_ms);
                BackupError::Refused(format!("no restore point is as old as {time}; see `pollux backup list`"))
            });
        }
        let newest = points.newest()?;
        let gone = self.topics.iter().filter(|it| !newest.topics.keys().any(|name| it.pattern.matches(name)));
        let last_points =
            gone.filter_map(|it| newest.former_topics.iter().rfind(|former| it.pattern.matches(&former.name)));
        match last_points.map(|former| former.point).filter(|number| points.numbers.contains(number)).min() {
            Some(number) => points.chosen(Some(number)),
            None => Ok(newest),
        }
    }

    /// The names under which a topic of the backup is restored.
    fn new_names<'a>(&'a self, source: &'a str) -> impl Iterator<Item = &'a str> {
        let chosen = self.topics.iter().filter(move |choice| choice.pattern.matches(source));
        let names = chosen.map(move |choice| choice.new_name.as_deref().unwrap_or(source));
        names.chain(self.topics.is_empty().then_some(source)).filter(move |_| !any_matches(&self.excluded, source))
    }

    /// The name in the backup, for each new name.
    fn sources<'a>(&'a self, point: &'a Point) -> Result<BTreeMap<&'a str, &'a str>> {
        if let Some(choice) = self.topics.iter().find(|it| !point.topics.keys().any(|name| it.pattern.matches(name))) {
            let number = point.number;
            let name = &choice.pattern.0;
            let advice = format!("`pollux backup list --point {number}` shows its topics");
            return Err(BackupError::Refused(format!("the restore point {number} has no topic {name}; {advice}")));
        }
        let mut sources = BTreeMap::new();
        for source in point.topics.keys() {
            for name in self.new_names(source) {
                if let Some(other) = sources.insert(name, source.as_str()).filter(|other| other != source) {
                    let text =
                        format!("the topics {other} and {source} would both get the name {name}; choose another");
                    return Err(BackupError::Refused(text));
                }
            }
        }
        let mut in_metrics = BTreeMap::new();
        for name in sources.keys() {
            if base::is_internal_topic(name) || RESERVED_NAMES.contains(name) {
                return Err(BackupError::Refused(format!(
                    "the brokers keep the name {name} for themselves; choose another"
                )));
            }
            if let Some(other) = in_metrics.insert(name.replace('.', "_"), name) {
                let text =
                    format!("a cluster cannot have both {other} and {name}, because a dot counts as an underscore");
                return Err(BackupError::Refused(format!("{text}; choose another name")));
            }
        }
        Ok(sources)
    }
}

impl<'a> Plan<'a> {
    pub fn make(
        cluster: &mut Cluster,
        point: &'a Point,
        wishes: &'a Wishes,
        existing: &Existing,
    ) -> Result<(Plan<'a>, Report)> {
        let mut report = Report { point: point.number, time_ms: point.time_ms, ..Report::default() };
        let sources = wishes.sources(point)?;
        let states: Vec<_> =
            sources.iter().map(|(name, source)| existing.state_of(name, &Origin::of(point, source))).collect();
        let taken: Vec<&str> =
            sources.keys().zip(&states).filter(|(_, state)| state.is_none()).map(|(name, _)| *name).collect();
        if !taken.is_empty() {
            return Err(BackupError::Refused(format!(
                "a restore overwrites nothing, and these topics exist: {}; restore under other names with --topic \
                 NAME=NEW, leave them out with --exclude, or delete them first",
                some_names(&taken)
            )));
        }
        let brokers = i16::try_from(cluster.metadata(Some(&[]))?.brokers.len()).unwrap_or(i16::MAX);
        let mut topics = Vec::new();
        for ((name, source), state) in sources.into_iter().zip(states.into_iter().flatten()) {
            let topic = &point.topics[source];
            let replicas = wishes.replication_factor.unwrap_or(topic.replication_factor.min(brokers));
            topics.push(TopicPlan::make(
                cluster,
                name,
                Origin::of(point, source),
                topic,
                replicas,
                state,
                &mut report,
            )?);
            report.topics.push(TopicReport {
                name: name.to_owned(),
                source: source.to_owned(),
                partitions: topic.partitions.len(),
                replication_factor: replicas,
                bytes: topic.bytes(),
                state,
            });
        }
        let groups = plan_groups(cluster, point, &topics, &wishes.skipped_groups, &mut report)?;
        // When all topics are open, the rest is done too. An ACL that is missing then was removed on purpose.
        let is_done = !topics.is_empty() && topics.iter().all(TopicPlan::is_finished);
        if is_done {
            let text = "all topics were already restored from this point, so nothing changes; for another copy, \
                        delete them or choose new names";
            report.notes.push(text.to_owned());
        }
        let administration = match wishes.topics.is_empty() && !is_done {
            true => AdministrationPlan::make(cluster, &point.administration, &mut report)?,
            false => AdministrationPlan::default(),
        };
        add_notes(point, wishes, &topics, &mut report);
        Ok((Plan { point, topics, groups, administration, is_done }, report))
    }
}

fn add_notes(point: &Point, wishes: &Wishes, topics: &[TopicPlan<'_>], report: &mut Report) {
    let is_whole_cluster = wishes.topics.is_empty();
    for finding in point.findings.all() {
        let is_about_topics =
            || topics.iter().any(|it| finding.message.contains(&format!("the topic {} ", it.origin.topic)));
        match finding.kind {
            FindingKind::Unreadable if is_whole_cluster || is_about_topics() => {
                report.set_again.push(finding.message.clone())
            }
            FindingKind::PartialTransactions | FindingKind::Compacted => report.notes.push(finding.message.clone()),
            FindingKind::Missing => report.notes.push(finding.message.clone()),
            _ => {}
        }
    }
    for former in
        point.former_topics.iter().filter(|it| is_whole_cluster || wishes.new_names(&it.name).next().is_some())
    {
        let time = format_time(former.time_ms);
        report.notes.push(format!("the point {} of {time} has a former topic {}", former.point, former.name));
    }
    let fewer = topics.iter().filter(|it| it.new.replication_factor < Some(it.stored.replication_factor));
    let fewer: Vec<&str> = fewer.map(|topic| topic.new.name.as_str()).collect();
    if !fewer.is_empty() {
        report.notes.push(format!("these topics get fewer replicas than they had: {}", some_names(&fewer)));
    }
    let is_renamed = |topic: &TopicPlan<'_>| topic.new.name != topic.origin.topic;
    if !is_whole_cluster && !point.administration.acls.is_empty() {
        let renamed =
            if topics.iter().any(is_renamed) { ", and an ACL that names a topic does not follow it" } else { "" };
        report.notes.push(format!("--topic restores no ACL{renamed}; check who may read the restored topics"));
    }
    if is_whole_cluster {
        report.set_again.push("the nodes' own configuration files, certificates and delegation tokens".to_owned());
    }
}
