//! How a namespace in a file or on a block device is opened.

use base::BLOCK_SIZE;
use std::path::PathBuf;
use std::time::Duration;

/// How long an opening waits for another process to release the namespace (nvme/README.md rule 12).
pub(crate) const LOCK_WAIT: Duration = Duration::from_secs(2);
/// Multiplies the wait for a lock whose holder has ended. The kernel closes an io_uring and its files in the
/// background, which can take seconds on a busy host.
pub(crate) const ENDED_HOLDER_FACTOR: u32 = 15;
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

    /// The options for a store that writes with `Promise::Cached`, on a system with pages of `page_size` bytes.
    ///
    /// A page that is larger than a block can hold a cached block and a block that a write with O_DIRECT changes. Linux
    /// cannot drop such a page while it is dirty, and then fails the next flush. So all transfers use the page cache.
    pub fn with_cached_writes(self, page_size: usize) -> FileOptions {
        FileOptions { direct: self.direct && page_size <= BLOCK_SIZE, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_and_direct_writes_never_share_a_page() {
        let is_direct = |page_size| FileOptions::new("namespace").with_cached_writes(page_size).direct;
        assert_eq!([4 << 10, 16 << 10, 64 << 10].map(is_direct), [true, false, false]);
    }
}
