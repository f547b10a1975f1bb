//! A restore records its progress in two settings of each topic, so it needs no file of its own. One setting names the
//! restore point, and the other tells when the restore ended.

use crate::format::point::Point;
use admin_client::{SettingEntry, SettingsOwner, describe_many_settings};
use base::SortedMap;
use client::{ClientResult, Cluster, Target};
use serde::Serialize;
use std::fmt;

pub(crate) const SOURCE: &str = "restore.source";
pub(crate) const FINISHED: &str = "restore.finished.ms";
/// Ends the value of `restore.source` if the restore was one of chosen topics, and not of the whole cluster.
pub(crate) const CHOSEN: &str = "/chosen";

/// The value of `restore.source`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub point: u64,
    /// Tells the points of two backups apart.
    run: String,
    pub topic: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TopicState {
    New,
    /// An earlier run of the same restore has created it.
    Interrupted,
    Restored,
}

/// The topics of the cluster, each with the restore that has made it.
pub(crate) struct Existing(SortedMap<String, Option<Provenance>>);

struct Provenance {
    origin: Origin,
    state: TopicState,
    was_chosen: bool,
}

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
    let mut existing = SortedMap::new();
    describe_many_settings(cluster, Target::Any, &owners, Some(&[SOURCE, FINISHED]), |index, entries| {
        let entries = entries.unwrap_or_default();
        let is_finished = value_of(&entries, FINISHED).is_some_and(|time| time != "-1");
        let state = if is_finished { TopicState::Restored } else { TopicState::Interrupted };
        let source = value_of(&entries, SOURCE).unwrap_or_default();
        // A topic may have the name of the suffix.
        let chosen = source.strip_suffix(CHOSEN).and_then(Origin::parse);
        let was_chosen = chosen.is_some();
        let origin = chosen.or_else(|| Origin::parse(source));
        existing.insert(names[index].clone(), origin.map(|origin| Provenance { origin, state, was_chosen }));
        Ok(())
    })?;
    Ok(Existing(existing))
}

pub(crate) fn value_of<'a>(entries: &'a [SettingEntry], name: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_deref()
}

impl Existing {
    pub fn unfinished(&self) -> impl Iterator<Item = (&str, &Origin)> {
        self.in_state(TopicState::Interrupted)
    }

    pub fn in_state(&self, state: TopicState) -> impl Iterator<Item = (&str, &Origin)> {
        let restored = self.0.iter().filter_map(|(name, restore)| Some((name.as_str(), restore.as_ref()?)));
        restored.filter(move |(_, it)| it.state == state).map(|(name, it)| (name, &it.origin))
    }

    /// Whether all topics are from this point, and no restore of the whole cluster has ended.
    pub fn only_begin(&self, point: &Point) -> bool {
        self.0.values().all(|restore| {
            restore.as_ref().is_some_and(|it| {
                it.origin == Origin::of(point, &it.origin.topic)
                    && (it.was_chosen || it.state == TopicState::Interrupted)
            })
        })
    }

    /// How far the restore with this origin has got. `None` if another topic has the name.
    pub fn state_of(&self, name: &str, origin: &Origin) -> Option<TopicState> {
        match self.0.get(name) {
            None => Some(TopicState::New),
            Some(Some(found)) if found.origin == *origin => Some(found.state),
            Some(_) => None,
        }
    }
}
