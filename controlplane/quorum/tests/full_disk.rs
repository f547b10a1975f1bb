//! Other programs have filled the file system. The control plane starts and writes with the space that it has reserved.

use crate::common::format_steps;
use bytes::Bytes;
use pollux_quorum::MetadataDirectory;
use pollux_quorum::{DirectoryReader, FileName, Folder, RESERVE_BYTES, StateFile, Step};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const MIB: u64 = 1 << 20;

/// A new file system in an image file. It is unmounted when the value is dropped.
struct Mounted {
    folder: PathBuf,
    /// Holds the image and the mount point.
    _files: TempDir,
}

fn succeeds(command: &mut Command) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

impl Mounted {
    fn new(kind: &str, bytes: u64) -> Option<Mounted> {
        let files = tempfile::tempdir().unwrap();
        let image = files.path().join("image");
        let mounted = Mounted { folder: files.path().join("mounted"), _files: files };
        File::create(&image).unwrap().set_len(bytes).unwrap();
        std::fs::create_dir_all(&mounted.folder).unwrap();
        let made = succeeds(Command::new(format!("mkfs.{kind}")).arg(&image));
        let mount = || succeeds(Command::new("mount").args(["-o", "loop"]).args([&image, &mounted.folder]));
        (made && mount()).then_some(mounted)
    }

    /// Fills the file system with another program's file.
    fn crowd(&self) -> PathBuf {
        let path = self.folder.join("other-program");
        let mut rest = File::create(&path).unwrap();
        for piece in [MIB as usize, 4096] {
            while rest.write_all(&vec![1; piece]).is_ok() {}
            // The file system may allocate space, or run out of it, only when data is synced.
            let _full = rest.sync_all();
        }
        path
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _not_mounted = succeeds(Command::new("umount").arg("-l").arg(&self.folder));
    }
}

fn open(directory: &Path) -> MetadataDirectory {
    let mut files = MetadataDirectory::open(directory).unwrap();
    files.keep_reserve();
    files
}

fn reserve(directory: &Path) -> u64 {
    std::fs::metadata(directory.join("reserve")).unwrap().len()
}

/// Steps like those of a start: they store an epoch, and append to the log.
fn steps_of_a_start(position: u64) -> Vec<Step> {
    let (next, log) = (FileName::NewState(StateFile::QuorumState), FileName::Log(base::Offset(0)));
    vec![
        Step::Create(next),
        Step::Write { file: next, position: 0, bytes: Bytes::from(vec![2; 300]) },
        Step::Sync(next),
        Step::Rename { from: next, to: FileName::State(StateFile::QuorumState) },
        Step::SyncFolder(Folder::Partition),
        Step::Write { file: log, position, bytes: Bytes::from(vec![3; 20_000]) },
        Step::Sync(log),
    ]
}

#[test]
fn a_control_plane_starts_on_a_full_file_system() {
    for kind in ["ext4", "btrfs"] {
        let Some(system) = Mounted::new(kind, 256 * MIB) else {
            println!("skipped: {kind} cannot be mounted here (needs root and mkfs.{kind})");
            continue;
        };
        let directory = system.folder.join("controlplane");
        let mut files = open(&directory);
        files.run_steps(&format_steps(1, &[1], Vec::new())).unwrap();
        files.run_steps(&[Step::Create(FileName::Log(base::Offset(0)))]).unwrap();
        drop(files);
        assert_eq!(reserve(&directory), RESERVE_BYTES);
        let crowd = system.crowd();
        for start in 0..4 {
            let mut files = open(&directory);
            files.run_steps(&steps_of_a_start(start * 20_000)).unwrap_or_else(|error| panic!("{kind}: {error}"));
            let log = DirectoryReader::read(&files, FileName::Log(base::Offset(0)), 0, 1 << 20).unwrap();
            assert!(log.len() as u64 == (start + 1) * 20_000 && log.iter().all(|byte| *byte == 3), "{kind}");
        }
        assert!(reserve(&directory) < RESERVE_BYTES, "{kind} was not full");
        std::fs::remove_file(crowd).unwrap();
        let mut files = open(&directory);
        // btrfs frees the space of deleted files at its next commit.
        let deadline = Instant::now() + Duration::from_secs(20);
        while reserve(&directory) < RESERVE_BYTES {
            assert!(Instant::now() < deadline, "{kind}: the reserve is not filled up");
            assert!(succeeds(Command::new("sync").arg("-f").arg(&system.folder)));
            files.refill_reserve();
        }
        // A write that is larger than the reserve fails. The error says what to do, and the next start has some
        // reserve.
        system.crowd();
        let much = Bytes::from(vec![4; 2 * RESERVE_BYTES as usize]);
        let write = Step::Write { file: FileName::Log(base::Offset(0)), position: 0, bytes: much };
        let error = files.run_steps(&[write]).unwrap_err().to_string();
        assert!(error.contains("make room"), "{kind}: {error}");
        assert_eq!(reserve(&directory), RESERVE_BYTES / 2, "{kind}");
    }
}

/// Each write to `/dev/full` fails like on a full file system.
#[cfg(target_os = "linux")]
#[test]
fn a_failed_write_uses_the_reserve() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("controlplane");
    let mut files = open(&directory);
    files.run_steps(&format_steps(1, &[1], Vec::new())).unwrap();
    let log = FileName::Log(base::Offset(0));
    std::os::unix::fs::symlink("/dev/full", directory.join(pollux_quorum::PARTITION_FOLDER).join(log.to_string()))
        .unwrap();
    let write = Step::Write { file: log, position: 0, bytes: Bytes::from_static(b"batch") };
    let error = files.run_steps(&[write]).unwrap_err().to_string();
    assert!(error.contains("make room"), "{error}");
    assert_eq!(reserve(&directory), RESERVE_BYTES / 2);
}
