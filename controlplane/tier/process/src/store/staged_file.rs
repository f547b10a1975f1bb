//! Writes a large object of a directory past the page cache. Filling that cache costs several times the CPU time of a
//! direct write, evicts what others need, and leaves all writing to the final sync. `object_store` has no such mode.

use crate::buffers::BufferPool;
use crate::store::lane::Lane;
use bytes::Bytes;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use tier_service::bucket::{BucketError, BucketReply, Upload};

const PART_BYTES: usize = 2 << 20;
/// The address, position and length of a direct write are multiples of this.
const ALIGNMENT: usize = 4096;

/// The file `KEY#NUMBER`, as `object_store` names its own. All its methods block. Dropping it removes the file.
pub(super) struct StagedFile {
    file: File,
    path: PathBuf,
    target: PathBuf,
    /// The folders from that of the file up to the root.
    folders: usize,
}

impl StagedFile {
    /// Creates the missing folders below the root, but not the root.
    pub fn create(root: &Path, key: &str) -> io::Result<StagedFile> {
        for (end, _) in key.match_indices('/') {
            match std::fs::create_dir(root.join(&key[..end])) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        let mut number = 1;
        loop {
            let path = root.join(format!("{key}#{number}"));
            match File::create_new(&path) {
                Ok(file) => {
                    set_direct(&file, true);
                    return Ok(StagedFile { file, path, target: root.join(key), folders: key.split('/').count() });
                }
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(error),
            }
        }
    }

    pub fn write_whole(self, pieces: Vec<Bytes>, buffers: &BufferPool) -> io::Result<()> {
        let length = pieces.iter().map(Bytes::len).sum::<usize>();
        self.write(0, pieces, buffers)?;
        self.publish(length as u64)
    }

    /// Pads the last part with zeroes, which `publish` cuts off.
    fn write(&self, position: u64, pieces: Vec<Bytes>, buffers: &BufferPool) -> io::Result<()> {
        let padded = pieces.iter().map(Bytes::len).sum::<usize>().next_multiple_of(ALIGNMENT);
        let mut buffer = buffers.take(padded.max(PART_BYTES) + ALIGNMENT);
        let start = buffer.as_ref().as_ptr().align_offset(ALIGNMENT);
        let blocks = &mut buffer.as_mut()[start..start + padded];
        let mut unfilled = &mut *blocks;
        pieces.into_iter().try_for_each(|piece| unfilled.write_all(&piece))?;
        unfilled.fill(0);
        match self.file.write_all_at(blocks, position) {
            // The file system needs a larger alignment.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                set_direct(&self.file, false);
                self.file.write_all_at(blocks, position)
            }
            result => result,
        }
    }

    fn publish(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)?;
        self.file.sync_all()?;
        std::fs::rename(&self.path, &self.target)?;
        self.target.ancestors().skip(1).take(self.folders).try_for_each(|folder| File::open(folder)?.sync_all())
    }

    fn failure(&self, error: &io::Error) -> BucketError {
        BucketError::Failed(format!("{}: {error}", self.target.display()))
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // A published file is gone already, and no key is written twice. `pollux tier check` finds a file that stays.
        let _result = std::fs::remove_file(&self.path);
    }
}

/// If the file system refuses, the writes go through the page cache.
#[cfg(target_os = "linux")]
fn set_direct(file: &File, is_direct: bool) {
    use rustix::fs::{OFlags, fcntl_setfl};
    let _refused = fcntl_setfl(file, if is_direct { OFlags::DIRECT } else { OFlags::empty() });
}

#[cfg(not(target_os = "linux"))]
fn set_direct(_: &File, _: bool) {}

pub(super) struct FileUpload {
    /// The last reference is dropped on a thread of the lane, because that may block.
    file: Option<Arc<StagedFile>>,
    lane: Rc<Lane>,
    buffers: BufferPool,
    bytes: usize,
}

impl FileUpload {
    pub fn new(file: StagedFile, lane: Rc<Lane>, buffers: BufferPool) -> FileUpload {
        FileUpload { file: Some(Arc::new(file)), lane, buffers, bytes: 0 }
    }
}

impl Upload for FileUpload {
    fn part_bytes(&self) -> usize {
        PART_BYTES
    }

    fn put_part(&mut self, pieces: Vec<Bytes>) -> BucketReply<()> {
        assert!(self.bytes.is_multiple_of(PART_BYTES), "only the last part has another size");
        let position = self.bytes as u64;
        self.bytes += pieces.iter().map(Bytes::len).sum::<usize>();
        let file = self.file.clone().expect("the upload is open");
        let buffers = self.buffers.clone();
        self.lane.run_blocking(move || file.write(position, pieces, &buffers).map_err(|error| file.failure(&error)))
    }

    fn complete(mut self: Box<Self>) -> BucketReply<()> {
        let file = self.file.take().expect("the upload is open");
        let length = self.bytes as u64;
        let publish = move || file.publish(length).map_err(|error| file.failure(&error));
        self.lane.run_blocking_within(self.lane.completion_timeout(self.bytes), publish)
    }
}

impl Drop for FileUpload {
    fn drop(&mut self) {
        if let Some(file) = self.file.take() {
            self.lane.clean_up(async { drop(tokio::task::spawn_blocking(|| drop(file)).await) });
        }
    }
}
