//! Writes files of results. A write that fails leaves the earlier file as it was.

use crate::error::PerfError;
use base::FileError;
use rustix::fs::Mode;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A new file beside its target. It is removed unless it has taken the target's place.
struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Draft {
    /// `None` if the target can only be written in place: a pipe, a device, or a file in a read-only folder.
    fn beside(target: &Path) -> io::Result<Option<Draft>> {
        let old = fs::metadata(target).ok();
        if old.as_ref().is_some_and(fs::Metadata::is_dir) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let is_stream = target.starts_with("/dev/fd") || target.parent() == Some(Path::new("/dev"));
        if is_stream || old.as_ref().is_some_and(|old| !old.is_file()) {
            return Ok(None);
        }
        // A symbolic link stays, and its file is replaced.
        let target = target.canonicalize().unwrap_or_else(|_| target.to_owned());
        let random = getrandom::u32().unwrap_or_else(|_| std::process::id());
        let path = target.with_file_name(format!(".pollux-perf-{random:08x}.tmp"));
        let draft = match File::create_new(&path) {
            Ok(file) => Draft { file, path, target },
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && old.is_some() => return Ok(None),
            Err(error) => return Err(error),
        };
        if let Some(old) = old {
            // Some file systems have no modes.
            let _unsupported = draft.file.set_permissions(old.permissions());
        }
        Ok(Some(draft))
    }

    fn publish(mut self, text: &str) -> io::Result<()> {
        self.file.write_all(text.as_bytes())?;
        self.file.sync_all()?;
        fs::rename(&self.path, &self.target)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _renamed = fs::remove_file(&self.path);
    }
}

/// Lets all users read the files that this process creates from now on. The executable starts with the umask of a node,
/// whose files are private.
pub(crate) fn share_new_files() {
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
}

/// Fails if no file can be created there. It changes nothing.
pub(crate) fn check_writable(path: &Path) -> Result<(), PerfError> {
    Ok(Draft::beside(path).map(drop).map_err(FileError::on("writing", path))?)
}

pub(crate) fn write_file(path: &Path, text: &str) -> Result<(), PerfError> {
    let written = Draft::beside(path).and_then(|draft| match draft {
        Some(draft) => draft.publish(text),
        None => fs::write(path, text),
    });
    Ok(written.map_err(FileError::on("writing", path))?)
}
