//! What the user asks for, and which restore point and topics that means.

use super::report::some_names;
use crate::error::{BackupError, Result};
use crate::format::point::Point;
use crate::now_ms;
use crate::origin::{Existing, Origin};
use crate::pattern::{Pattern, any_matches};
use crate::points::Points;
use base::{ColdSort, SortedMap};
use std::str::FromStr;
use terminal::{format_time, parse_past_time};

/// Besides the topics of the coordinators.
const RESERVED_NAMES: [&str; 2] = ["__cluster_metadata", "__remote_log_metadata"];

#[derive(clap::Args, Debug)]
pub(super) struct Wishes {
    /// The restore point. The default is that of an interrupted restore, or else the last that has the chosen topics.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
    /// Take the last restore point before this time, such as '10m ago', 14:30 or 2026-05-01T14:30:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "point")]
    at: Option<Moment>,
    /// Restore only these topics and the offsets in them. A `*` stands for any text, and NAME=NEW gives a topic another
    /// name. May be repeated.
    #[arg(long = "topic", value_name = "NAME[=NEW]")]
    topics: Vec<TopicChoice>,
    /// Leave these topics out. May be repeated.
    #[arg(long = "exclude", value_name = "PATTERN")]
    excluded: Vec<Pattern>,
    /// Leave the offsets of these groups out. May be repeated.
    #[arg(long = "skip-group", value_name = "PATTERN")]
    pub skipped_groups: Vec<Pattern>,
    /// The default is that of each topic, or the number of running brokers if that is lower.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// Restore the ACLs, quotas and settings outside topics also in a cluster that is in use. They apply to its other
    /// topics too.
    #[arg(long)]
    pub as_new_cluster: bool,
    /// Restore also if users could then read records that they could not read in the source.
    #[arg(long)]
    pub accept_new_readers: bool,
    /// Restore all intact records, also if others are missing or damaged.
    #[arg(long)]
    pub accept_gaps: bool,
    /// Restore also if the brokers seem to lack the space.
    #[arg(long)]
    pub skip_space_check: bool,
}

#[derive(Clone, Debug)]
struct TopicChoice {
    pattern: Pattern,
    new_name: Option<String>,
}

#[derive(Clone, Copy, Debug)]
struct Moment {
    time_ms: i64,
    /// The same words mean a later time in the next run.
    is_relative: bool,
}

/// The last restore point that has a topic.
struct LastPoint<'a> {
    number: u64,
    time_ms: i64,
    topic: &'a str,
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

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        let time_ms = parse_past_time(text).ok_or("write a time such as '10m ago', 14:30 or 2026-05-01T14:30:00Z")?;
        if time_ms > now_ms() {
            return Err(format!("{} is in the future; write an earlier time, or `now`", format_time(time_ms)));
        }
        Ok(Moment { time_ms, is_relative: text == "now" || text.ends_with("ago") })
    }
}

impl Wishes {
    pub fn is_whole_cluster(&self) -> bool {
        self.topics.is_empty()
    }

    pub fn choose_point(&self, points: &Points<'_>, existing: &Existing) -> Result<Point> {
        if self.point.is_some() {
            return points.chosen(self.point);
        }
        match (self.interrupted_point(points, existing)?, self.at) {
            (Some(point), None) => Ok(point),
            (Some(point), Some(at)) if at.is_relative && point.time_ms <= at.time_ms => Ok(point),
            (_, Some(at)) => points.at(at.time_ms)?.ok_or_else(|| {
                let time = format_time(at.time_ms);
                BackupError::Refused(format!("no restore point is as old as {time}; see `pollux backup list`"))
            }),
            (None, None) => self.last_point(points),
        }
    }

    fn interrupted_point(&self, points: &Points<'_>, existing: &Existing) -> Result<Option<Point>> {
        for (name, origin) in
            existing.unfinished().filter(|(name, origin)| self.new_names(&origin.topic).any(|it| it == *name))
        {
            if !points.numbers.contains(&origin.point) {
                let text = format!("the topic {name} is partly restored from a point that this backup does not have");
                return Err(BackupError::Refused(format!("{text} ({}); delete the topic first", origin.point)));
            }
            let point = points.read(origin.point)?;
            if *origin == Origin::of(&point, &origin.topic) {
                return Ok(Some(point));
            }
        }
        Ok(None)
    }

    /// Fails unless one point has all that the backup knows of the chosen topics.
    fn last_point(&self, points: &Points<'_>) -> Result<Point> {
        let newest = points.newest()?;
        if self.is_whole_cluster() && !newest.topics.is_empty() {
            return Ok(newest);
        }
        let former = newest.former_topics.iter().filter(|former| points.numbers.contains(&former.point));
        let former = former.map(|it| LastPoint { number: it.point, time_ms: it.time_ms, topic: &it.name });
        let present =
            newest.topics.keys().map(|topic| LastPoint { number: newest.number, time_ms: newest.time_ms, topic });
        let mut last: Vec<_> = former.chain(present).filter(|it| self.new_names(it.topic).next().is_some()).collect();
        last.cold_sort_by_key(|it| it.number);
        match last.first().zip(last.last()) {
            Some((first, latest)) if first.number != latest.number => Err(several_points(&last)),
            Some((first, _)) if first.number != newest.number => points.chosen(Some(first.number)),
            _ => Ok(newest),
        }
    }

    /// The names under which a topic of the backup is restored.
    pub fn new_names<'a>(&'a self, source: &'a str) -> impl Iterator<Item = &'a str> {
        let chosen = self.topics.iter().filter(move |choice| choice.pattern.matches(source));
        let names = chosen.map(move |choice| choice.new_name.as_deref().unwrap_or(source));
        names.chain(self.topics.is_empty().then_some(source)).filter(move |_| !any_matches(&self.excluded, source))
    }

    /// The name in the backup, for each new name.
    pub fn sources<'a>(&'a self, point: &'a Point, points: &Points<'_>) -> Result<SortedMap<&'a str, &'a str>> {
        if let Some(what) = self.missing_in(point, points)? {
            let number = point.number;
            let advice = format!("`pollux backup list --point {number}` shows what it has");
            return Err(BackupError::Refused(format!("the restore point {number} has no {what}; {advice}")));
        }
        let mut sources = SortedMap::new();
        for source in point.topics.keys() {
            for name in self.new_names(source) {
                if let Some(other) = sources.insert(name, source.as_str()).filter(|other| other != source) {
                    let text =
                        format!("the topics {other} and {source} would both get the name {name}; choose another");
                    return Err(BackupError::Refused(text));
                }
            }
        }
        let mut in_metrics = SortedMap::new();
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

    /// Names the first pattern that matches nothing.
    fn missing_in(&self, point: &Point, points: &Points<'_>) -> Result<Option<String>> {
        let matches_topic = |pattern: &Pattern, point: &Point| point.topics.keys().any(|name| pattern.matches(name));
        let kept = || point.topics.keys().filter(|name| !any_matches(&self.excluded, name));
        for TopicChoice { pattern, .. } in &self.topics {
            if !kept().any(|name| pattern.matches(name)) {
                let besides = if matches_topic(pattern, point) { " that --exclude leaves" } else { "" };
                return Ok(Some(format!("topic {}{besides}", pattern.0)));
            }
        }
        for pattern in self.excluded.iter().filter(|pattern| !matches_topic(pattern, point)) {
            // A topic of another point may have been excluded so that this point is the only choice.
            let newest = points.newest()?;
            if !matches_topic(pattern, &newest) && !newest.former_topics.iter().any(|it| pattern.matches(&it.name)) {
                return Ok(Some(format!("topic {} to exclude", pattern.0)));
            }
        }
        if kept().next().is_none() {
            return Ok(Some("topic to restore".to_owned()));
        }
        // A lone star asks for no group's offsets, and that holds also without groups.
        let mut named = self.skipped_groups.iter().filter(|pattern| pattern.0 != "*");
        let groups = || point.groups.0.keys().chain(point.share_groups.keys());
        Ok(named.find(|it| !groups().any(|name| it.matches(name))).map(|it| format!("group {} to skip", it.0)))
    }
}

/// `last` is sorted by the points.
fn several_points(last: &[LastPoint<'_>]) -> BackupError {
    let choices = last.chunk_by(|a, b| a.number == b.number).map(|alike| {
        let topics = some_names(&Vec::from_iter(alike.iter().map(|it| it.topic)));
        format!("{} of {} ({topics})", alike[0].number, format_time(alike[0].time_ms))
    });
    let choices: Vec<String> = choices.collect();
    BackupError::Refused(format!(
        "the chosen topics were deleted or created again, and these restore points are the last that have them: {}; \
         restore each with --point and --topic, or all as of one point with --point",
        some_names(&choices)
    ))
}
