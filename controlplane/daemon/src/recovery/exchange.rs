//! Replaces several files of a metadata directory as one change, and keeps the old ones (controlplane/README.md rule 34).
//!
//! | a crash leaves | the node | the next command |
//! |---|---|---|
//! | `recovery.tmp` | is unchanged | removes the folder, and begins again |
//! | `recovery.pending` | refuses to start | moves the files that are still in `recovery.pending/new` |
//! | `before-recovery-N` | has all new files | has nothing to do |
//!
//! These are three names of one folder. Only the first stage needs space, because the old log is moved and not copied.

use crate::directory::META_FILE;
use crate::disk_thread::sync_folder;
use crate::error::DaemonError;
use base::FileError;
use node::RUN_FILE;
use quorum::{MetadataDirectory, PARTITION_FOLDER, Step};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub(super) const FORMER_IDS_FILE: &str = "former-cluster-ids";
pub(super) const REPORT_FILE: &str = "recovery.json";
const PREPARING: &str = "recovery.tmp";
const PENDING: &str = "recovery.pending";
const KEPT_PREFIX: &str = "before-recovery-";
const NEW: &str = "new";
/// They are copied and then replaced, so that the directory never lacks one.
const SMALL_FILES: [&str; 3] = [FORMER_IDS_FILE, RUN_FILE, META_FILE];

pub fn has_unfinished_recovery(directory: &Path) -> bool {
    directory.join(PENDING).exists()
}

pub(super) struct Exchange<'a> {
    root: &'a Path,
}

impl Exchange<'_> {
    pub fn of(root: &Path) -> Exchange<'_> {
        Exchange { root }
    }

    /// Writes all new files, and then commits the node to them. `texts` are the new contents of small files.
    pub fn prepare(&self, steps: &[Step], texts: &[(&str, &[u8])], report: &str) -> Result<(), DaemonError> {
        let folder = self.root.join(PREPARING);
        remove_folder(&folder)?;
        if let Err(error) = self.fill(&folder, steps, texts, report) {
            // This gives a full file system its space back. If it fails, the next command tries again.
            let _removed = remove_folder(&folder);
            return Err(DaemonError::Refused(format!("nothing was changed: {error}")));
        }
        Ok(rename(&folder, &self.root.join(PENDING))?)
    }

    fn fill(&self, folder: &Path, steps: &[Step], texts: &[(&str, &[u8])], report: &str) -> Result<(), DaemonError> {
        let new = folder.join(NEW);
        MetadataDirectory::open(&new)?.run_steps(steps).map_err(|error| DaemonError::Format(error.to_string()))?;
        texts.iter().try_for_each(|(name, content)| write(&new.join(name), content))?;
        for old in SMALL_FILES.map(|name| self.root.join(name)).iter().filter(|old| old.exists()) {
            let content = fs::read(old).map_err(FileError::on("reading", old))?;
            write(&folder.join(old.file_name().expect("the path ends in a name")), &content)?;
        }
        write(&folder.join(REPORT_FILE), report.as_bytes())?;
        sync_folder(&new)?;
        Ok(sync_folder(folder)?)
    }

    /// Returns the folder with the old files.
    pub fn finish(&self) -> Result<PathBuf, FileError> {
        self.remaining_moves().iter().try_for_each(|(from, to)| rename(from, to))?;
        let pending = self.root.join(PENDING);
        remove_folder(&pending.join(NEW))?;
        let number = self.kept_numbers()?.last().map_or(1, |last| u64::from(*last) + 1);
        let kept = self.root.join(format!("{KEPT_PREFIX}{number}"));
        rename(&pending, &kept)?;
        Ok(kept)
    }

    /// While a new file waits, the one in its place is the old one.
    fn remaining_moves(&self) -> Vec<(PathBuf, PathBuf)> {
        let pending = self.root.join(PENDING);
        let mut moves = Vec::new();
        for name in [PARTITION_FOLDER].into_iter().chain(SMALL_FILES) {
            let waiting = pending.join(NEW).join(name);
            let place = self.root.join(name);
            if !waiting.exists() {
                continue;
            }
            if name == PARTITION_FOLDER && place.exists() {
                moves.push((place.clone(), pending.join(name)));
            }
            moves.push((waiting, place));
        }
        moves
    }

    /// The folders of all finished exchanges, the oldest first.
    pub fn kept_folders(&self) -> Result<Vec<PathBuf>, FileError> {
        Ok(self.kept_numbers()?.iter().map(|number| self.root.join(format!("{KEPT_PREFIX}{number}"))).collect())
    }

    fn kept_numbers(&self) -> Result<Vec<u32>, FileError> {
        let entries = fs::read_dir(self.root).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(FileError::on("listing", self.root))?;
        let number = |entry: &fs::DirEntry| entry.file_name().to_str()?.strip_prefix(KEPT_PREFIX)?.parse().ok();
        let mut numbers: Vec<u32> = entries.iter().filter_map(number).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }
}

fn write(path: &Path, content: &[u8]) -> Result<(), FileError> {
    let written = File::create(path).and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()));
    written.map_err(FileError::on("writing", path))
}

fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(FileError::on("moving", from))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(sync_folder)
}

fn remove_folder(folder: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(FileError::on("removing", folder)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::read_surviving_log;
    use base::{NodeId, Now, Uuid};

    fn steps(cluster_id: &str) -> Vec<Step> {
        node::format_steps(cluster_id, NodeId(1), Uuid(700), &Default::default(), Now::default())
    }

    fn old_directory() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        MetadataDirectory::open(root.path()).unwrap().run_steps(&steps("old")).unwrap();
        fs::write(root.path().join(RUN_FILE), "old").unwrap();
        fs::write(root.path().join(PARTITION_FOLDER).join("mark"), "").unwrap();
        root
    }

    /// The cluster id, the run file, and whether the folder of the log is the old one.
    fn state(folder: &Path) -> (String, String, bool) {
        let cluster_id = read_surviving_log(folder).unwrap().cluster_id().to_owned();
        let run = fs::read_to_string(folder.join(RUN_FILE)).unwrap();
        (cluster_id, run, folder.join(PARTITION_FOLDER).join("mark").exists())
    }

    #[test]
    fn an_exchange_that_ends_after_any_move_is_finished_later() {
        for done in 0..=5 {
            let root = old_directory();
            let exchange = Exchange::of(root.path());
            exchange.prepare(&steps("new"), &[(RUN_FILE, b"new"), (FORMER_IDS_FILE, b"old\n")], "{}").unwrap();
            let moves = exchange.remaining_moves();
            assert_eq!(moves.len(), 5);
            moves[..done].iter().for_each(|(from, to)| rename(from, to).unwrap());
            assert!(has_unfinished_recovery(root.path()));
            let kept = exchange.finish().unwrap();
            assert!(!has_unfinished_recovery(root.path()));
            assert_eq!(state(root.path()), ("new".into(), "new".into(), false));
            assert_eq!(state(&kept), ("old".into(), "old".into(), true));
        }
    }

    #[test]
    fn a_failed_preparation_changes_nothing_and_a_second_exchange_keeps_the_first() {
        let root = old_directory();
        let exchange = Exchange::of(root.path());
        let error = exchange.prepare(&steps("new"), &[("missing/file", b"")], "{}").unwrap_err();
        assert!(error.to_string().starts_with("nothing was changed"), "{error}");
        assert!(!has_unfinished_recovery(root.path()) && !root.path().join(PREPARING).exists());
        assert_eq!(state(root.path()), ("old".into(), "old".into(), true));
        for cluster_id in ["second", "third"] {
            fs::create_dir_all(root.path().join(PREPARING).join("left by a crash")).unwrap();
            exchange.prepare(&steps(cluster_id), &[], "{}").unwrap();
            assert!(!exchange.finish().unwrap().join("left by a crash").exists());
        }
        let kept: Vec<String> = exchange.kept_folders().unwrap().iter().map(|folder| state(folder).0).collect();
        assert_eq!(kept, ["old", "second"]);
    }
}
