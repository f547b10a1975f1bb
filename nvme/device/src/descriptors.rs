//! Opens and locks the file or block device of a namespace.

use crate::file_options::{Access, ENDED_HOLDER_FACTOR, FileOptions, LOCK_RETRY};
use crate::open_error::{DeviceOpenError, open_error};
use crate::sys;
use base::BLOCK_SIZE;
use rustix::fs::FlockOperation;
use rustix::process::Pid;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::Instant;

/// Returns whether the path is a block device. A file that has to be created is not one.
pub(crate) fn classify(options: &FileOptions) -> Result<bool, DeviceOpenError> {
    match std::fs::metadata(&options.path) {
        Ok(metadata) if metadata.is_file() => Ok(false),
        Ok(metadata) if metadata.file_type().is_block_device() => Ok(true),
        Ok(_) => Err(DeviceOpenError::NotAFile { path: options.path.clone() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound && options.create.is_some() => Ok(false),
        Err(error) => Err(open_error(&options.path, "look at", error)),
    }
}

/// Returns the file, and whether it bypasses the page cache. Waits for a block device as `lock` does for a file: the
/// io_uring of a process holds the device for some milliseconds after that process has ended.
pub(crate) fn open_first(options: &FileOptions, is_device: bool) -> Result<(File, bool), DeviceOpenError> {
    let start = Instant::now();
    loop {
        match try_open(options, is_device) {
            Err(DeviceOpenError::InUse { .. }) if start.elapsed() < options.lock_wait => std::thread::sleep(LOCK_RETRY),
            opened => return opened,
        }
    }
}

fn try_open(options: &FileOptions, is_device: bool) -> Result<(File, bool), DeviceOpenError> {
    let writes = options.access == Access::ReadWrite;
    let mut how = base::private_files::options();
    how.read(true).write(writes).create(writes && !is_device && options.create.is_some());
    if options.direct {
        match sys::open_direct(&mut how, &options.path, is_device) {
            Ok(file) => return Ok((file, true)),
            Err(error) if sys::refuses_direct(&error) => {}
            Err(error) => return Err(open_error(&options.path, "open", error)),
        }
    }
    match sys::open_plain(&mut how, &options.path, is_device) {
        Ok(file) => Ok((file, false)),
        Err(error) => Err(open_error(&options.path, "open", error)),
    }
}

pub(crate) fn lock(file: &File, options: &FileOptions) -> Result<(), DeviceOpenError> {
    let operation = match options.access {
        Access::ReadWrite => FlockOperation::NonBlockingLockExclusive,
        Access::ReadOnly => FlockOperation::NonBlockingLockShared,
    };
    let start = Instant::now();
    loop {
        match rustix::fs::flock(file, operation) {
            Ok(()) => return Ok(()),
            Err(rustix::io::Errno::INTR) => continue,
            Err(rustix::io::Errno::WOULDBLOCK) if start.elapsed() < options.lock_wait => {
                std::thread::sleep(LOCK_RETRY);
            }
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let holder = sys::lock_holder(file);
                if holder.is_some_and(has_ended) && start.elapsed() < options.lock_wait * ENDED_HOLDER_FACTOR {
                    std::thread::sleep(LOCK_RETRY);
                } else if rustix::fs::flock(file, operation).is_err() {
                    return Err(DeviceOpenError::Locked { path: options.path.clone(), holder });
                }
            }
            Err(error) => return Err(open_error(&options.path, "lock", error.into())),
        }
    }
}

fn has_ended(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| rustix::process::test_kill_process(pid) == Err(rustix::io::Errno::SRCH))
}

/// Tries a direct read of one block. Only this shows whether the file system accepts the alignment of our transfers.
pub(crate) fn can_read_direct(file: &File, path: &Path) -> Result<bool, DeviceOpenError> {
    match read_start(file, 1) {
        Ok(_) => Ok(true),
        Err(error) if sys::refuses_direct(&error) => Ok(false),
        Err(error) => Err(open_error(path, "read", error)),
    }
}

/// Reads the first blocks, with the alignment that a direct transfer needs.
pub(crate) fn read_start(file: &File, blocks: usize) -> io::Result<Vec<u8>> {
    let mut space = vec![0u8; (blocks + 1) * BLOCK_SIZE];
    let start = space.as_ptr().align_offset(BLOCK_SIZE);
    let aligned = &mut space[start..start + blocks * BLOCK_SIZE];
    file.read_exact_at(aligned, 0)?;
    Ok(aligned.to_vec())
}

/// Opens the same file once more, through the page cache and without the lock.
pub(crate) fn open_again(file: &File, path: &Path, writes: bool) -> Result<File, DeviceOpenError> {
    let another =
        File::options().read(true).write(writes).open(path).map_err(|source| open_error(path, "open", source))?;
    let identity = |file: &File| file.metadata().map(|metadata| (metadata.dev(), metadata.ino()));
    let same = identity(file).and_then(|one| identity(&another).map(|other| one == other));
    match same.map_err(|source| open_error(path, "look at", source))? {
        true => Ok(another),
        // The file was renamed or replaced between the two opens.
        false => Err(DeviceOpenError::Locked { path: path.to_owned(), holder: None }),
    }
}
