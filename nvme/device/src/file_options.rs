//! How a namespace in a file or on a block device is opened.

use std::path::PathBuf;
use std::time::Duration;

/// How long an opening waits for another process to release the namespace (nvme/README.md rule 12).
pub(crate) const LOCK_WAIT: Duration = Duration::from_secs(2);
/// Time between two attempts meanwhile.
pub(crate) const LOCK_RETRY: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Exclusive access.
    ReadWrite,
    /// Read-only access, shared with other readers. For tools.
    ReadOnly,
}

#[derive(Clone, Debug)]
pub struct FileOptions {
    pub path: PathBuf,
    /// Create a missing file with this many bytes. `None`: a missing file is an error.
    pub create: Option<u64>,
    /// Size of a new file if the file system has no `fallocate`, so that it has to be written with zeroes. `None`: the
    /// size in `create`.
    pub create_written: Option<u64>,
    pub access: Access,
    /// Bypass the page cache if the file system allows that.
    pub direct: bool,
    /// Allocate new space with `fallocate` if the file system has it. Otherwise new space is written with zeroes before
    /// it is used. In both cases no later write needs space.
    pub fallocate: bool,
    /// Accept `Operation::Trim`. It is off for files, because a large trim blocks all cores.
    pub trims: bool,
    /// How long to wait for another process to release its lock. A killed process holds it until its last writes have
    /// ended.
    pub lock_wait: Duration,
    pub in_flight_max: usize,
}

impl FileOptions {
    pub fn new(path: impl Into<PathBuf>) -> FileOptions {
        FileOptions {
            path: path.into(),
            create: None,
            create_written: None,
            access: Access::ReadWrite,
            direct: true,
            fallocate: true,
            trims: false,
            lock_wait: LOCK_WAIT,
            in_flight_max: 64,
        }
    }
}
