//! A lock on a directory. One process has it at a time, until it drops the lock or ends.

use crate::FileError;
use std::fs::{File, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

const LOCK_FILE: &str = ".lock";
/// Bytes that are read from a lock file. No process id has more digits.
const HOLDER_MAX: u64 = 16;

/// The open lock file. It contains the holder's process id, for the error message of others that want the directory.
#[derive(Debug)]
pub struct DirectoryLock {
    file: File,
}

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error(
        "{} is in use{}; stop that node, or start on another directory",
        .directory.display(),
        .holder.map(|pid| format!(" by process {pid}")).unwrap_or_default()
    )]
    Held { directory: PathBuf, holder: Option<u32> },
    #[error("{0}")]
    File(#[from] FileError),
}

impl DirectoryLock {
    /// Fails at once while another process has the directory.
    pub fn take(directory: &Path) -> Result<DirectoryLock, LockError> {
        let path = directory.join(LOCK_FILE);
        let opened = File::options().create(true).truncate(false).read(true).write(true).open(&path);
        let file = opened.map_err(FileError::on("opening", &path))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut text = String::new();
                // The directory is in use, also if the holder's process id cannot be read.
                let _unnamed = (&file).take(HOLDER_MAX).read_to_string(&mut text);
                return Err(LockError::Held { directory: directory.to_owned(), holder: text.trim().parse().ok() });
            }
            Err(TryLockError::Error(error)) => return Err(FileError::new("locking", &path, error).into()),
        }
        // The lock holds, also if a full file system has no room for the process id.
        let _named = file.set_len(0).and_then(|()| (&file).write_all(std::process::id().to_string().as_bytes()));
        Ok(DirectoryLock { file })
    }
}

impl Drop for DirectoryLock {
    /// Closing is not enough. A child that another thread starts has a copy of the descriptor until its `exec`.
    fn drop(&mut self) {
        let _else_ends_with_the_file = self.file.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let folder = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::take(folder.path()).unwrap();
        let _as_in_a_new_child = lock.file.try_clone().unwrap();
        drop(lock);
        assert!(DirectoryLock::take(folder.path()).is_ok());
    }

    #[test]
    fn a_second_holder_is_refused_and_told_of_the_first() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("lock");
        let missing = DirectoryLock::take(&directory).unwrap_err().to_string();
        assert!(missing.starts_with(&format!("opening {}", directory.join(LOCK_FILE).display())), "{missing}");
        std::fs::create_dir(&directory).unwrap();
        let first = DirectoryLock::take(&directory).unwrap();
        let refused = DirectoryLock::take(&directory).unwrap_err();
        let own = std::process::id();
        assert!(matches!(refused, LockError::Held { holder: Some(pid), .. } if pid == own), "{refused}");
        assert!(refused.to_string().contains(&format!("in use by process {own};")), "{refused}");
        drop(first);
        drop(DirectoryLock::take(&directory).unwrap());
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
