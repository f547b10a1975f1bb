//! Does the quorum's disk jobs and reads on a file system. The calls block, so the daemon makes them on a thread of
//! their own.

use crate::event::{DiskFailed, QuorumEvent};
use crate::storage::disk::{DirectoryReader, DiskJob, DiskRead, FileName, Folder, PARTITION_FOLDER, Step};
use crate::storage::space_reserve::SpaceReserve;
use base::{DirectoryLock, FileError, LockError};
use bytes::Bytes;
use std::collections::HashMap;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Files that stay open between jobs. The active segment has three, and a snapshot one.
const OPEN_MAX: usize = 8;

/// The control plane's directory, locked for this process.
#[derive(Debug)]
pub struct MetadataDirectory {
    root: PathBuf,
    open: HashMap<FileName, File>,
    /// The files at the last `find_lost_file`, unless this process has cut or removed them since.
    seen: HashMap<FileName, Metadata>,
    reserve: Option<SpaceReserve>,
    is_temporary: bool,
    _lock: Option<DirectoryLock>,
}

impl MetadataDirectory {
    /// Creates the directory if it does not exist, and locks it. Fails if another process has locked it.
    pub fn open(root: &Path) -> Result<MetadataDirectory, LockError> {
        base::private_files::create_dir_all(root).map_err(FileError::on("creating the directory", root))?;
        let lock = DirectoryLock::take(root)?;
        Ok(MetadataDirectory::new(root, Some(lock)))
    }

    fn new(root: &Path, lock: Option<DirectoryLock>) -> MetadataDirectory {
        MetadataDirectory {
            root: root.to_owned(),
            open: HashMap::new(),
            seen: HashMap::new(),
            reserve: None,
            is_temporary: false,
            _lock: lock,
        }
    }

    /// Reads the directory without a lock, because taking one writes a file.
    pub fn reader(root: &Path) -> impl DirectoryReader + use<> {
        MetadataDirectory::new(root, None)
    }

    /// Nobody reads these files after a power cut, so they are never synced.
    pub fn make_temporary(&mut self) {
        self.is_temporary = true;
    }

    /// Keeps some space in reserve for these files, for the time when the file system is full.
    pub fn keep_reserve(&mut self) {
        self.reserve = Some(SpaceReserve::open(&self.root));
    }

    /// Fills the reserve up again if a part of it was used and there is free space.
    pub fn refill_reserve(&mut self) {
        self.reserve.iter_mut().for_each(SpaceReserve::refill);
    }

    /// Frees some of the reserve if `error` says that the file system is full. Returns true if the failed operation can
    /// be repeated.
    pub fn free_space_after(&mut self, error: ErrorKind) -> bool {
        self.reserve.as_mut().is_some_and(|reserve| reserve.free_space_after(error))
    }

    /// Returns a file that somebody else has deleted, replaced or truncated since the last call. Writes to an open file
    /// succeed all the same, and no later start would find them.
    pub fn find_lost_file(&mut self) -> Option<PathBuf> {
        let is_lost = |path: &Path, seen: &Metadata| match std::fs::metadata(path) {
            Ok(found) => found.ino() != seen.ino() || found.len() < seen.len(),
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        };
        let mut seen = self.seen.iter().map(|(file, seen)| (self.path(*file), seen));
        let lost = seen.find(|(path, seen)| is_lost(path, seen)).map(|(path, _)| path);
        for (file, _) in self.list().unwrap_or_default() {
            let found = std::fs::metadata(self.path(file));
            self.seen.extend(found.map(|found| (file, found)));
        }
        lost.filter(|_| !self.is_temporary)
    }

    fn folder(&self, folder: Folder) -> PathBuf {
        match folder {
            Folder::Root => self.root.clone(),
            Folder::Partition => self.root.join(PARTITION_FOLDER),
        }
    }

    fn path(&self, file: FileName) -> PathBuf {
        self.folder(file.folder()).join(file.to_string())
    }

    /// Does the steps of a job until one fails.
    pub fn run(&mut self, job: DiskJob) -> QuorumEvent {
        let result = self.run_steps(&job.steps);
        QuorumEvent::DiskDone { ticket: job.ticket, result }
    }

    pub fn run_steps(&mut self, steps: &[Step]) -> Result<(), DiskFailed> {
        for step in steps {
            while let Err(error) = self.step(step) {
                let has_space = self.free_space_after(error.kind());
                // A failed sync is never repeated. The freed space helps the next start.
                if !has_space || matches!(step, Step::Sync(_) | Step::SyncFolder(_)) {
                    let (attempt, path) = self.describe(step);
                    return Err(DiskFailed(FileError::new(attempt, &path, error).to_string()));
                }
            }
        }
        Ok(())
    }

    /// What a step does, and to which path: for error messages.
    fn describe(&self, step: &Step) -> (&'static str, PathBuf) {
        match step {
            Step::CreateFolder => ("creating the directory", self.folder(Folder::Partition)),
            Step::Create(file) => ("creating", self.path(*file)),
            Step::Write { file, .. } => ("writing", self.path(*file)),
            Step::Truncate { file, .. } => ("cutting", self.path(*file)),
            Step::Sync(file) => ("syncing", self.path(*file)),
            Step::Rename { to, .. } => ("replacing", self.path(*to)),
            Step::Remove(file) => ("removing", self.path(*file)),
            Step::SyncFolder(folder) => ("syncing the directory", self.folder(*folder)),
        }
    }

    pub fn read(&self, read: DiskRead) -> QuorumEvent {
        let result = DirectoryReader::read(self, read.file, read.position, read.length as usize);
        let result = result.map(Bytes::from).map_err(|error| DiskFailed(error.to_string()));
        QuorumEvent::ReadDone { ticket: read.ticket, result }
    }

    fn step(&mut self, step: &Step) -> io::Result<()> {
        match step {
            Step::Create(file) | Step::Truncate { file, .. } | Step::Remove(file) => _ = self.seen.remove(file),
            Step::Rename { from, to } => self.seen.retain(|file, _| file != from && file != to),
            Step::CreateFolder | Step::Write { .. } | Step::Sync(_) | Step::SyncFolder(_) => {}
        }
        match step {
            Step::Sync(_) | Step::SyncFolder(_) if self.is_temporary => Ok(()),
            Step::CreateFolder => std::fs::create_dir_all(self.folder(Folder::Partition)),
            Step::Create(file) => {
                self.open.remove(file);
                self.handle(*file, true)?.set_len(0)
            }
            Step::Write { file, position, bytes } => self.handle(*file, false)?.write_all_at(bytes, *position),
            Step::Truncate { file, length } => self.handle(*file, false)?.set_len(*length),
            Step::Sync(file) => self.handle(*file, false)?.sync_all(),
            Step::Rename { from, to } => {
                self.open.remove(from);
                self.open.remove(to);
                std::fs::rename(self.path(*from), self.path(*to))
            }
            Step::Remove(file) => {
                self.open.remove(file);
                match std::fs::remove_file(self.path(*file)) {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                    other => other,
                }
            }
            Step::SyncFolder(folder) => File::open(self.folder(*folder))?.sync_all(),
        }
    }

    fn handle(&mut self, file: FileName, create: bool) -> io::Result<&File> {
        if !self.open.contains_key(&file) {
            if self.open.len() >= OPEN_MAX {
                self.open.clear();
            }
            let handle = OpenOptions::new().write(true).create(create).open(self.path(file))?;
            self.open.insert(file, handle);
        }
        Ok(&self.open[&file])
    }
}

fn read_at(path: &Path, position: u64, length: usize) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let there = file.metadata()?.len().saturating_sub(position);
    let mut bytes = vec![0; usize::try_from(there).unwrap_or(usize::MAX).min(length)];
    file.read_exact_at(&mut bytes, position)?;
    Ok(bytes)
}

fn list_folder(folder: Folder, entries: std::fs::ReadDir) -> io::Result<Vec<(FileName, u64)>> {
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        if let Some(file) = entry.file_name().to_str().and_then(|name| FileName::parse(folder, name)) {
            found.push((file, entry.metadata()?.len()));
        }
    }
    Ok(found)
}

impl DirectoryReader for MetadataDirectory {
    fn list(&self) -> Result<Vec<(FileName, u64)>, FileError> {
        let mut found = Vec::new();
        for folder in [Folder::Root, Folder::Partition] {
            let path = self.folder(folder);
            let listed = match std::fs::read_dir(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries.and_then(|entries| list_folder(folder, entries)),
            };
            found.extend(listed.map_err(FileError::on("listing", &path))?);
        }
        Ok(found)
    }

    fn read(&self, file: FileName, position: u64, length: usize) -> Result<Vec<u8>, FileError> {
        let path = self.path(file);
        read_at(&path, position, length).map_err(FileError::on("reading", &path))
    }
}
