//! `pollux backup list`.

use crate::error::BackupError;
use crate::format::finding::{Finding, FindingKind};
use crate::format::point::{FormerTopic, Point};
use crate::points::Points;
use crate::store::StoreArgs;
use commands::counted;
use serde::Serialize;
use terminal::{CommandResult, OutputChoice, Page, Table, format_size, format_time, note};
use tier_process::StoreAccess;
use tier_tools::LocalNode;

#[derive(clap::Args, Debug)]
pub(crate) struct List {
    #[command(flatten)]
    store: StoreArgs,
    /// Show so many restore points, from the newest on.
    #[arg(long, value_name = "COUNT", default_value_t = 20, conflicts_with = "point")]
    limit: usize,
    /// Show the topics, groups and findings of this restore point.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
}

#[derive(Serialize)]
pub(crate) struct PointSummary {
    point: u64,
    time_ms: i64,
    topics: usize,
    partitions: usize,
    groups: usize,
    bytes: u64,
    new_bytes: u64,
    pub findings: Vec<Finding>,
}

#[derive(Default, Serialize)]
struct Listing {
    points: Vec<PointSummary>,
    /// The topics that only earlier restore points have.
    former_topics: Vec<FormerTopic>,
}

#[derive(Serialize)]
struct PointDetails<'a> {
    point: u64,
    time_ms: i64,
    cluster_id: &'a str,
    topics: Vec<TopicDetails<'a>>,
    groups: Vec<&'a String>,
    share_groups: Vec<&'a String>,
    acls: usize,
    quotas: usize,
    findings: &'a [Finding],
}

#[derive(Serialize)]
struct TopicDetails<'a> {
    name: &'a str,
    bytes: u64,
    partitions: Vec<PartitionDetails>,
}

#[derive(Serialize)]
struct PartitionDetails {
    partition: usize,
    start: i64,
    end: i64,
}

impl PointSummary {
    pub fn of(point: &Point) -> PointSummary {
        PointSummary {
            point: point.number,
            time_ms: point.time_ms,
            topics: point.topics.len(),
            partitions: point.partitions().count(),
            groups: point.groups.0.len() + point.share_groups.len(),
            bytes: point.topics.values().map(|topic| topic.bytes()).sum(),
            new_bytes: point.new_bytes,
            findings: point.findings.all().to_vec(),
        }
    }

    pub fn sentence(&self) -> String {
        format!(
            "Restore point {} of {} has {}, {} and {}. New: {}.",
            self.point,
            format_time(self.time_ms),
            counted(self.topics, "topic"),
            counted(self.groups, "group"),
            format_size(self.bytes),
            format_size(self.new_bytes),
        )
    }
}

impl List {
    pub fn run(self, output: OutputChoice, local: LocalNode) -> CommandResult {
        let store = self.store.open(StoreAccess::ReadOnly, local)?;
        let points = Points::list(&store)?;
        if self.point.is_some() {
            let point = points.chosen(self.point)?;
            let details = PointDetails::of(&point);
            return output.show(&details, |page| details.describe(page));
        }
        let mut listing = Listing::default();
        // The points after this one only save progress.
        let mut next_whole = Some(u64::MAX);
        for number in points.numbers.iter().rev() {
            if listing.points.len() >= self.limit || Some(*number) > next_whole {
                continue;
            }
            match points.read(*number) {
                Err(damage @ BackupError::Damaged { .. }) => note(&format!("warning: {damage}")),
                Err(error) => return Err(error.into()),
                Ok(point) if !point.is_whole() => next_whole = point.whole,
                Ok(point) => {
                    listing.points.push(PointSummary::of(&point));
                    if listing.points.len() == 1 {
                        listing.former_topics = point.former_topics;
                    }
                }
            }
        }
        listing.former_topics.retain(|former| points.numbers.contains(&former.point));
        output.show(&listing, |page| listing.describe(page, &store.location))
    }
}

impl Listing {
    fn describe(&self, page: &mut Page, location: &str) {
        if self.points.is_empty() {
            return page.line(&format!("{location} has no restore point."));
        }
        let mut table = Table::new(&["POINT", "TIME", "TOPICS", "PARTITIONS", "GROUPS", "SIZE", "NEW", "FINDINGS"]);
        for it in &self.points {
            let events = it.findings.iter().filter(|finding| finding.kind != FindingKind::Unreadable).count();
            let time = format_time(it.time_ms);
            let size = format_size(it.bytes);
            let new = format_size(it.new_bytes);
            table.row(&[&it.point, &time, &it.topics, &it.partitions, &it.groups, &size, &new, &events]);
        }
        page.table(table);
        if !self.former_topics.is_empty() {
            let mut table = Table::new(&["FORMER TOPIC", "LAST POINT", "TIME"]);
            self.former_topics.iter().for_each(|it| table.row(&[&it.name, &it.point, &format_time(it.time_ms)]));
            page.table(table);
        }
    }
}

impl PointDetails<'_> {
    fn of(point: &Point) -> PointDetails<'_> {
        let topics = point.topics.iter().map(|(name, topic)| {
            let partitions = topic.partitions.iter().enumerate();
            let partitions =
                partitions.map(|(partition, it)| PartitionDetails { partition, start: it.start, end: it.log.end });
            TopicDetails { name, bytes: topic.bytes(), partitions: partitions.collect() }
        });
        PointDetails {
            point: point.number,
            time_ms: point.time_ms,
            cluster_id: &point.cluster_id,
            topics: topics.collect(),
            groups: point.groups.0.keys().collect(),
            share_groups: point.share_groups.keys().collect(),
            acls: point.administration.acls.len(),
            quotas: point.administration.quotas.len(),
            findings: point.findings.all(),
        }
    }

    fn describe(&self, page: &mut Page) {
        page.facts(&[
            ("Restore point", &self.point),
            ("Time", &format_time(self.time_ms)),
            ("Cluster id", &self.cluster_id),
            ("ACLs", &self.acls),
            ("Quotas", &self.quotas),
        ]);
        let mut table = Table::new(&["TOPIC", "PARTITIONS", "OFFSETS", "SIZE"]);
        for topic in &self.topics {
            let offsets: i128 = topic.partitions.iter().map(|it| i128::from(it.end - it.start)).sum();
            table.row(&[&topic.name, &topic.partitions.len(), &offsets, &format_size(topic.bytes)]);
        }
        page.table(table);
        self.groups.iter().for_each(|name| page.line(&format!("Group: {name}")));
        self.share_groups.iter().for_each(|name| page.line(&format!("Share group: {name}")));
        self.findings.iter().for_each(|finding| page.line(&format!("Finding: {}", finding.message)));
    }
}
