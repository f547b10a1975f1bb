//! The data directories that releases have written (`tests/golden/README.md`).

use crate::common::Running;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// How the node that wrote a directory has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Stopped,
    Killed,
    /// It has refused all writes, and was then stopped.
    FullStopped,
    FullKilled,
}

impl Ending {
    /// Ends a node in this way.
    pub fn end(self, node: &mut Running) {
        match self {
            Ending::Stopped | Ending::FullStopped => _ = node.stop(),
            Ending::Killed | Ending::FullKilled => node.kill(),
        }
    }
}

/// An archive with a data directory, and a file that says what a client finds in it.
#[derive(Clone, Copy, Debug)]
pub struct StoredDirectory {
    pub format: u32,
    pub ending: Ending,
}

pub fn golden_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden")
}

impl StoredDirectory {
    fn path(&self, extension: &str) -> PathBuf {
        let ending = match self.ending {
            Ending::Stopped => "stopped",
            Ending::Killed => "killed",
            Ending::FullStopped => "full-stopped",
            Ending::FullKilled => "full-killed",
        };
        golden_folder().join(format!("data/format-{}-{ending}.{extension}", self.format))
    }

    pub fn exists(&self) -> bool {
        self.path("tar.gz").exists()
    }

    pub fn unpack(&self) -> TempDir {
        assert!(self.exists(), "there is no {self:?}: tests/golden/README.md says how to write it");
        let data = tempfile::tempdir().expect("a folder");
        run(Command::new("tar").args(["--no-same-owner", "-xzf"]).arg(self.path("tar.gz")).arg("-C").arg(data.path()));
        data
    }

    pub fn expected(&self) -> Vec<String> {
        fs::read_to_string(self.path("txt")).expect("beside the archive").lines().map(str::to_owned).collect()
    }

    /// Stores a directory. Needs GNU tar.
    pub fn store(&self, data: &Path, expected: &[String]) {
        let mut tar = Command::new("tar");
        tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-czf"]);
        run(tar.arg(self.path("tar.gz")).arg("-C").arg(copy_of(data).path()).arg("."));
        fs::write(self.path("txt"), expected.join("\n") + "\n").expect("written");
    }
}

/// The entries of `log.dirs` that follow a stored directory. The release that wrote it has ignored them.
pub struct FurtherEntries(TempDir);

impl FurtherEntries {
    pub fn new() -> FurtherEntries {
        FurtherEntries(tempfile::tempdir().expect("a folder"))
    }

    /// The option that lists them after `data`.
    pub fn option(&self, data: &Path) -> String {
        format!("--set=log.dirs={},{1}/b,{1}/c", data.display(), self.0.path().display())
    }

    pub fn are_untouched(&self) -> bool {
        fs::read_dir(self.0.path()).expect("a folder").next().is_none()
    }
}

fn run(command: &mut Command) {
    assert!(command.status().expect("it runs").success(), "{command:?}");
}

/// Copies a data directory, with holes in the place of zeroes.
pub fn copy_of(data: &Path) -> TempDir {
    let copy = tempfile::tempdir().expect("a folder");
    copy_folder(data, copy.path());
    copy
}

fn copy_folder(from: &Path, to: &Path) {
    const ZEROES: [u8; base::BLOCK_SIZE] = [0; base::BLOCK_SIZE];
    for entry in fs::read_dir(from).expect("a folder").map(|entry| entry.expect("an entry")) {
        let (kind, target) = (entry.file_type().expect("a type"), to.join(entry.file_name()));
        if kind.is_dir() {
            fs::create_dir(&target).expect("created");
            copy_folder(&entry.path(), &target);
        // The control plane's reserve of disk space is 4 MiB of noise, and a start creates it again.
        // A start also writes the note with the path of the object store.
        } else if kind.is_file() && entry.file_name() != "reserve" && entry.file_name() != "tier-store" {
            let (bytes, file) = (fs::read(entry.path()).expect("read"), File::create(target).expect("created"));
            file.set_len(bytes.len() as u64).expect("enlarged");
            for (position, block) in (0..).step_by(ZEROES.len()).zip(bytes.chunks(ZEROES.len())) {
                if block != ZEROES {
                    file.write_all_at(block, position).expect("written");
                }
            }
        }
    }
}
