//! An open namespace in a file or on a block device, shared by the queues of all cores.

use crate::check::{EROFS, check};
use crate::descriptors::{can_read_direct, classify, lock, open_again, open_first};
use crate::file_options::{Access, FileOptions};
use crate::first_space;
use crate::open_error::{DeviceOpenError, open_error};
use crate::sys;
use crate::zeroes::zeroes;
use base::{BLOCK_SIZE, BlockRange};
use nvme_plan::{DeviceError, Geometry, Operation, Promise, padding};
use std::fs::File;
use std::io::{self, IoSlice, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// Bytes that a growth leaves free on the file system, for the control plane's log and for other programs.
pub const HOST_SPACE_LEFT: u64 = 16 * 1024 * 1024;

/// The same on file systems that copy on write. There, each small append takes new blocks, and old ones become free
/// only later.
const COPYING_SPACE_LEFT: u64 = 128 * 1024 * 1024;

/// Bytes of one write while a growth fills the new space with zeroes. More urgent requests can run between two writes.
pub(crate) const FILL_STEP: u64 = 1024 * 1024;

/// Largest transfer of one request in blocks. A commit of 1 MiB and its header fit.
pub(crate) const TRANSFER_MAX: u32 = 1024;

/// An open namespace.
#[derive(Debug)]
pub(crate) struct NamespaceFile {
    path: PathBuf,
    /// Carries all transfers except cached writes, and holds the lock. The kernel keeps the file open, and so locked,
    /// until the last transfer of a killed process has ended.
    file: File,
    /// For cached writes, through the page cache. A direct read of the same blocks first writes the cache to the
    /// device. So a recovery sees what a killed process had only cached.
    cached: Option<File>,
    direct: bool,
    /// A growth writes zeroes to the new space, because the file system has no `fallocate`.
    fills: bool,
    /// Bytes that a growth leaves free on the file system.
    space_left: u64,
    blocks: AtomicU64,
    /// Error number of the last growth. 0 if it succeeded.
    refusal: AtomicU32,
    geometry: Geometry,
}

impl NamespaceFile {
    pub(crate) fn open(options: &FileOptions) -> Result<NamespaceFile, DeviceOpenError> {
        let path = &options.path;
        let is_device = classify(options)?;
        let (file, mut direct) = open_first(options, is_device)?;
        lock(&file, options)?;
        if !is_device && options.create.is_some() {
            first_space::create(&file, options)?;
        }
        let bytes = (&file).seek(SeekFrom::End(0)).map_err(|source| open_error(path, "measure", source))?;
        if bytes < BLOCK_SIZE as u64 {
            return Err(DeviceOpenError::TooSmall { path: path.clone(), bytes });
        }
        if direct && !can_read_direct(&file, path)? {
            sys::leave_direct(&file).map_err(|source| open_error(path, "set the flags of", source))?;
            direct = false;
        }
        if options.direct && !direct {
            tracing::warn!(path = %path.display(), "no O_DIRECT on this file system: transfers go through the page cache");
        }
        let grows = !is_device && options.access == Access::ReadWrite;
        let fills = grows && !(options.fallocate && has_fallocate(&file));
        let copies = grows && arena::copies_on_write(&file);
        if copies && !sys::is_overwritten_in_place(&file) {
            tracing::warn!(
                path = %path.display(),
                "the file system copies this file on write, so the node stops when the file system is full: keep space \
                 free. On ZFS, reserve it. On btrfs, stop the node, copy the file into an empty one that has \
                 `chattr +C`, and replace the file with the copy"
            );
        }
        let cached = match options.access {
            Access::ReadOnly => None,
            Access::ReadWrite => Some(open_again(&file, path, true)?),
        };
        let geometry = geometry(&file, options, direct, is_device, bytes / BLOCK_SIZE as u64)?;
        let geometry = Geometry { needs_zeroed_rings: !fills && !is_device, ..geometry };
        let blocks = AtomicU64::new(geometry.blocks);
        let space_left = if copies { COPYING_SPACE_LEFT } else { HOST_SPACE_LEFT };
        let (path, refusal) = (path.clone(), AtomicU32::new(0));
        let opened = NamespaceFile { path, file, cached, direct, fills, space_left, blocks, refusal, geometry };
        if grows
            && let Err(error) =
                first_space::close_holes(opened.cached.as_ref().filter(|_| fills), &opened.file, |bytes| {
                    opened.has_room(bytes)
                })
        {
            let path = opened.path.display();
            tracing::warn!(
                %path,
                %error,
                "disk space for a part of the namespace could not be allocated: the node stops if a write finds none"
            );
        }
        Ok(opened)
    }

    /// Opens the file once more, for the flushes of one queue. Linux reports a failed cached write only once per open
    /// file. If two queues shared one, the second would flush successfully although its own writes were lost.
    pub(crate) fn flusher(&self) -> io::Result<File> {
        let again = |path: &Path| open_again(&self.file, path, self.cached.is_some());
        let unnamed = sys::path_of(&self.file).and_then(|path| again(&path).ok());
        unnamed.map_or_else(|| again(&self.path), Ok).map_err(io::Error::other)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the descriptor for all transfers but writes into the page cache.
    pub(crate) fn descriptor(&self) -> &File {
        &self.file
    }

    /// Returns whether transfers bypass the page cache.
    pub(crate) fn is_direct(&self) -> bool {
        self.direct
    }

    /// Returns whether a growth writes zeroes, because the file system has no `fallocate`.
    pub(crate) fn fills(&self) -> bool {
        self.fills
    }

    pub(crate) fn geometry(&self) -> Geometry {
        Geometry { blocks: self.blocks(), ..self.geometry.clone() }
    }

    pub(crate) fn blocks(&self) -> u64 {
        self.blocks.load(Ordering::Acquire)
    }

    /// Returns whether the file is shorter than the namespace.
    pub(crate) fn is_truncated(&self) -> bool {
        // A growth counts only when the file has it, so this comes first.
        let bytes = self.blocks() * BLOCK_SIZE as u64;
        self.file.metadata().is_ok_and(|found| found.len() < bytes)
    }

    /// Called when a growth has ended. A failed one is undone, because ext4 keeps the space that it took, up to the
    /// last block of the file system. Undoing may block, but it is rare: `has_room` is checked before each growth.
    pub(crate) fn note_growth(&self, range: BlockRange, result: Result<(), DeviceError>) {
        let Err(refusal) = result else {
            self.blocks.fetch_max(range.end().0, Ordering::AcqRel);
            if self.refusal.swap(0, Ordering::Relaxed) != 0 {
                tracing::info!(path = %self.path.display(), "the namespace can grow again");
            }
            return;
        };
        self.tell_refusal(range, refusal);
        if !self.is_truncated()
            && let Err(error) = self.file.set_len(offset(range))
        {
            tracing::warn!(path = %self.path.display(), %error, "the disk space of a failed growth could not be freed");
        }
    }

    /// Logs the reason of a refused growth, if it is a new one. The store tries again every few seconds.
    fn tell_refusal(&self, range: BlockRange, refusal: DeviceError) {
        let code = match refusal {
            DeviceError::Errno(code) => code,
            _ => u32::MAX,
        };
        if self.refusal.swap(code, Ordering::Relaxed) != code {
            tracing::warn!(
                path = %self.path.display(),
                bytes = range.bytes(),
                reason = %refusal,
                "the namespace cannot grow by this many bytes; the node keeps trying with its smallest step. If \
                 the file system is full, free some space"
            );
        }
    }

    /// Returns whether the file system has room for this many bytes, and some to spare. Returns true if that is
    /// unknown.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        rustix::fs::fstatvfs(&self.file).map_or(true, |facts| has_room(&facts, bytes + self.space_left))
    }

    /// The most blocks for which `has_room` holds. `None` if the file system has no known limit.
    pub(crate) fn room_to_grow(&self) -> Option<u64> {
        let facts = rustix::fs::fstatvfs(&self.file).ok().filter(|facts| facts.f_blocks > 0)?;
        Some(free(&facts).saturating_sub(self.space_left) / BLOCK_SIZE as u64)
    }

    /// Returns the result of a request that completes at once: a refused one, or a write into the page cache. The
    /// latter is the only call that may block the loop. Returns `None` for all requests that have to be sent to the
    /// system.
    #[inline]
    pub(crate) fn answer_at_once(&self, geometry: &Geometry, operation: &Operation) -> Option<Result<(), DeviceError>> {
        if let Err(error) = check(operation, geometry) {
            return Some(Err(error));
        }
        // A growth would hide the truncation from `FileWatch`.
        if matches!(operation, Operation::Grow { .. }) && self.is_truncated() {
            return Some(Err(DeviceError::NoSpace));
        }
        if let Operation::Grow { range } = operation
            && !self.has_room(range.bytes())
        {
            self.tell_refusal(*range, DeviceError::NoSpace);
            return Some(Err(DeviceError::NoSpace));
        }
        let Operation::Write { range, bytes, promise: promise @ (Promise::Cached | Promise::Padded) } = operation
        else {
            return None;
        };
        let Some(cached) = &self.cached else { return Some(Err(DeviceError::Errno(EROFS))) };
        let written = match promise {
            Promise::Padded => {
                let pieces = [bytes, &zeroes()[..padding(*range) as usize * BLOCK_SIZE]];
                sys::write_pieces(cached, &mut pieces.map(IoSlice::new), offset(*range), false)
            }
            _ => cached.write_all_at(bytes, offset(*range)),
        };
        Some(written.map_err(|error| sys::device_error(&error, operation)))
    }
}

/// Returns the position of the range in bytes.
pub(crate) fn offset(range: BlockRange) -> u64 {
    range.start.0 * BLOCK_SIZE as u64
}

/// Returns the length of an eviction for the kernel, to which 0 means the rest of the file.
pub(crate) fn evicted_bytes(count: Option<std::num::NonZeroU32>) -> u64 {
    count.map_or(0, |count| u64::from(count.get()) * BLOCK_SIZE as u64)
}

/// Tries `fallocate` on the first block. Other errors than a missing `fallocate` do not matter here.
fn has_fallocate(file: &File) -> bool {
    !sys::allocate(file, 0, BLOCK_SIZE as u64).is_err_and(|error| sys::lacks_allocation(&error))
}

fn geometry(
    file: &File,
    options: &FileOptions,
    direct: bool,
    is_device: bool,
    blocks: u64,
) -> Result<Geometry, DeviceOpenError> {
    let mut geometry = Geometry {
        // Through the page cache, Linux may report a failed write to another queue.
        durable_writes: sys::DURABLE_WRITES && direct,
        trims: options.trims,
        grows: options.access == Access::ReadWrite,
        transfer_max: TRANSFER_MAX,
        in_flight_max: options.in_flight_max,
        durable_write_is_one_command: sys::forces_unit_access(file) != Some(false),
        large_folios: direct && !is_device && sys::has_large_folios(file),
        ..Geometry::of_file(blocks)
    };
    if is_device {
        let device =
            sys::block_device(file).map_err(|source| open_error(&options.path, "ask the block size of", source))?;
        if !(512..=BLOCK_SIZE as u32).contains(&device.logical_block) {
            let logical_block = device.logical_block;
            return Err(DeviceOpenError::BlockSize { path: options.path.clone(), logical_block });
        }
        geometry.volatile_write_cache = device.volatile_write_cache;
        geometry.trims = options.trims && device.trims;
        geometry.grows = false;
        geometry.write_unit = device.write_unit;
    }
    Ok(geometry)
}

/// Returns the free bytes on the file system of `path`, for a process without privileges. The default of `data.size` is
/// a share of them.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    Ok(free(&rustix::fs::statvfs(path)?))
}

/// Returns whether a file system has this many free bytes. A file system in memory may report a size of 0, which means
/// that it has no limit.
pub fn has_room(facts: &rustix::fs::StatVfs, bytes: u64) -> bool {
    facts.f_blocks == 0 || free(facts) >= bytes
}

fn free(facts: &rustix::fs::StatVfs) -> u64 {
    facts.f_bavail.saturating_mul(facts.f_frsize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_growth_is_taken_back_and_none_begins_that_would_leave_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("growth");
        let options = FileOptions { create: Some(64 * BLOCK_SIZE as u64), ..FileOptions::new(&path) };
        let file = NamespaceFile::open(&options).unwrap();
        let range = BlockRange::new(base::Block(64), 64);
        let len = || std::fs::metadata(&path).unwrap().len();
        // The file has grown in part before the growth was refused.
        file.file.set_len(100 * BLOCK_SIZE as u64).unwrap();
        file.note_growth(range, Err(DeviceError::NoSpace));
        assert_eq!((len(), file.blocks()), (64 * BLOCK_SIZE as u64, 64));
        file.file.set_len(128 * BLOCK_SIZE as u64).unwrap();
        file.note_growth(range, Ok(()));
        assert_eq!((len(), file.blocks()), (128 * BLOCK_SIZE as u64, 128));
        let facts = rustix::fs::fstatvfs(&file.file).unwrap();
        assert!(file.has_room(0) && (facts.f_blocks == 0 || !file.has_room(free(&facts))));
        std::fs::remove_file(&path).unwrap();
    }
}
