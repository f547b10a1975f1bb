//! The directory id of a namespace that has replaced another. The first namespace of a node shares the id in
//! `meta.properties`, which the node keeps as a voter.

use crate::directories::{controlplane_path, write_durably};
use crate::start_error::StartError;
use base::{FileError, Uuid};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const CURRENT_FILE: &str = "namespace-id";
/// Exists from the first step of a replacement to its last.
const PENDING_FILE: &str = "namespace-id.pending";

pub struct NamespaceId {
    folder: PathBuf,
}

impl NamespaceId {
    pub fn of(data: &Path) -> NamespaceId {
        NamespaceId { folder: controlplane_path(data) }
    }

    /// `None` if the device was never replaced.
    pub fn current(&self) -> Result<Option<Uuid>, StartError> {
        self.read(CURRENT_FILE)
    }

    /// The id that an interrupted replacement has chosen.
    pub fn pending(&self) -> Result<Option<Uuid>, StartError> {
        self.read(PENDING_FILE)
    }

    pub fn ensure_settled(&self) -> Result<(), StartError> {
        let reason = "`pollux replace-device` was interrupted on this node; run it again";
        self.pending()?.map_or(Ok(()), |_| Err(StartError::Invalid(reason.to_owned())))
    }

    pub fn begin(&self, id: Uuid) -> Result<(), FileError> {
        write_durably(&self.folder.join(PENDING_FILE), &format!("{id}\n"))
    }

    pub fn abandon(&self) -> Result<(), FileError> {
        self.change_pending("removing", |path| fs::remove_file(path))
    }

    pub fn commit(&self) -> Result<(), FileError> {
        self.change_pending("renaming", |path| fs::rename(path, self.folder.join(CURRENT_FILE)))
    }

    fn change_pending(
        &self,
        attempt: &'static str,
        change: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<(), FileError> {
        let path = self.folder.join(PENDING_FILE);
        change(&path).and_then(|()| File::open(&self.folder)?.sync_all()).map_err(FileError::on(attempt, &path))
    }

    fn read(&self, name: &str) -> Result<Option<Uuid>, StartError> {
        let path = self.folder.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map(Some).map_err(|_| {
                StartError::Invalid(format!(
                    "{} has no directory id; write the one into it that `pollux dump DIR superblock` shows",
                    path.display()
                ))
            }),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(FileError::new("reading", &path, error).into()),
        }
    }
}
