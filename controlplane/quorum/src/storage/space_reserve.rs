//! Disk space that the control plane keeps in reserve, so that it can still write and start when other programs have
//! filled the file system. The reserve is a file whose content has no meaning. When a write finds no space, the file is
//! made shorter.

use base::{Random, is_full};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The file's name in the control plane's directory. Anybody may delete the file: it is created again.
pub const RESERVE_FILE: &str = "reserve";
/// Size of the whole reserve. It is enough for dozens of starts, or for some thousand new topics.
pub const RESERVE_BYTES: u64 = 4 << 20;
/// Space that is freed for one failed write. If another program takes it first, the next piece is freed.
const PIECE: u64 = 64 << 10;
/// The reserve is filled only if this much stays free. Otherwise it would soon be needed again.
const FREE_FOR_OTHERS: u64 = 4 << 20;

#[derive(Debug)]
pub(crate) struct SpaceReserve {
    path: PathBuf,
    /// Bytes that this process does not use, so that the next start has some.
    kept: u64,
    /// The log has a warning that the reserve does not have its whole size.
    has_warned: bool,
}

impl SpaceReserve {
    /// Takes over the reserve of an earlier process, and fills it up if there is space.
    pub(crate) fn open(directory: &Path) -> SpaceReserve {
        let mut reserve = SpaceReserve { path: directory.join(RESERVE_FILE), kept: 0, has_warned: false };
        // A tool that copied the directory may have made the file sparse. Then it holds no space.
        if std::fs::metadata(&reserve.path).is_ok_and(|facts| !has_its_space(&facts))
            && let Err(error) = std::fs::remove_file(&reserve.path)
        {
            reserve.warn(&error);
        }
        reserve.refill();
        reserve.kept = reserve.length() / 2 / PIECE * PIECE;
        reserve
    }

    fn length(&self) -> u64 {
        std::fs::metadata(&self.path).map_or(0, |facts| facts.len())
    }

    /// Fills the reserve up if there is enough free space.
    pub(crate) fn refill(&mut self) {
        let length = self.length();
        if length >= RESERVE_BYTES {
            return;
        }
        match self.extend(length) {
            Ok(()) => {
                self.kept = RESERVE_BYTES / 2;
                if std::mem::take(&mut self.has_warned) {
                    tracing::info!(path = %self.path.display(), "the control plane has refilled its reserve of disk space");
                }
            }
            Err(error) => self.warn(&error),
        }
    }

    fn extend(&self, from: u64) -> io::Result<()> {
        let directory = self.path.parent().unwrap_or(Path::new("."));
        let facts = rustix::fs::statvfs(directory)?;
        let missing = RESERVE_BYTES - from;
        // A file system in memory may report no size.
        if facts.f_blocks > 0 && facts.f_bavail.saturating_mul(facts.f_frsize) < missing + FREE_FOR_OTHERS {
            return Err(ErrorKind::StorageFull.into());
        }
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&self.path)?;
        let allocated = allocate(&file, from, missing);
        if allocated.is_err() {
            // The file must not be longer than the space that it holds.
            file.set_len(from)?;
        }
        allocated
    }

    /// Frees a piece of the reserve if `error` says that the file system is full. Returns whether it did.
    pub(crate) fn free_space_after(&mut self, error: ErrorKind) -> bool {
        let length = self.length();
        if !is_full(error) || length <= self.kept {
            return false;
        }
        self.warn(&error.into());
        let left = length.saturating_sub(PIECE).max(self.kept);
        // Some file systems free the space only when the file is synced.
        let cut = || OpenOptions::new().write(true).open(&self.path)?.set_len(left);
        let given = cut().and_then(|()| File::open(&self.path)?.sync_all());
        given.or_else(|_| std::fs::remove_file(&self.path)).is_ok()
    }

    /// Logs once that the reserve does not have its whole size.
    fn warn(&mut self, error: &io::Error) {
        if std::mem::replace(&mut self.has_warned, true) {
            return;
        }
        let (path, left) = (self.path.display(), self.length());
        if is_full(error.kind()) {
            tracing::warn!(
                %path, left_bytes = left,
                "the file system is full: the control plane uses its reserve; free some space before that is used up"
            );
        } else {
            tracing::warn!(%path, left, %error, "this error keeps the control plane from reserving disk space. Correct the error: without the reserve, the control plane stops when the file system gets full");
        }
    }
}

/// Whether the file system has allocated space for the whole file.
fn has_its_space(facts: &std::fs::Metadata) -> bool {
    facts.blocks() * 512 >= facts.len()
}

/// Allocates space for a part of the file. If the file system does not support that, writes random bytes, which cannot
/// be compressed.
fn allocate(file: &File, from: u64, bytes: u64) -> io::Result<()> {
    // One piece at a time, because btrfs frees space only in the pieces in which it was allocated.
    let mut pieces = (from..from + bytes).step_by(PIECE as usize);
    let allocated = pieces.try_for_each(|at| {
        let length = PIECE.min(from + bytes - at);
        rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), at, length)
    });
    match allocated.map_err(io::Error::from) {
        Ok(()) if has_its_space(&file.metadata()?) => return Ok(()),
        Err(error) if is_full(error.kind()) => return Err(error),
        _ => {}
    }
    let mut noise = vec![0; bytes as usize];
    Random::from_seed(from).fill(&mut noise);
    file.write_all_at(&noise, from)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn use_up(reserve: &mut SpaceReserve) -> u64 {
        let before = reserve.length();
        while reserve.free_space_after(ErrorKind::StorageFull) {}
        before - reserve.length()
    }

    #[test]
    fn the_reserve_is_freed_in_pieces_and_each_start_has_some() {
        let folder = tempfile::tempdir().unwrap();
        let mut reserve = SpaceReserve::open(folder.path());
        let facts = std::fs::metadata(&reserve.path).unwrap();
        assert!(facts.len() == RESERVE_BYTES && has_its_space(&facts), "{facts:?}");
        assert!(!reserve.free_space_after(ErrorKind::PermissionDenied), "space would not help");
        assert!(reserve.free_space_after(ErrorKind::QuotaExceeded));
        assert_eq!(reserve.length(), RESERVE_BYTES - PIECE);
        use_up(&mut reserve);
        assert_eq!(reserve.length(), RESERVE_BYTES / 2, "the rest is for the next start");
        // The next process, on a file system that is still full.
        let path = reserve.path.clone();
        let mut next = SpaceReserve { path, kept: RESERVE_BYTES / 4, has_warned: true };
        assert_eq!(use_up(&mut next), RESERVE_BYTES / 4);
        next.refill();
        assert_eq!((next.length(), next.has_warned), (RESERVE_BYTES, false));
        std::fs::remove_file(&next.path).unwrap();
        assert_eq!(use_up(&mut next), 0);
    }

    #[test]
    fn a_sparse_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        File::create(folder.path().join(RESERVE_FILE)).unwrap().set_len(RESERVE_BYTES).unwrap();
        let reserve = SpaceReserve::open(folder.path());
        assert!(has_its_space(&std::fs::metadata(&reserve.path).unwrap()));
    }
}
