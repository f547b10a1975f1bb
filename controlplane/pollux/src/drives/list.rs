//! The file `controlplane/drives`: the name, the directory id and the last device of each drive of a node.

use super::namespace_id::NamespaceId;
use crate::directories::{controlplane_path, real_path, write_durably, write_first_durably};
use crate::start_error::StartError;
use base::{DeviceName, FileError, Uuid};
use serde::{Deserialize, Serialize};
use settings::{StoredDrives, absolute};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const VERSION: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drive {
    pub name: PathBuf,
    pub id: Uuid,
    pub device: DeviceName,
    /// No data plane has used the drive, and it may still have to be formatted.
    pub is_new: bool,
}

#[derive(Clone, Debug)]
pub struct DriveList {
    /// The data directory, as an absolute path.
    data: PathBuf,
    /// Where the data directory was when the list was written, if it has been moved or copied since.
    moved_from: Option<PathBuf>,
    /// At least one.
    pub drives: Vec<Drive>,
}

#[derive(Serialize, Deserialize)]
struct StoredList {
    version: u64,
    /// The data directory, as the names of the drives spell it.
    directory: PathBuf,
    real_directory: PathBuf,
    drives: Vec<StoredDrive>,
}

#[derive(Serialize, Deserialize)]
struct StoredDrive {
    name: PathBuf,
    id: String,
    device: String,
    is_new: bool,
}

fn list_path(data: &Path) -> PathBuf {
    controlplane_path(data).join("drives")
}

impl DriveList {
    pub fn new(data: &Path, drives: Vec<Drive>) -> DriveList {
        DriveList { data: absolute(data), moved_from: None, drives }
    }

    /// `None` if the data directory is the only drive of its node, or has no node.
    pub fn read(data: &Path) -> Result<Option<DriveList>, StartError> {
        let path = list_path(data);
        let invalid = |reason: String| {
            StartError::Invalid(format!(
                "{} lists the drives of this node, but {reason}; see controlplane/pollux/docs/drives.md#the-list-of-drives",
                path.display()
            ))
        };
        // The list is written before its mark, so another process cannot add both between these two looks.
        let is_expected = NamespaceId::of(data).points_to_list();
        match std::fs::read(&path) {
            Ok(bytes) => DriveList::decode(data, &bytes).map(Some).map_err(invalid),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Err(FileError::new("reading", &path, error).into())
            }
            Err(_) if is_expected => Err(invalid("it is missing".to_owned())),
            Err(_) => Ok(None),
        }
    }

    fn decode(data: &Path, bytes: &[u8]) -> Result<DriveList, String> {
        let damaged = |error: serde_json::Error| format!("it is damaged: {error}");
        let value: serde_json::Value = serde_json::from_slice(bytes).map_err(damaged)?;
        if let Some(version) = value["version"].as_u64().filter(|version| *version > VERSION) {
            return Err(format!("it has version {version}, which only a newer release can read"));
        }
        let stored: StoredList = serde_json::from_value(value).map_err(damaged)?;
        let data = absolute(data);
        // If the directory has the name of another drive now, two mount points were swapped.
        let has_moved =
            real_path(&data) != stored.real_directory && stored.drives.iter().all(|drive| drive.name != data);
        let follow = |path: PathBuf| match path.strip_prefix(&stored.directory) {
            Ok(inside) if has_moved => absolute(&data.join(inside)),
            _ => path,
        };
        let mut drives: Vec<Drive> = Vec::new();
        for StoredDrive { name, id, device, is_new } in stored.drives {
            let id = id.parse().map_err(|_| format!("{id} is no directory id"))?;
            let device = match device.parse()? {
                DeviceName::Path(path) => DeviceName::Path(follow(path)),
                other => other,
            };
            let name = follow(name);
            if drives.iter().any(|earlier| earlier.id == id || earlier.name == name) {
                return Err(format!("it has the name or the id of {} twice", name.display()));
            }
            drives.push(Drive { name, id, device, is_new });
        }
        if drives.is_empty() {
            return Err("it is empty".to_owned());
        }
        Ok(DriveList { moved_from: has_moved.then_some(stored.directory), data, drives })
    }

    fn encode(&self) -> Result<String, StartError> {
        let stored = |drive: &Drive| StoredDrive {
            name: drive.name.clone(),
            id: drive.id.to_string(),
            device: drive.device.to_string(),
            is_new: drive.is_new,
        };
        let list = StoredList {
            version: VERSION,
            directory: self.data.clone(),
            real_directory: real_path(&self.data),
            drives: self.drives.iter().map(stored).collect(),
        };
        let text = serde_json::to_string_pretty(&list);
        text.map(|text| text + "\n").map_err(|error| StartError::Invalid(format!("listing the drives: {error}")))
    }

    pub fn write(&self) -> Result<(), StartError> {
        write_durably(&list_path(&self.data), &self.encode()?)?;
        self.refuse_older_releases()
    }

    /// Writes the list of a new node, unless the other process of that node has been faster.
    pub fn write_first(&self) -> Result<(), StartError> {
        write_first_durably(&list_path(&self.data), &self.encode()?)?;
        self.refuse_older_releases()
    }

    /// A crash may leave the list without this mark. So each start sets it, before any drive takes records.
    pub fn refuse_older_releases(&self) -> Result<(), StartError> {
        Ok(NamespaceId::of(&self.data).point_to_list()?)
    }

    /// Refuses a copy of the data directory that would use a drive of the original. `is_named` tells the drives that the
    /// operator has asked for.
    pub fn ensure_no_copy(&self, is_named: impl Fn(&Drive) -> bool) -> Result<(), StartError> {
        let Some(original) = &self.moved_from else { return Ok(()) };
        let is_inside = |drive: &Drive| matches!(&drive.device, DeviceName::Path(path) if path.starts_with(&self.data));
        match self.drives.iter().find(|drive| !is_inside(drive) && !is_named(drive)) {
            Some(drive) => Err(StartError::Invalid(format!(
                "{} belongs to the directory {}, and a copy of that directory must not use it. If the directory was \
                 moved, start the node once with its drives in log.dirs or data.device",
                drive.device,
                original.display()
            ))),
            None => Ok(()),
        }
    }

    /// Notes on which devices a start has found the drives with these ids. Writes the list only if it changes.
    pub fn remember(mut self, found: &[(Uuid, DeviceName)]) -> Result<(), StartError> {
        let before = self.drives.clone();
        for (id, device) in found {
            self.place(*id, device);
        }
        if self.drives == before && self.moved_from.is_none() { Ok(()) } else { self.write() }
    }

    /// A file in the folder of a drive gives the drive its name, as in Kafka. A raw device keeps the name of its drive,
    /// because the kernel may number the devices anew at each boot.
    pub fn place(&mut self, id: Uuid, device: &DeviceName) {
        let Some(at) = self.drives.iter().position(|drive| drive.id == id) else { return };
        let Some(other) = self.drives.iter().position(|drive| drive.device == *device) else {
            self.drives[at].device = device.clone();
            return;
        };
        if self.drives[at].lies_in_its_folder() && self.drives[other].lies_in_its_folder() {
            self.drives[at].id = std::mem::replace(&mut self.drives[other].id, id);
        } else {
            self.drives[other].device = std::mem::replace(&mut self.drives[at].device, device.clone());
        }
    }

    /// What the settings need to know.
    pub fn for_settings(&self) -> StoredDrives {
        if self.drives.iter().all(|drive| drive.is_new) {
            return StoredDrives::Planned;
        }
        StoredDrives::Listed(self.drives.iter().map(|drive| drive.name.clone()).collect())
    }
}

impl Drive {
    pub fn lies_in_its_folder(&self) -> bool {
        matches!(&self.device, DeviceName::Path(path) if path.parent() == Some(&self.name))
    }
}

/// The position of the drive that an operator means by a name or a directory id.
pub fn find_drive(drives: &[Drive], given: &Path) -> Result<usize, StartError> {
    let by_name = drives.iter().position(|drive| drive.name == absolute(given) || *given == *drive.id.to_string());
    by_name.or_else(|| drives.iter().position(|drive| real_path(&drive.name) == real_path(given))).ok_or_else(|| {
        StartError::Invalid(format!("the node has no drive {}; name one of {}", given.display(), names_of(drives)))
    })
}

pub fn names_of(drives: &[Drive]) -> String {
    drives.iter().map(|drive| drive.name.display().to_string()).collect::<Vec<_>>().join(", ")
}

pub fn drive_options(drive: &Drive, is_new: bool) -> startup::DriveOptions {
    startup::DriveOptions { name: drive.name.display().to_string(), device: drive.device.clone(), id: drive.id, is_new }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(data: &str, drives: [(&str, &str); 2]) -> DriveList {
        let drive = |(id, (name, device)): (u128, (&str, &str))| Drive {
            name: name.into(),
            id: Uuid(id),
            device: device.parse().unwrap(),
            is_new: false,
        };
        DriveList::new(data.as_ref(), (1..).zip(drives).map(drive).collect())
    }

    #[test]
    fn swapped_folders_swap_their_names_and_swapped_devices_keep_them() {
        let mut files = list("/m", [("/a", "/a/namespace"), ("/b", "/b/namespace")]);
        files.place(Uuid(1), &"/b/namespace".parse().unwrap());
        assert_eq!(files.drives[1].id, Uuid(1));
        assert_eq!(files.drives[0].id, Uuid(2));
        let mut raw = list("/m", [("/a", "/dev/x"), ("/b", "/dev/y")]);
        raw.place(Uuid(1), &"/dev/y".parse().unwrap());
        assert_eq!(raw.drives, list("/m", [("/a", "/dev/y"), ("/b", "/dev/x")]).drives);
    }

    #[test]
    fn a_copy_takes_the_drives_inside_it_and_no_others() {
        let text = list("/m", [("/m", "/m/namespace"), ("/b", "/b/namespace")]).encode().unwrap();
        let copy = DriveList::decode("/copy".as_ref(), text.as_bytes()).unwrap();
        assert_eq!(copy.drives, list("/copy", [("/copy", "/copy/namespace"), ("/b", "/b/namespace")]).drives);
        assert!(copy.ensure_no_copy(|_| false).unwrap_err().to_string().contains("/b/namespace belongs to"));
        assert!(copy.ensure_no_copy(|drive| drive.name == Path::new("/b")).is_ok());
    }

    #[test]
    fn version_1_stays_readable() {
        let text = r#"{"version": 1, "directory": "/m", "real_directory": "/m", "drives": [
            {"name": "/a", "id": "AAAAAAAAAAAAAAAAAAAAAQ", "device": "/a/namespace", "is_new": false},
            {"name": "/b", "id": "AAAAAAAAAAAAAAAAAAAAAg", "device": "/dev/y", "is_new": false}]}"#;
        let read = DriveList::decode("/m".as_ref(), text.as_bytes()).unwrap();
        assert_eq!(read.drives, list("/m", [("/a", "/a/namespace"), ("/b", "/dev/y")]).drives);
    }

    #[test]
    fn a_damaged_or_newer_list_is_refused() {
        let text = list("/m", [("/a", "/dev/x"), ("/b", "/dev/y")]).encode().unwrap();
        for (text, reason) in [
            (text.replace("\"version\": 1", "\"version\": 2"), "only a newer release"),
            (text.replace("\"/b\"", "\"/a\""), "twice"),
            (text[..40].to_owned(), "damaged"),
        ] {
            assert!(DriveList::decode("/m".as_ref(), text.as_bytes()).unwrap_err().contains(reason), "{text}");
        }
    }
}
