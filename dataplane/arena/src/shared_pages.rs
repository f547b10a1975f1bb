//! Memory that several processes share, as atomic words. The data plane keeps its counters there.
#![allow(unsafe_code)]

use crate::region::map_shared;
use base::BLOCK_SIZE;
use rustix::fs::{FallocateFlags, FlockOperation};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::ptr::NonNull;
use std::sync::atomic::AtomicU64;

/// The file system in memory, and the beginning of the names of Pollux's files there.
const MEMORY: &str = "/dev/shm";
const PREFIX: &str = "pollux-pages-";
const BACK_LINK_EXTENSION: &str = "path";
/// One process has at most this many files there.
const IN_MEMORY_MAX: u32 = 1000;

fn create_new(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).open(path)
}

fn replace(path: &Path) -> io::Result<File> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => create_new(path),
    }
}

/// Beside a file in memory lies a link to the path that leads to it.
fn back_link(place: &Path) -> PathBuf {
    place.with_extension(BACK_LINK_EXTENSION)
}

fn remove_from_memory(place: &Path) {
    let _ = std::fs::remove_file(back_link(place));
    let _ = std::fs::remove_file(place);
}

/// Deletes the files in memory whose processes have ended, and to which no path leads any more.
fn remove_orphans(memory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(memory)?.flatten() {
        let place = entry.path();
        if !entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) || place.extension().is_some() {
            continue;
        }
        // This process cannot open files of other users, and leaves them.
        let Ok(file) = File::options().read(true).write(true).open(&place) else { continue };
        let has_path =
            || std::fs::read_link(back_link(&place)).and_then(std::fs::read_link).is_ok_and(|target| target == place);
        if rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() && !has_path() {
            remove_from_memory(&place);
        }
    }
    Ok(())
}

/// Copy-on-write file systems by their magic numbers in statfs(2): btrfs, ZFS and bcachefs.
#[cfg(target_os = "linux")]
const COPYING: [u32; 3] = [0x9123_683E, 0x2FC1_2FC1, 0xCA45_1A4E];

/// Whether a write to a mapped page takes a new block, although the file has one. On a full file system, such a write
/// kills the process with SIGBUS.
#[cfg(target_os = "linux")]
pub fn copies_on_write(file: &File) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|facts| COPYING.contains(&(facts.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
pub fn copies_on_write(_file: &File) -> bool {
    false
}

/// A shared mapping as a slice of atomic words, zero at first. All processes that map the same file see the same words.
#[derive(Debug)]
pub struct SharedPages {
    base: NonNull<AtomicU64>,
    words: usize,
    in_memory: Option<InMemory>,
}

/// A file in memory, which would stay there after the directory of its path is gone. It is locked as long as its maker
/// lives, and removed with it.
#[derive(Debug)]
struct InMemory {
    place: PathBuf,
    _locked: File,
}

impl Drop for InMemory {
    fn drop(&mut self) {
        remove_from_memory(&self.place);
    }
}

// SAFETY: the mapping belongs to this value alone within the process and is reached only as atomics.
unsafe impl Send for SharedPages {}
// SAFETY: as above; atomics may be shared.
unsafe impl Sync for SharedPages {}

impl SharedPages {
    /// Creates a file of `bytes`, rounded up to blocks, and allocates all of them. Replaces an old file, and does not
    /// truncate it: a process that still maps it would be killed. If the file system is full, copies on write, or
    /// cannot share mappings (some FUSE mounts), the path becomes a link to a file in memory.
    pub fn create(path: &Path, bytes: usize) -> io::Result<SharedPages> {
        let file = replace(path)?;
        if !copies_on_write(&file)
            && let Ok(pages) = SharedPages::sized(&file, bytes)
        {
            return Ok(pages);
        }
        SharedPages::create_in_memory(path, bytes)
    }

    /// As `create`, but the path always becomes a link to a file in memory. So a write to a page never waits for the file
    /// system of the path, for example while that is frozen.
    pub fn create_in_memory(path: &Path, bytes: usize) -> io::Result<SharedPages> {
        replace(path)?;
        // If the file system in memory is missing or full, the file goes to its path after all.
        SharedPages::in_memory(Path::new(MEMORY), path, bytes).or_else(|_| SharedPages::sized(&replace(path)?, bytes))
    }

    /// The file of a killed process stays until its path is replaced or removed, so that others can read it.
    fn in_memory(memory: &Path, path: &Path, bytes: usize) -> io::Result<SharedPages> {
        remove_orphans(memory)?;
        for number in 0..IN_MEMORY_MAX {
            let place = memory.join(format!("{PREFIX}{}-{number}", std::process::id()));
            let file = match create_new(&place) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                result => result?,
            };
            let claimed = rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok();
            if !claimed || file.metadata()?.nlink() == 0 {
                // Another process has just deleted the file as an orphan.
                continue;
            }
            let pages = SharedPages::sized(&file, bytes).and_then(|pages| {
                std::fs::remove_file(path)?;
                std::os::unix::fs::symlink(&place, path)?;
                // Without the link, the file is only deleted sooner after a crash.
                let _ = std::os::unix::fs::symlink(std::path::absolute(path)?, back_link(&place));
                Ok(pages)
            });
            if pages.is_err() {
                std::fs::remove_file(&place)?;
            }
            let mut pages = pages?;
            pages.in_memory = Some(InMemory { place, _locked: file });
            return Ok(pages);
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }

    /// Maps a file that another process has created. The file must not shrink while it is mapped, so its creator never
    /// truncates it.
    pub fn open(path: &Path) -> io::Result<SharedPages> {
        SharedPages::from_file(&File::options().read(true).write(true).open(path)?)
    }

    fn from_file(file: &File) -> io::Result<SharedPages> {
        let len = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
        if len == 0 || !len.is_multiple_of(BLOCK_SIZE) || isize::try_from(len).is_err() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a file of counters has a whole number of blocks"));
        }
        let base: NonNull<AtomicU64> =
            NonNull::new(map_shared(file, len)?.cast()).expect("the system maps nothing at address zero");
        // SAFETY: the range is this mapping, and the advice changes no byte. Without it, the first use of a counter would
        // read its neighbours' pages too.
        #[cfg(not(miri))]
        let _ = unsafe { rustix::mm::madvise(base.as_ptr().cast(), len, rustix::mm::Advice::Random) };
        Ok(SharedPages { base, words: len / size_of::<AtomicU64>(), in_memory: None })
    }

    /// Allocates all blocks of the file now, so that a full file system is an error here. To write to a hole in the
    /// mapping later would kill the process with SIGBUS.
    fn sized(mut file: &File, bytes: usize) -> io::Result<SharedPages> {
        let blocks = bytes.div_ceil(BLOCK_SIZE);
        // That is quicker by milliseconds, but not every file system can do it. The writes then tell what is wrong.
        let is_allocated = cfg!(target_os = "linux")
            && rustix::fs::fallocate(file, FallocateFlags::empty(), 0, (blocks * BLOCK_SIZE) as u64).is_ok();
        if !is_allocated {
            (0..blocks).try_for_each(|_| file.write_all(&[0; BLOCK_SIZE]))?;
        }
        SharedPages::from_file(file)
    }

    pub fn words(&self) -> &[AtomicU64] {
        // SAFETY: the mapping has `words` words, is page-aligned, and lives as long as `self`. Any bit pattern is a
        // valid `AtomicU64`. All accesses are atomic, in this process and in others, which use this type, too.
        unsafe { std::slice::from_raw_parts(self.base.as_ptr(), self.words) }
    }
}

impl AsRef<[AtomicU64]> for SharedPages {
    fn as_ref(&self) -> &[AtomicU64] {
        self.words()
    }
}

impl Drop for SharedPages {
    fn drop(&mut self) {
        let bytes = self.words * size_of::<AtomicU64>();
        // SAFETY: mapped by this value with this length; no borrow of the words outlives it.
        let unmapped = unsafe { rustix::mm::munmap(self.base.as_ptr().cast(), bytes) };
        debug_assert!(unmapped.is_ok(), "unmapping a whole mapping cannot fail");
    }
}

#[cfg(all(test, target_os = "linux", not(miri)))]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::Relaxed;

    #[test]
    fn two_mappings_of_one_file_share_their_words() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("two-mappings");
        let pages = SharedPages::create(&path, 5000).unwrap();
        assert_eq!(pages.words().len(), 8192 / 8);
        let other = SharedPages::open(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        pages.words()[1023].store(7, Relaxed);
        assert_eq!(other.words()[1023].load(Relaxed), 7);
        drop(pages);
        assert_eq!(other.words()[1023].load(Relaxed), 7);
    }

    #[test]
    fn a_named_file_is_created_opened_and_checked() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("shared-pages");
        let pages = SharedPages::create(&path, 1).unwrap();
        pages.words()[0].store(9, Relaxed);
        assert_eq!(SharedPages::open(&path).unwrap().words()[0].load(Relaxed), 9);
        SharedPages::create(&path, 3 * BLOCK_SIZE).unwrap();
        assert_eq!(pages.words()[0].load(Relaxed), 9, "a mapping of the replaced file lives on");
        let blocks = std::os::unix::fs::MetadataExt::blocks(&std::fs::metadata(&path).unwrap());
        assert!(blocks * 512 >= 3 * BLOCK_SIZE as u64, "no hole is left for later");
        std::fs::write(&path, b"short").unwrap();
        assert_eq!(SharedPages::open(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
        std::fs::remove_file(&path).unwrap();
        assert!(SharedPages::open(&path).is_err());
    }

    #[test]
    fn a_file_in_memory_is_found_by_its_path_and_deleted_with_its_process() {
        let folder = tempfile::tempdir().unwrap();
        let memory = folder.path().join("pages-in-memory");
        std::fs::create_dir_all(&memory).unwrap();
        let path = memory.join("counters");
        replace(&path).unwrap();
        let pages = SharedPages::in_memory(&memory, &path, 1).unwrap();
        let place = std::fs::read_link(&path).unwrap();
        pages.words()[0].store(9, Relaxed);
        remove_orphans(&memory).unwrap();
        assert!(place.exists(), "its process lives");
        assert_eq!(SharedPages::open(&path).unwrap().words()[0].load(Relaxed), 9);
        drop(pages);
        assert!(!place.exists());
        // A killed process leaves a file without a lock.
        std::fs::write(&place, [0; BLOCK_SIZE]).unwrap();
        assert!(SharedPages::open(&path).is_ok(), "the last counts of a killed process can be read");
        std::os::unix::fs::symlink(&path, back_link(&place)).unwrap();
        remove_orphans(&memory).unwrap();
        assert!(place.exists(), "the next process of its node has not read it yet");
        std::fs::remove_file(&path).unwrap();
        remove_orphans(&memory).unwrap();
        assert!(!place.exists());
        SharedPages::create(&path, 1).unwrap();
        assert_eq!(SharedPages::open(&path).unwrap().words()[0].load(Relaxed), 0);
        std::fs::remove_dir_all(&memory).unwrap();
    }
}
