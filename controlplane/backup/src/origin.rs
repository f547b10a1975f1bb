//! Two settings of a topic tell which restore has made it, and whether that has ended. So the cluster itself holds all
//! progress of a restore.

use crate::format::point::Point;
use client::{ClientResult, Cluster, SettingEntry, SettingsOwner, Target, describe_many_settings};
use std::collections::BTreeMap;
use std::fmt;

pub(crate) const SOURCE: &str = "restore.source";
pub(crate) const FINISHED: &str = "restore.finished.ms";

/// The value of `restore.source`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub point: u64,
    /// Tells the points of two backups apart.
    run: String,
    pub topic: String,
}

/// The topics of the cluster. A restored one has its origin, and whether it is finished.
pub(crate) struct Existing(BTreeMap<String, Option<(Origin, bool)>>);

impl fmt::Display for Origin {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}/{}", self.point, self.run, self.topic)
    }
}

impl Origin {
    pub fn of(point: &Point, topic: &str) -> Origin {
        Origin { point: point.number, run: point.run.to_string(), topic: topic.to_owned() }
    }

    fn parse(text: &str) -> Option<Origin> {
        let (point, rest) = text.split_once('/')?;
        let (run, topic) = rest.split_once('/')?;
        Some(Origin { point: point.parse().ok()?, run: run.to_owned(), topic: topic.to_owned() })
    }
}

pub(crate) fn read_origins(cluster: &mut Cluster, names: &[String]) -> ClientResult<Existing> {
    let owners: Vec<SettingsOwner<'_>> = names.iter().map(|name| SettingsOwner::Topic(name)).collect();
    let mut existing = BTreeMap::new();
    describe_many_settings(cluster, Target::Any, &owners, Some(&[SOURCE, FINISHED]), |index, entries| {
        let entries = entries.unwrap_or_default();
        let is_finished = value_of(&entries, FINISHED).is_some_and(|time| time != "-1");
        let origin = value_of(&entries, SOURCE).and_then(Origin::parse);
        existing.insert(names[index].clone(), origin.map(|origin| (origin, is_finished)));
    })?;
    Ok(Existing(existing))
}

pub(crate) fn value_of<'a>(entries: &'a [SettingEntry], name: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_deref()
}

impl Existing {
    pub fn unfinished(&self) -> impl Iterator<Item = (&str, &Origin)> {
        let restored = self.0.iter().filter_map(|(name, restore)| Some((name.as_str(), restore.as_ref()?)));
        restored.filter(|(_, (_, is_finished))| !is_finished).map(|(name, (origin, _))| (name, origin))
    }

    /// `None` if there is no such topic. The inner value tells whether this restore has finished it, and is `None` if
    /// another topic has the name.
    pub fn progress_of(&self, name: &str, origin: &Origin) -> Option<Option<bool>> {
        let restore = self.0.get(name)?.as_ref();
        Some(restore.filter(|(found, _)| found == origin).map(|(_, is_finished)| *is_finished))
    }
}
