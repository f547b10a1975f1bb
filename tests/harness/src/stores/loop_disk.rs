//! A file system of its own on a loop device, which a test can freeze, fill or abort. It needs root.

use crate::process::{self, need};
use crate::{NODE_PATIENCE, Result, scratch_folder};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The loop device keeps the deleted image, and ends with the mount.
const MOUNT: &str = "mkfs.ext4 -q -m0 -b4096 -E lazy_journal_init=1 image && mkdir mount \
                     && mount -o loop,noinit_itable image mount && rm image && mkdir mount/data";
/// The open descriptor keeps the loop device between the two mounts. The kernel closes the files of a killed process's
/// io_uring a little later.
const MOUNT_AGAIN: &str = "mountpoint -q mount && device=$(findmnt -no SOURCE mount) && exec 9<$device \
                           && until umount mount; do sleep 0.05; done && mount -o noinit_itable $device mount";
const CLEAN_UP: &str = "read line; mountpoint -q mount && { fsfreeze --unfreeze mount; umount --lazy mount; }";
const BLOCK_BYTES: u64 = 4096;

pub struct LoopDisk {
    /// Thaws and unmounts when its input ends, and so also if this process is killed.
    cleaner: Child,
    folder: TempDir,
}

impl LoopDisk {
    /// The image is a sparse file in a temporary folder.
    pub fn mount(bytes: u64) -> Result<LoopDisk> {
        let folder = scratch_folder("disk")?;
        File::create(folder.path().join("image"))?.set_len(bytes)?;
        let mut command = shell(folder.path(), CLEAN_UP);
        let cleaner = command.process_group(0).stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let disk = LoopDisk { cleaner, folder };
        run(disk.folder.path(), MOUNT)?;
        Ok(disk)
    }

    /// A folder on the disk. It is empty at first.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("mount/data")
    }

    /// Writes the dirty pages, so that a later `freeze` is quick.
    pub fn sync(&self) -> Result<()> {
        run(self.folder.path(), "sync --file-system mount")
    }

    /// Each write hangs until the result is dropped. Not even SIGKILL ends a process that waits for one.
    pub fn freeze(&self) -> Result<FrozenDisk> {
        let frozen = FrozenDisk(self.folder.path().to_owned());
        // Without the mount, the command would freeze the file system of the host.
        run(&frozen.0, "mountpoint -q mount && fsfreeze --freeze mount")?;
        Ok(frozen)
    }

    /// Each write and flush fails until `mount_again`, as after an error of the drive.
    pub fn abort(&self) -> Result<()> {
        run(self.folder.path(), "mountpoint -q mount && mount -o remount,abort mount")
    }

    /// Recovers the file system from its journal. Nobody may use it.
    pub fn mount_again(&self) -> Result<()> {
        run(self.folder.path(), MOUNT_AGAIN)
    }

    /// Takes all free blocks until `make_room`.
    pub fn fill(&self) -> Result<()> {
        let file = File::create(self.ballast())?;
        let mut step = 1 << 30;
        while step >= BLOCK_BYTES {
            match fallocate(&file, FallocateFlags::empty(), file.metadata()?.len(), step) {
                Err(Errno::NOSPC) => step /= 2,
                outcome => outcome?,
            }
        }
        Ok(())
    }

    pub fn make_room(&self) -> Result<()> {
        Ok(fs::remove_file(self.ballast())?)
    }

    /// The path resolves only while the disk is mounted.
    fn ballast(&self) -> PathBuf {
        self.data().join("../ballast")
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // The wait closes the input first.
        let _ = self.cleaner.wait();
    }
}

pub struct FrozenDisk(PathBuf);

impl Drop for FrozenDisk {
    fn drop(&mut self) {
        // If this fails, the cleaner of the disk tries again.
        let _ = run(&self.0, "mountpoint -q mount && fsfreeze --unfreeze mount");
    }
}

fn shell(folder: &Path, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.current_dir(folder).args(["-c", script]);
    command
}

fn run(folder: &Path, script: &str) -> Result<()> {
    need(process::run(shell(folder, script), script, b"", NODE_PATIENCE)?, script).map(drop)
}
