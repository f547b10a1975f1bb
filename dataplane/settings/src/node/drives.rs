//! The names of the drives that a node uses, and how Kafka's settings report them.

use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::Item;
use crate::java;
use crate::node::data_directory::{HostPaths, LogDirs, PathContents, StoredDrives, absolute, is_same};
use crate::value::SettingTexts;
use base::DeviceName;
use std::path::{Path, PathBuf};

/// The most drives of one node.
pub const DRIVES_MAX: usize = 32;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DriveNames {
    /// At least one. They are absolute, except for a data directory that is the only drive of its node.
    pub used: Vec<PathBuf>,
    /// The entries of `log.dirs` as absolute paths. Empty if that setting is missing or not used.
    pub log_dirs: Vec<PathBuf>,
}

/// What decides on the drives.
pub(crate) struct DriveSettings<'a> {
    pub items: &'a [Item],
    pub kafka: &'a SettingTexts,
    pub directory: &'a Path,
    pub devices: &'a [DeviceName],
    pub host: &'a HostPaths<'a>,
}

impl DriveSettings<'_> {
    pub(crate) fn names(&self, findings: &mut Findings) -> Option<DriveNames> {
        let roles = self.kafka.get("process.roles").map(|roles| java::split_list(roles));
        let is_broker = roles.is_none_or(|roles| roles.iter().any(|role| role == "broker"));
        let only_directory = vec![self.directory.to_owned()];
        if self.host.is_ephemeral || !is_broker {
            return Some(DriveNames { used: only_directory, log_dirs: Vec::new() });
        }
        let setting = LogDirs::of(self.items, self.kafka).filter(|it| it.belongs_to(self.directory, self.host));
        let log_dirs = setting.as_ref().map(|setting| setting.absolute(self.host)).unwrap_or_default();
        let place = setting.as_ref().map_or(&Place::Whole, |setting| setting.place);
        let used = match (self.host.stored_drives)(self.directory) {
            StoredDrives::Listed(names) if !names.is_empty() => names,
            StoredDrives::One | StoredDrives::Listed(_) => only_directory,
            stored @ (StoredDrives::None | StoredDrives::Planned) => {
                let mut entries = setting.iter().flat_map(|setting| &setting.paths);
                findings.keep(entries.try_for_each(|entry| self.host.ensure_expands(entry, place)))?;
                let names = self.of_new_node(&log_dirs).map_err(|reason| place.says(reason));
                let names = findings.keep(names)?;
                findings.keep(log_dirs.iter().try_for_each(|entry| self.ensure_unused(entry, &stored, place)))?;
                if matches!(&names[..], [one] if is_same(one, self.directory)) { only_directory } else { names }
            }
        };
        let unused = log_dirs.iter().filter(|entry| !used.iter().any(|name| absolute(name).starts_with(entry)));
        let unused: Vec<String> = unused.map(|entry| entry.display().to_string()).collect();
        if !unused.is_empty() {
            findings.warn(place.says(format!(
                "the node uses only {}, and not {}. To add drives, stop the node and run `pollux drive add` with the \
                 same options",
                joined(&used),
                unused.join(",")
            )));
        }
        Some(DriveNames { used, log_dirs })
    }

    fn of_new_node(&self, log_dirs: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
        let first = log_dirs.first().cloned().unwrap_or_else(|| absolute(self.directory));
        let names = match (self.devices.len(), log_dirs.len()) {
            (1, _) | (0, 0) => vec![first],
            (0, _) => log_dirs.to_vec(),
            (devices, entries) if devices == entries => log_dirs.to_vec(),
            (devices, 0 | 1) => (1..=devices).map(|number| numbered_drive(&first, number)).collect(),
            (devices, entries) => {
                return Err(format!(
                    "data.device lists {devices} devices for {entries} directories; give one directory for each \
                     device, or only one"
                ));
            }
        };
        if names.len() > 1 {
            ensure_distinct_drives(&names, self.host)?;
        }
        let nested = |one: &PathBuf| names.iter().find(|other| *other != one && self.is_within(one, other));
        match names.iter().find_map(|one| Some((one, nested(one)?))) {
            Some((inner, outer)) => Err(format!(
                "the drive {} lies within the drive {}; name folders that lie side by side",
                inner.display(),
                outer.display()
            )),
            None => Ok(names),
        }
    }

    fn is_within(&self, inner: &Path, outer: &Path) -> bool {
        (self.host.real_path)(inner).starts_with((self.host.real_path)(outer))
    }

    /// A new node would hide that the records in any of its directories are missing.
    fn ensure_unused(&self, entry: &Path, stored: &StoredDrives, place: &Place) -> Result<(), Finding> {
        if is_same(entry, self.directory) {
            return Ok(());
        }
        if self.host.holds_data(entry) {
            return Err(place.says(format!(
                "{} holds the data of Pollux, but the node looks for that in the first of its directories; put it first",
                entry.display()
            )));
        }
        // The folder may be one that an interrupted first start has prepared.
        if *stored == StoredDrives::Planned && (self.host.contents)(entry) == PathContents::Drive {
            return Ok(());
        }
        self.host.ensure_usable(entry, place)
    }
}

/// The name of a drive that has only a device in the settings.
pub fn numbered_drive(folder: &Path, number: usize) -> PathBuf {
    absolute(folder).join(format!("drive-{number}"))
}

/// Refuses too many drives, one folder under two names, and a name that `log.dirs` cannot list.
pub fn ensure_distinct_drives(names: &[PathBuf], host: &HostPaths<'_>) -> Result<(), String> {
    if names.len() > DRIVES_MAX {
        return Err(format!("a node has at most {DRIVES_MAX} drives, and these are {}; name fewer", names.len()));
    }
    let real: Vec<PathBuf> = names.iter().map(|name| (host.real_path)(name)).collect();
    for (at, name) in names.iter().enumerate() {
        if name.to_str().is_none_or(|name| name.contains([',', '\n'])) {
            return Err(format!(
                "{name:?} cannot be an entry of log.dirs; name a folder without a comma or a line break in its path"
            ));
        }
        if let Some(earlier) = real[..at].iter().position(|other| *other == real[at]) {
            return Err(format!(
                "{} and {} are the same folder; name each drive once",
                names[earlier].display(),
                name.display()
            ));
        }
    }
    Ok(())
}

/// Refuses one device under two names.
pub fn ensure_distinct_devices(devices: &[DeviceName], host: &HostPaths<'_>) -> Result<(), String> {
    let is_same = |one: &DeviceName, other: &DeviceName| match (one, other) {
        (DeviceName::Path(one), DeviceName::Path(other)) => (host.real_path)(one) == (host.real_path)(other),
        _ => one == other,
    };
    for (at, device) in devices.iter().enumerate() {
        if let Some(earlier) = devices[..at].iter().find(|earlier| is_same(earlier, device)) {
            return Err(format!("{earlier} and {device} are the same device; name each drive once"));
        }
    }
    Ok(())
}

fn joined(names: &[PathBuf]) -> String {
    names.iter().map(|name| name.display().to_string()).collect::<Vec<_>>().join(",")
}

/// Lets Kafka's settings name only the directories that the node uses, because DescribeConfigs reports them.
pub(crate) fn report_used(directory: &Path, used: &[PathBuf], host: &HostPaths<'_>, kafka: &mut SettingTexts) {
    let written = kafka.get("log.dirs").or(kafka.get("log.dir")).map(|text| java::split_list(text));
    if let (Some(written), Some(cordoned)) = (written, kafka.get_mut("cordoned.log.dirs")) {
        let as_used = |entry: String| {
            if !written.contains(&entry) {
                return Some(PathBuf::from(entry));
            }
            let path = host.expanded(entry.as_ref())?;
            used.iter().find(|name| is_same(name, &path)).cloned()
        };
        *cordoned = joined(&Vec::from_iter(java::split_list(cordoned).into_iter().filter_map(as_used)));
    }
    for (name, path) in [("log.dir", used[0].as_path()), ("metadata.log.dir", directory)] {
        if let Some(value) = kafka.get_mut(name) {
            *value = path.display().to_string();
        }
    }
    kafka.insert("log.dirs".to_owned(), joined(used));
}
