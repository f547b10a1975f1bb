//! Finds out whether the open file of a namespace is still the one at its path, and whole. Writes to a deleted or
//! truncated file succeed, so no request shows that.

use crate::descriptors::read_start;
use crate::file::NamespaceFile;
use base::BLOCK_SIZE;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileLoss {
    #[error("was deleted or moved away")]
    Missing,
    #[error("was replaced by another file")]
    Replaced,
    #[error("was truncated")]
    Truncated,
    #[error("was erased or overwritten")]
    Overwritten,
}

/// It does not keep the file open. Its calls may block, so a data core must not make them.
#[derive(Debug)]
pub struct FileWatch {
    file: Weak<NamespaceFile>,
    /// When the file had last changed at the last look.
    modified: Option<SystemTime>,
}

impl FileWatch {
    /// `None` for a block device.
    pub(crate) fn of(file: &Arc<NamespaceFile>) -> Option<FileWatch> {
        file.geometry().grows.then(|| FileWatch { file: Arc::downgrade(file), modified: None })
    }

    pub fn is_closed(&self) -> bool {
        self.file.strong_count() == 0
    }

    /// If the file has changed since the last look, `is_overwritten` gets its first two blocks. An error of the system
    /// proves no loss.
    pub fn look(&mut self, is_overwritten: impl FnOnce([&[u8]; 2]) -> bool) -> Option<FileLoss> {
        let file = self.file.upgrade()?;
        let named = match std::fs::metadata(file.path()) {
            Ok(named) => named,
            Err(error) => {
                let is_missing = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
                return is_missing.then_some(FileLoss::Missing);
            }
        };
        let open = file.descriptor().metadata().ok()?;
        if (named.dev(), named.ino()) != (open.dev(), open.ino()) {
            return Some(FileLoss::Replaced);
        }
        if file.is_truncated() {
            return Some(FileLoss::Truncated);
        }
        // Later writes may have given a truncated file its length back.
        let modified = open.modified().ok();
        if std::mem::replace(&mut self.modified, modified) == modified {
            return None;
        }
        let start = read_start(file.descriptor(), 2).ok()?;
        is_overwritten(start.split_at(BLOCK_SIZE).into()).then_some(FileLoss::Overwritten)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FileOptions;
    use base::{Block, BlockRange};
    use nvme_plan::Operation;
    use std::fs;
    use std::path::Path;

    const BYTES: u64 = 64 * BLOCK_SIZE as u64;

    fn open(path: &Path) -> Arc<NamespaceFile> {
        Arc::new(NamespaceFile::open(&FileOptions { create: Some(BYTES), ..FileOptions::new(path) }).unwrap())
    }

    fn loss_after(harm: impl FnOnce(&Path)) -> Option<FileLoss> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("namespace");
        let file = open(&path);
        harm(&path);
        FileWatch::of(&file).unwrap().look(|start| start[1][0] != 0)
    }

    #[test]
    fn each_kind_of_loss_is_found() {
        let resize = |path: &Path, bytes| fs::File::options().write(true).open(path).unwrap().set_len(bytes).unwrap();
        assert_eq!(loss_after(|path| resize(path, 2 * BYTES)), None);
        assert_eq!(loss_after(|path| resize(path, BYTES - 1)), Some(FileLoss::Truncated));
        assert_eq!(loss_after(|path| fs::remove_dir_all(path.parent().unwrap()).unwrap()), Some(FileLoss::Missing));
        assert_eq!(loss_after(|path| fs::write(path, vec![1; BYTES as usize]).unwrap()), Some(FileLoss::Overwritten));
        let replace = |path: &Path| {
            fs::copy(path, path.with_extension("copy")).unwrap();
            fs::rename(path.with_extension("copy"), path).unwrap();
        };
        assert_eq!(loss_after(replace), Some(FileLoss::Replaced));
    }

    #[test]
    fn no_growth_hides_a_truncation_and_the_watch_keeps_no_file_open() {
        let folder = tempfile::tempdir().unwrap();
        let file = open(&folder.path().join("namespace"));
        let watch = FileWatch::of(&file).unwrap();
        file.descriptor().set_len(BYTES / 2).unwrap();
        let growth = Operation::Grow { range: BlockRange::new(Block(64), 64) };
        assert!(matches!(file.answer_at_once(&file.geometry(), &growth), Some(Err(_))));
        drop(file);
        assert!(watch.is_closed());
    }
}
