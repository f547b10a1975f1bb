//! Loop devices and small file systems, on machines that let a test create them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// A loop device. It is detached when this value is dropped.
pub struct Loop(pub String);

impl Loop {
    pub fn attach(backing: &Path) -> Option<Loop> {
        let output = Command::new("losetup").arg("--show").arg("-f").arg(backing).output().ok()?;
        let name = String::from_utf8(output.stdout).ok()?.trim().to_owned();
        (output.status.success() && name.starts_with("/dev/")).then(|| Loop(name))
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        let _ = Command::new("losetup").arg("-d").arg(&self.0).status();
    }
}

/// A small file system. It is unmounted when this value is dropped.
pub struct Mounted {
    folder: PathBuf,
    /// Has the folder, and the image of the file system.
    _around: TempDir,
}

impl Mounted {
    /// A file system in memory.
    pub fn tmpfs(name: &str, size: &str) -> Option<Mounted> {
        let mounted = Mounted::folder(name)?;
        mounted.mount(&["-t", "tmpfs", "-o", &format!("size={size}"), "pollux-test"])
    }

    /// Makes a file system with `mkfs.KIND` in a file of `bytes`.
    pub fn image(name: &str, kind: &str, bytes: u64) -> Option<Mounted> {
        let mounted = Mounted::folder(name)?;
        let image = mounted.folder.with_extension("image");
        File::create(&image).and_then(|file| file.set_len(bytes)).ok()?;
        let made = Command::new(format!("mkfs.{kind}")).arg("-q").arg(&image).output().ok()?;
        made.status.success().then_some(())?;
        mounted.mount(&["-t", kind, "-o", "loop", image.to_str()?])
    }

    fn folder(name: &str) -> Option<Mounted> {
        let around = TempDir::with_prefix(format!("pollux-mounted-{name}-")).ok()?;
        let folder = around.path().join("mounted");
        std::fs::create_dir(&folder).ok()?;
        Some(Mounted { folder, _around: around })
    }

    fn mount(self, arguments: &[&str]) -> Option<Mounted> {
        let mount = Command::new("mount").args(arguments).arg(&self.folder).output().ok()?;
        mount.status.success().then_some(self)
    }

    pub fn path(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Mounted {
    /// Works even if mounting has failed.
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.folder).output();
    }
}
