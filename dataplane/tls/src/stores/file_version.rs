//! Notices that a file has changed, without reading it.

use std::os::unix::fs::MetadataExt;

/// Changes when a file is written, replaced, or gets another mode.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileVersion {
    inode: u64,
    len: u64,
    changed_seconds: i64,
    changed_nanos: i64,
}

impl FileVersion {
    /// `None` if the file cannot be opened. Call it before the reading, so that the next call notices a write during it.
    pub(crate) fn of(path: &str) -> Option<FileVersion> {
        let file = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file)?;
        // A process without free descriptors must try again later, although the file stays the same.
        std::fs::File::open(path).ok()?;
        Some(FileVersion {
            inode: file.ino(),
            len: file.len(),
            changed_seconds: file.ctime(),
            changed_nanos: file.ctime_nsec(),
        })
    }
}
