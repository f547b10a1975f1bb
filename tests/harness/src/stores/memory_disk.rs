//! A small file system in memory, which a test can fill. It needs root.

use crate::{Result, scratch_folder};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

/// It is unmounted when this value is dropped.
pub struct MemoryDisk {
    folder: tempfile::TempDir,
}

impl MemoryDisk {
    /// Returns None if this user cannot mount it.
    pub fn mount(mebibytes: u64) -> Result<Option<MemoryDisk>> {
        let folder = scratch_folder("mounted")?;
        let size = format!("size={mebibytes}m");
        let status =
            Command::new("mount").args(["-t", "tmpfs", "-o", &size, "pollux-test"]).arg(folder.path()).status();
        Ok(status.is_ok_and(|status| status.success()).then(|| MemoryDisk { folder }))
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    pub fn free(&self) -> Result<u64> {
        let stat = statvfs(self.path())?;
        Ok(stat.f_bavail * stat.f_frsize)
    }

    /// Fills the file system with another file until only `left` bytes are free.
    pub fn crowd(&self, name: &str, left: u64) -> Result<PathBuf> {
        let path = self.path().join(name);
        fallocate(File::create(&path)?, FallocateFlags::empty(), 0, self.free()?.saturating_sub(left))?;
        Ok(path)
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        // A lazy unmount, since a process that is ending may still have files open.
        let _ = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}
