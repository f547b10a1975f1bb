//! Chooses the data directory, and expands `~` in paths.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::{Item, kafka_item};
use crate::input::written::Written;
use crate::java;
use crate::value::SettingTexts;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The data directory if no setting names one.
pub const DEFAULT_DATA_DIRECTORY: &str = "./pollux-data";

/// A file in the folder of a drive that is not the data directory. It names that directory.
pub const DRIVE_MARK: &str = "drive-of";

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
    /// The folder of a drive whose node has its data directory elsewhere.
    Drive,
    /// A log directory of Apache Kafka.
    KafkaLogs,
    Other,
}

/// The node for which a data directory was formatted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredNode {
    /// None if the id cannot be read.
    pub id: Option<i32>,
}

/// What a configuration needs to know about the host's files, and about the names that it resolves.
#[derive(Clone, Copy, Debug)]
pub struct HostPaths<'a> {
    /// The user's home directory.
    pub home: Option<&'a Path>,
    pub contents: fn(&Path) -> PathContents,
    pub stored_node: fn(&Path) -> Option<StoredNode>,
    pub stored_drives: fn(&Path) -> StoredDrives,
    /// The absolute path without links, as far as it exists.
    pub real_path: fn(&Path) -> PathBuf,
    /// Looks a host name up.
    pub addresses: fn(&str) -> io::Result<Vec<IpAddr>>,
    /// The node keeps its records in memory, on one drive.
    pub is_ephemeral: bool,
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
            stored_drives: |_| StoredDrives::None,
            real_path: absolute,
            addresses: |_| Ok(Vec::new()),
            is_ephemeral: false,
            chosen: None,
            formats: false,
        }
    }
}

impl HostPaths<'_> {
    /// The path with the home directory in place of a leading `~`. None if that directory is needed and unknown.
    pub fn expanded(&self, path: &Path) -> Option<PathBuf> {
        match path.strip_prefix("~") {
            Ok(rest) => Some(self.home?.join(rest)),
            Err(_) => Some(path.to_owned()),
        }
    }

    /// As `expanded`, for the path in a setting.
    pub(crate) fn resolve(&self, path: &Path, place: &Place, findings: &mut Findings) -> Option<PathBuf> {
        findings.keep(self.ensure_expands(path, place))?;
        self.expanded(path)
    }

    /// Also refuses a path that exists in a folder with the name `~`. That may hold the data that the user means.
    pub(crate) fn ensure_expands(&self, path: &Path, place: &Place) -> Result<(), Finding> {
        let shown = path.display();
        if path.starts_with("~") && !self.is_missing(path) {
            return Err(place.says(format!(
                "{shown} means the home directory, but ./{shown} exists; write ./{shown}, or move it to the home directory"
            )));
        }
        let reason = || format!("{shown} needs the variable HOME; set it, or write the whole path");
        self.expanded(path).map(drop).ok_or_else(|| place.says(reason()))
    }

    pub(crate) fn is_missing(&self, path: &Path) -> bool {
        (self.contents)(path) == PathContents::Missing
    }

    pub(crate) fn holds_data(&self, directory: &Path) -> bool {
        matches!(
            (self.contents)(directory),
            PathContents::PolluxData | PathContents::LoneNodeData | PathContents::JoinedNodeData
        )
    }

    /// Refuses a folder in which a new node would hide the records of another.
    pub(crate) fn ensure_usable(&self, directory: &Path, place: &Place) -> Result<(), Finding> {
        let shown = directory.display();
        match (self.contents)(directory) {
            PathContents::KafkaLogs => Err(place.says(format!(
                "{shown} holds the logs of Apache Kafka, which Pollux cannot open. Name another directory, or give one \
                 with --data. controlplane/pollux/docs/migration.md says how to move from Kafka"
            ))),
            PathContents::Drive => Err(place.says(format!(
                "{shown} is a drive of a node whose data directory is not there; {shown}/{DRIVE_MARK} names it. Mount \
                 that directory, or name it in metadata.log.dir. For a new node, empty the folders of all drives"
            ))),
            _ => Ok(()),
        }
    }
}

/// Kafka's `log.dirs`, or its `log.dir` if that alone is set.
pub(crate) struct LogDirs<'a> {
    name: &'static str,
    pub place: &'a Place,
    /// At least one.
    pub paths: Vec<PathBuf>,
    /// Kafka's `metadata.log.dir`.
    metadata: Option<PathBuf>,
}

impl<'a> LogDirs<'a> {
    pub(crate) fn of(items: &'a [Item], kafka: &SettingTexts) -> Option<LogDirs<'a>> {
        let name = ["log.dirs", "log.dir"].into_iter().find(|name| kafka.contains_key(*name))?;
        let paths: Vec<PathBuf> = java::split_list(&kafka[name]).into_iter().map(PathBuf::from).collect();
        debug_assert!(!paths.is_empty(), "the check of the setting refuses an empty list");
        Some(LogDirs { name, place: &kafka_item(items, name)?.place, paths, metadata: metadata_log_dir(kafka) })
    }

    pub(crate) fn absolute(&self, host: &HostPaths<'_>) -> Vec<PathBuf> {
        self.paths.iter().filter_map(|path| host.expanded(path)).map(|path| absolute(&path)).collect()
    }

    /// The places at which these settings may mean the data directory.
    fn candidates(&self, host: &HostPaths<'_>) -> impl Iterator<Item = PathBuf> {
        self.metadata.iter().chain(&self.paths).filter_map(|path| host.expanded(path))
    }

    /// Whether the setting is about the node in this data directory.
    pub(crate) fn belongs_to(&self, directory: &Path, host: &HostPaths<'_>) -> bool {
        self.candidates(host).any(|path| is_same(&path, directory))
    }

    fn choose(&self, node_id: Option<i32>, host: &HostPaths<'_>, findings: &mut Findings) -> Option<PathBuf> {
        let (name, default) = (self.name, Path::new(DEFAULT_DATA_DIRECTORY));
        let first = host.expanded(&self.paths[0]);
        if first.as_ref().is_some_and(|first| host.holds_data(first)) {
            return host.resolve(&self.paths[0], self.place, findings);
        }
        // A node that lists its drives finds its metadata in any order of the entries.
        let lists_drives =
            |path: &PathBuf| matches!((host.stored_drives)(path), StoredDrives::Planned | StoredDrives::Listed(_));
        if let Some(found) = self.candidates(host).find(lists_drives) {
            return Some(found);
        }
        let metadata = self.metadata.as_ref().and_then(|path| host.expanded(path));
        if host.holds_data(default) && !metadata.is_some_and(|path| host.holds_data(&path)) {
            findings.keep(ensure_further_node(name, node_id, host, self.place))?;
        }
        // The nodes of `start --nodes` stay where they are too.
        let has_nodes = first.is_some_and(|first| (host.stored_node)(&first).is_some());
        let written = self.metadata.as_ref().filter(|_| !has_nodes).unwrap_or(&self.paths[0]);
        let directory = host.resolve(written, self.place, findings)?;
        findings.keep(host.ensure_usable(&directory, self.place))?;
        Some(directory)
    }
}

/// For a setting that names a directory without a node, while the default directory has one. A start would serve an empty
/// node in its place. Only the format of a node with another id may go on.
fn ensure_further_node(
    setting: &str,
    node_id: Option<i32>,
    host: &HostPaths<'_>,
    place: &Place,
) -> Result<(), Finding> {
    let stored_id = (host.stored_node)(Path::new(DEFAULT_DATA_DIRECTORY)).and_then(|stored| stored.id);
    if host.formats && stored_id.is_some() && stored_id != node_id {
        return Ok(());
    }
    Err(place.says(format!(
        "{DEFAULT_DATA_DIRECTORY} holds a node, but {setting} names a directory without one. To keep that node, add \
         --data {DEFAULT_DATA_DIRECTORY}, or move its data. For a new node, name its directory with --data"
    )))
}

fn metadata_log_dir(kafka: &SettingTexts) -> Option<PathBuf> {
    kafka.get("metadata.log.dir").map(|path| java::trim(path)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The directory of the setting `directory`, else that in which `log.dirs` or `metadata.log.dir` finds a node. A new node
/// takes `metadata.log.dir`, else the first of `log.dirs`, else the default.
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
    let metadata = kafka_item(items, "metadata.log.dir").zip(metadata_log_dir(kafka));
    let default = Path::new(DEFAULT_DATA_DIRECTORY);
    let directory = match (items.iter().find(|item| item.key.is_own("directory")), &log_dirs, &metadata) {
        (Some(item), ..) => {
            let directory = named(item, host, findings)?;
            if let Some(unused) = log_dirs.filter(|log_dirs| !log_dirs.belongs_to(&directory, host)) {
                let text =
                    format!("{} is not used, because the data directory is {}", unused.name, directory.display());
                findings.warn(unused.place.says(text));
            }
            directory
        }
        (None, Some(log_dirs), _) => log_dirs.choose(node_id, host, findings)?,
        (None, None, Some((item, path))) => {
            let directory = host.resolve(path, &item.place, findings)?;
            let has_node = |path: &Path| host.holds_data(path) || (host.stored_node)(path).is_some();
            if has_node(default) && !has_node(&directory) {
                findings.keep(ensure_further_node("metadata.log.dir", node_id, host, &item.place))?;
            }
            findings.keep(host.ensure_usable(&directory, &item.place))?;
            directory
        }
        (None, None, None) => {
            findings.keep(host.ensure_usable(default, &Place::Whole))?;
            default.to_owned()
        }
    };
    if let Some((item, path)) = metadata
        && !host.expanded(&path).is_some_and(|path| is_same(&path, &directory))
    {
        let text = format!("metadata.log.dir is not used; the node keeps its metadata in {}", directory.display());
        findings.warn(item.place.says(text));
    }
    Some(directory)
}

fn named(item: &Item, host: &HostPaths<'_>, findings: &mut Findings) -> Option<PathBuf> {
    let text = match &item.value {
        Written::Text(text) if !text.is_empty() => Ok(text),
        _ => item.refuse("directory has to be a path in quotes, such as \"/var/lib/pollux\""),
    };
    let directory = host.resolve(Path::new(findings.keep(text)?), &item.place, findings)?;
    findings.keep(host.ensure_usable(&directory, &item.place))?;
    Some(directory)
}

/// The path from the root, without `.` and without a slash at its end. Links stay as they are.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).as_deref().unwrap_or(path).components().collect()
}

pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    absolute(one) == absolute(other)
}

/// What a data directory says about the drives of its node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredDrives {
    /// The directory has no node.
    None,
    /// A first start or a format has begun, and has not ended. The settings still decide.
    Planned,
    /// The node's only drive has the name of the data directory.
    One,
    Listed(Vec<PathBuf>),
}
