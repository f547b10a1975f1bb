//! The directory id of a node with one drive, and the ids that unfinished commands have chosen. The first namespace of
//! such a node shares the id in `meta.properties`, which the node keeps as a voter.

use crate::directories::{controlplane_path, write_durably};
use crate::start_error::StartError;
use base::{FileError, Uuid};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const CURRENT_FILE: &str = "namespace-id";
/// What that file has in a node with a `DriveList`. A release that knows no such list finds no id in it, and ends.
const SEE_LIST: &str = "This node lists its drives in the file drives, which older releases cannot read.\n\
                        Do not change this file: with only one of its drives, the node would lose records.\n";

pub struct NamespaceId {
    folder: PathBuf,
}

/// A file that exists from the first step of a command to its last. With it, the repeated command knows its own work.
pub struct PendingId {
    path: PathBuf,
}

pub struct ChosenId {
    pub id: Uuid,
    /// `None` for the only drive of a node without a list.
    pub drive: Option<PathBuf>,
}

impl NamespaceId {
    pub fn of(data: &Path) -> NamespaceId {
        NamespaceId { folder: controlplane_path(data) }
    }

    /// `None` if the device was never replaced.
    pub fn current(&self) -> Result<Option<Uuid>, StartError> {
        Ok(read(&self.folder.join(CURRENT_FILE))?.map(|chosen| chosen.id))
    }

    pub fn points_to_list(&self) -> bool {
        fs::read_to_string(self.folder.join(CURRENT_FILE)).is_ok_and(|text| text == SEE_LIST)
    }

    pub fn point_to_list(&self) -> Result<(), FileError> {
        if self.points_to_list() { Ok(()) } else { write_durably(&self.folder.join(CURRENT_FILE), SEE_LIST) }
    }

    /// While this exists, the node does not start.
    pub fn replacement(&self) -> PendingId {
        PendingId { path: self.folder.join("namespace-id.pending") }
    }

    /// While this exists, the node starts without the further drive.
    pub fn addition(&self) -> PendingId {
        PendingId { path: self.folder.join("drives.pending") }
    }

    pub fn ensure_settled(&self) -> Result<(), StartError> {
        let command = match self.replacement().read()? {
            None => return Ok(()),
            Some(ChosenId { drive: None, .. }) => "pollux replace-device".to_owned(),
            Some(ChosenId { drive: Some(drive), .. }) => format!("pollux drive replace {}", drive.display()),
        };
        Err(StartError::Invalid(format!("`{command}` was interrupted on this node; run it again")))
    }

    /// Makes the id of the replacement that of the node's only drive.
    pub fn commit_replacement(&self) -> Result<(), FileError> {
        self.replacement().change("renaming", |path| fs::rename(path, self.folder.join(CURRENT_FILE)))
    }
}

impl PendingId {
    /// What an interrupted command has chosen.
    pub fn read(&self) -> Result<Option<ChosenId>, StartError> {
        read(&self.path)
    }

    pub fn begin(&self, ChosenId { id, drive }: &ChosenId) -> Result<(), FileError> {
        let drive = drive.as_ref().map(|drive| format!("{}\n", drive.display())).unwrap_or_default();
        write_durably(&self.path, &format!("{id}\n{drive}"))
    }

    pub fn end(&self) -> Result<(), FileError> {
        if self.path.exists() { self.change("removing", |path| fs::remove_file(path)) } else { Ok(()) }
    }

    fn change(
        &self,
        attempt: &'static str,
        change: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<(), FileError> {
        let folder = self.path.parent().expect("the file lies in the control plane's directory");
        change(&self.path).and_then(|()| File::open(folder)?.sync_all()).map_err(FileError::on(attempt, &self.path))
    }
}

fn read(path: &Path) -> Result<Option<ChosenId>, StartError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        Err(error) => return Err(FileError::new("reading", path, error).into()),
    };
    let mut lines = text.trim().lines();
    let id = lines.next().unwrap_or_default().trim().parse().map_err(|_| {
        StartError::Invalid(format!(
            "{} has no directory id; write the one into it that `pollux dump DIR superblock` shows",
            path.display()
        ))
    })?;
    Ok(Some(ChosenId { id, drive: lines.next().map(PathBuf::from) }))
}
