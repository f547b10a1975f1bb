//! Chooses the data directory, and expands `~` in paths.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::{Item, kafka_item};
use crate::input::reading::ConfigReading;
use crate::input::written::Written;
use crate::java;
use crate::value::SettingTexts;
use std::path::{Component, Path, PathBuf};

/// The data directory if no setting names one.
pub const DEFAULT_DATA_DIRECTORY: &str = "./pollux-data";

/// What is at a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathContents {
    Missing,
    /// A data directory of Pollux that was formatted for a node without peers.
    LoneNodeData,
    /// The same after another node has joined its cluster.
    JoinedNodeData,
    /// Any other data directory of Pollux, whatever else it holds.
    PolluxData,
    /// A log directory of Apache Kafka.
    KafkaLogs,
    Other,
}

/// The node for which a data directory was formatted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredNode {
    /// None if the id cannot be read.
    pub id: Option<i32>,
    pub reading: ConfigReading,
}

/// What a configuration needs to know about the host's files.
#[derive(Clone, Copy, Debug)]
pub struct HostPaths<'a> {
    /// The user's home directory.
    pub home: Option<&'a Path>,
    pub contents: fn(&Path) -> PathContents,
    pub stored_node: fn(&Path) -> Option<StoredNode>,
    /// The data directory, if another process of the node has chosen it.
    pub chosen: Option<&'a Path>,
    /// The user asks for a new node. A start with another node id may be a mistake in the settings of an existing one.
    pub formats: bool,
}

impl Default for HostPaths<'_> {
    /// A host without files.
    fn default() -> Self {
        HostPaths {
            home: None,
            contents: |_| PathContents::Missing,
            stored_node: |_| None,
            chosen: None,
            formats: false,
        }
    }
}

impl HostPaths<'_> {
    /// The path with the home directory in place of a leading `~`. None if that directory is needed and unknown. A
    /// path stays as written if it exists in a folder that is named `~`, so that a node keeps its data.
    pub fn expanded(&self, path: &Path) -> Option<PathBuf> {
        match path.strip_prefix("~") {
            Ok(rest) if self.is_missing(path) => Some(self.home?.join(rest)),
            _ => Some(path.to_owned()),
        }
    }

    /// As `expanded`, for the path in a setting.
    pub(crate) fn resolve(&self, path: &Path, place: &Place, findings: &mut Findings) -> Option<PathBuf> {
        let shown = path.display();
        let unknown = || place.says(format!("{shown} needs the variable HOME; set it, or write the whole path"));
        let expanded = findings.keep(self.expanded(path).ok_or_else(unknown))?;
        if expanded.starts_with("~") {
            let text = format!("the node uses ./{shown}, because that exists; move it to use the home directory");
            findings.warn(place.says(text));
        }
        Some(expanded)
    }

    pub(crate) fn is_missing(&self, path: &Path) -> bool {
        (self.contents)(path) == PathContents::Missing
    }

    fn holds_data(&self, directory: &Path) -> bool {
        matches!(
            (self.contents)(directory),
            PathContents::PolluxData | PathContents::LoneNodeData | PathContents::JoinedNodeData
        )
    }

    fn ensure_not_kafkas(&self, directory: &Path, place: &Place) -> Result<(), Finding> {
        if (self.contents)(directory) != PathContents::KafkaLogs {
            return Ok(());
        }
        Err(place.says(format!(
            "{} holds the logs of Apache Kafka, which Pollux cannot open. Name another directory, or give one with \
             --data. controlplane/pollux/docs/migration.md says how to move from Kafka",
            directory.display()
        )))
    }
}

/// Kafka's `log.dirs`, or its `log.dir` if that alone is set.
struct LogDirs<'a> {
    name: &'static str,
    place: &'a Place,
    /// At least one.
    paths: Vec<PathBuf>,
}

impl<'a> LogDirs<'a> {
    fn of(items: &'a [Item], kafka: &SettingTexts) -> Option<LogDirs<'a>> {
        let name = ["log.dirs", "log.dir"].into_iter().find(|name| kafka.contains_key(*name))?;
        let paths: Vec<PathBuf> = java::split_list(&kafka[name]).into_iter().map(PathBuf::from).collect();
        debug_assert!(!paths.is_empty(), "the check of the setting refuses an empty list");
        Some(LogDirs { name, place: &kafka_item(items, name)?.place, paths })
    }

    fn choose(&self, node_id: Option<i32>, host: &HostPaths<'_>, findings: &mut Findings) -> Option<PathBuf> {
        let (name, default) = (self.name, Path::new(DEFAULT_DATA_DIRECTORY));
        let holds_data = host.expanded(&self.paths[0]).is_some_and(|first| host.holds_data(&first));
        let is_other_node = |stored: StoredNode| stored.id.is_some() && stored.id != node_id;
        let has_only_default = !holds_data && host.holds_data(default);
        if has_only_default && host.formats && (host.stored_node)(default).is_some_and(is_other_node) {
            let text = format!("{DEFAULT_DATA_DIRECTORY} holds a node with another id, so the new node uses {name}");
            findings.warn(self.place.says(text));
        } else if has_only_default {
            findings.warn(self.place.says(format!(
                "{name} is not used: {} holds no data of Pollux, so the node keeps using {DEFAULT_DATA_DIRECTORY}. To \
                 change that, stop the node and move its data there. For a further node, run `pollux format` first",
                self.paths[0].display()
            )));
            return Some(default.to_owned());
        }
        let first = host.resolve(&self.paths[0], self.place, findings)?;
        if !holds_data {
            // A new node would hide that the records in any of these directories are missing.
            let mut all = self.paths.iter().filter_map(|path| host.expanded(path));
            findings.keep(all.try_for_each(|path| self.ensure_unused(host, &path)))?;
        }
        if self.paths.len() > 1 {
            let text = format!("{name} lists several directories; the node uses only the first, {}", first.display());
            findings.warn(self.place.says(text));
        }
        Some(first)
    }

    fn ensure_unused(&self, host: &HostPaths<'_>, directory: &Path) -> Result<(), Finding> {
        if host.holds_data(directory) {
            return Err(self.place.says(format!(
                "{} holds the data of Pollux, but the node uses only the first directory of {}; put it first",
                directory.display(),
                self.name
            )));
        }
        host.ensure_not_kafkas(directory, self.place)
    }
}

/// The directory of the setting `directory`, else the first of `log.dirs`, else the default.
pub(crate) fn data_directory(
    items: &[Item],
    kafka: &SettingTexts,
    node_id: Option<i32>,
    host: &HostPaths<'_>,
    findings: &mut Findings,
) -> Option<PathBuf> {
    if let Some(chosen) = host.chosen {
        return Some(chosen.to_owned());
    }
    let log_dirs = LogDirs::of(items, kafka);
    let directory = match (items.iter().find(|item| item.key.is_own("directory")), &log_dirs) {
        (Some(item), _) => {
            let directory = named(item, host, findings)?;
            let is_used = |path: &PathBuf| host.expanded(path).is_some_and(|path| is_same(&path, &directory));
            if let Some(unused) = log_dirs.filter(|log_dirs| !log_dirs.paths.iter().all(is_used)) {
                let text =
                    format!("{} is not used, because the data directory is {}", unused.name, directory.display());
                findings.warn(unused.place.says(text));
            }
            directory
        }
        (None, Some(log_dirs)) => log_dirs.choose(node_id, host, findings)?,
        (None, None) => {
            findings.keep(host.ensure_not_kafkas(Path::new(DEFAULT_DATA_DIRECTORY), &Place::Whole))?;
            DEFAULT_DATA_DIRECTORY.into()
        }
    };
    if let (Some(item), Some(path)) = (kafka_item(items, "metadata.log.dir"), kafka.get("metadata.log.dir"))
        && !is_same(Path::new(path), &directory)
    {
        findings.warn(item.place.says("metadata.log.dir is not used; the metadata is in the data directory"));
    }
    Some(directory)
}

fn named(item: &Item, host: &HostPaths<'_>, findings: &mut Findings) -> Option<PathBuf> {
    let text = match &item.value {
        Written::Text(text) if !text.is_empty() => Ok(text),
        _ => item.refuse("directory has to be a path in quotes, such as \"/var/lib/pollux\""),
    };
    let directory = host.resolve(Path::new(findings.keep(text)?), &item.place, findings)?;
    findings.keep(host.ensure_not_kafkas(&directory, &item.place))?;
    Some(directory)
}

fn is_same(one: &Path, other: &Path) -> bool {
    let counts = |part: &Component<'_>| *part != Component::CurDir;
    one.components().filter(counts).eq(other.components().filter(counts))
}

/// Lets Kafka's settings name only the directory that the node uses, because DescribeConfigs reports them.
pub(crate) fn report_only(directory: &Path, kafka: &mut SettingTexts) {
    let used = directory.display().to_string();
    let written = kafka.get("log.dirs").or(kafka.get("log.dir")).map(|text| java::split_list(text));
    if let (Some(written), Some(cordoned)) = (written, kafka.get_mut("cordoned.log.dirs")) {
        let mut entries = java::split_list(cordoned);
        entries.retain(|entry| *entry == used || !written.contains(entry));
        *cordoned = entries.join(",");
    }
    for name in ["log.dir", "metadata.log.dir"] {
        if let Some(value) = kafka.get_mut(name) {
            value.clone_from(&used);
        }
    }
    kafka.insert("log.dirs".to_owned(), used);
}
