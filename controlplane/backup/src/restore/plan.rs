//! Works out what a restore will do. It changes nothing.

use super::acls::{AclPlan, Standing};
use super::administration::AdministrationPlan;
use super::brokers::Brokers;
use super::groups::{GroupPlan, plan_groups};
use super::report::{Report, some_names};
use super::space::check_space;
use super::topics::{TopicPlan, settle_settings};
use super::wishes::Wishes;
use crate::error::{BackupError, Result};
use crate::format::finding::FindingKind;
use crate::format::point::Point;
use crate::origin::{Existing, Origin};
use admin_client::count_hidden_topics;
use base::{GROUP_TOPIC, SortedMap};
use client::{ClientResult, Cluster};
use terminal::format_time;

pub(super) struct Plan<'a> {
    pub point: &'a Point,
    pub topics: Vec<TopicPlan<'a>>,
    pub groups: Vec<GroupPlan<'a>>,
    pub acls: AclPlan,
    pub administration: AdministrationPlan<'a>,
    /// An earlier run has done all of it.
    pub is_done: bool,
    /// Why the restore may not begin, if the user has yet to accept something.
    pub obstacle: Option<String>,
}

impl<'a> Plan<'a> {
    /// `sources` has the name in the backup for each new name.
    pub fn make(
        cluster: &mut Cluster,
        point: &'a Point,
        sources: &SortedMap<&str, &str>,
        wishes: &Wishes,
        existing: &Existing,
    ) -> Result<(Plan<'a>, Report)> {
        let mut report = Report { point: point.number, time_ms: point.time_ms, ..Report::default() };
        let brokers = Brokers::read(cluster)?;
        let mut topics = plan_topics(point, sources, wishes, existing, &brokers)?;
        // When all topics are open, the rest is done too. An ACL that is missing then was removed on purpose.
        let is_done = topics.iter().all(TopicPlan::is_finished) && !wishes.as_new_cluster;
        let standing = standing(cluster, point, wishes, existing)?;
        let mut acls = AclPlan::default();
        let mut administration = AdministrationPlan::default();
        if is_done {
            let text = "all topics were already restored from this point, so nothing changes; for another copy, \
                        delete them or choose new names";
            report.notes.push(text.to_owned());
        } else {
            acls = AclPlan::make(cluster, &point.administration, &topics, &standing, &mut report)?;
            if wishes.is_whole_cluster() {
                let stored = &point.administration;
                administration = AdministrationPlan::make(cluster, stored, &brokers, standing.is_new, &mut report)?;
            }
        }
        settle_settings(cluster, &mut topics, &brokers.with(administration.of_cluster()), &mut report)?;
        report.topics = topics.iter().map(TopicPlan::report).collect();
        let groups = plan_groups(cluster, point, &topics, &wishes.skipped_groups, &mut report)?;
        add_notes(point, wishes, &topics, &mut report);
        let mut obstacle = None;
        for (doubt, is_accepted, option) in [
            (acls.new_readers(&brokers), wishes.accept_new_readers, "--accept-new-readers"),
            (check_space(cluster, &topics, &mut report)?, wishes.skip_space_check, "--skip-space-check"),
        ] {
            match doubt {
                Some(doubt) if is_accepted => report.notes.push(doubt.fact),
                Some(doubt) => _ = obstacle.get_or_insert(format!("{}; {}, or add {option}", doubt.fact, doubt.cure)),
                None => {}
            }
        }
        Ok((Plan { point, topics, groups, acls, administration, is_done, obstacle }, report))
    }
}

fn plan_topics<'a>(
    point: &'a Point,
    sources: &SortedMap<&str, &str>,
    wishes: &Wishes,
    existing: &Existing,
    brokers: &Brokers,
) -> Result<Vec<TopicPlan<'a>>> {
    let replicas_max = i16::try_from(brokers.count()).unwrap_or(i16::MAX);
    let mut topics = Vec::new();
    let mut taken = Vec::new();
    for (name, source) in sources {
        let origin = Origin::of(point, source);
        let stored = &point.topics[*source];
        let replicas = wishes.replication_factor.unwrap_or(stored.replication_factor.min(replicas_max));
        match existing.state_of(name, &origin) {
            Some(state) => {
                topics.push(TopicPlan::new(name, origin, stored, replicas, state, wishes.is_whole_cluster()))
            }
            None => taken.push(*name),
        }
    }
    if taken.is_empty() {
        return Ok(topics);
    }
    if let Some((name, origin)) = existing.unfinished().find(|(name, _)| taken.contains(name)) {
        return Err(BackupError::Refused(format!(
            "the topic {name} is partly restored from the topic {} of a point {}; go on with --point {1}, or delete it",
            origin.topic, origin.point
        )));
    }
    Err(BackupError::Refused(format!(
        "a restore overwrites nothing, and these topics exist: {}; restore under other names with --topic NAME=NEW, \
         leave them out with --exclude, or delete them first",
        some_names(&taken)
    )))
}

fn standing<'a>(
    cluster: &mut Cluster,
    point: &Point,
    wishes: &Wishes,
    existing: &'a Existing,
) -> ClientResult<Standing<'a>> {
    let metadata = cluster.metadata(Some(&[GROUP_TOPIC]))?;
    // A cluster that was formatted again may have the old id. Its topics have new ones.
    let offsets_id = metadata.topic(GROUP_TOPIC).ok().map(|topic| topic.id.to_string());
    let is_source = metadata.cluster_id.as_ref() == Some(&point.cluster_id)
        && point.offsets_topic.as_ref().is_none_or(|stored| Some(&stored.id) == offsets_id.as_ref());
    let is_new =
        wishes.as_new_cluster || (!is_source && existing.only_begin(point) && count_hidden_topics(cluster)? == 0);
    Ok(Standing {
        is_source,
        is_new,
        is_whole_cluster: wishes.is_whole_cluster(),
        earlier: (!wishes.as_new_cluster).then_some(existing),
    })
}

fn add_notes(point: &Point, wishes: &Wishes, topics: &[TopicPlan<'_>], report: &mut Report) {
    let is_whole_cluster = wishes.is_whole_cluster();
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
    if is_whole_cluster {
        report.set_again.push("the nodes' own configuration files, certificates and delegation tokens".to_owned());
    }
}
