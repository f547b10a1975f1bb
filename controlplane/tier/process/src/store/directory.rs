//! A directory as the store. `object_store` writes small objects, and syncs them and their folders. The other requests go
//! around it, because it cannot fill a given buffer, has no direct writes, and hides its staging files.
//!
//! A missing root is a failure of the store, such as a file system that is not mounted. No request creates it.

use crate::buffers::BufferPool;
use crate::store::backend::{Backend, ListedObject, folder_of, object_path, read_length};
use crate::store::errors::{failure, was_created};
use crate::store::lane::Lane;
use crate::store::staged_file::{FileUpload, StagedFile};
use bytes::Bytes;
use futures_util::TryFutureExt;
use object_store::local::LocalFileSystem;
use object_store::{ObjectStore, PutMode, PutPayload};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use tier_service::bucket::{Bucket, BucketError, BucketReply, Upload};

/// From this size on, an object is written past the page cache.
const DIRECT_BYTES_MIN: usize = 2 << 20;

pub(super) struct Directory {
    root: Root,
    lane: Rc<Lane>,
    buffers: BufferPool,
}

/// All its methods block.
#[derive(Clone)]
struct Root(Arc<Path>);

/// What one folder holds.
#[derive(Default)]
struct Entries {
    objects: Vec<ListedObject>,
    folders: Vec<String>,
}

impl Directory {
    pub fn new(root: &Path, lane: Rc<Lane>, buffers: BufferPool) -> Directory {
        Directory { root: Root(root.into()), lane, buffers }
    }

    fn with_key<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(Root, object_store::path::Path) -> Result<T, BucketError> + Send + 'static,
    ) -> BucketReply<T> {
        let root = self.root.clone();
        let key = object_path(key);
        self.lane.run_blocking(move || work(root, key?))
    }

    /// The request goes on while nobody waits for its reply.
    fn write(&self, key: &str, pieces: Vec<Bytes>, mode: PutMode) -> BucketReply<bool> {
        let root = self.root.clone();
        let key = object_path(key);
        self.lane.run(async move {
            let opened = tokio::task::spawn_blocking(move || root.writer()).await;
            let writer = opened.map_err(|error| BucketError::Failed(error.to_string()))??;
            was_created(writer.put_opts(&key?, PutPayload::from_iter(pieces), mode.into()).await)
        })
    }
}

impl Bucket for Directory {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes> {
        let buffers = self.buffers.clone();
        self.with_key(key, move |root, key| root.read(key.as_ref(), range, &buffers))
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        if pieces.iter().map(Bytes::len).sum::<usize>() < DIRECT_BYTES_MIN {
            return Box::pin(self.write(key, pieces, PutMode::Overwrite).map_ok(drop));
        }
        let buffers = self.buffers.clone();
        self.with_key(key, move |root, key| {
            let staged = StagedFile::create(&root.0, key.as_ref());
            staged.and_then(|file| file.write_whole(pieces, &buffers)).map_err(|error| root.error(key.as_ref(), &error))
        })
    }

    fn begin_upload(&self, key: &str) -> BucketReply<Box<dyn Upload>> {
        let staged = self.with_key(key, |root, key| {
            StagedFile::create(&root.0, key.as_ref()).map_err(|error| root.error(key.as_ref(), &error))
        });
        let lane = Rc::clone(&self.lane);
        let buffers = self.buffers.clone();
        Box::pin(async { Ok(Box::new(FileUpload::new(staged.await?, lane, buffers)) as Box<dyn Upload>) })
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        self.with_key(key, |root, key| root.remove(key.as_ref()))
    }
}

impl Backend for Directory {
    fn put_new(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<bool> {
        self.write(key, pieces, PutMode::Create)
    }

    fn list(&self, start: &str) -> BucketReply<Vec<ListedObject>> {
        let root = self.root.clone();
        let lane = Rc::clone(&self.lane);
        let mut folders = vec![folder_of(start).to_owned()];
        let start = start.to_owned();
        Box::pin(async move {
            let mut objects = Vec::new();
            while let Some(folder) = folders.pop() {
                let root = root.clone();
                let entries = lane.run_blocking(move || root.unless_missing(&folder, root.entries(&folder))).await?;
                objects.extend(entries.objects);
                folders.extend(entries.folders.into_iter().filter(|folder| folder.starts_with(&start)));
            }
            Ok(objects)
        })
    }
}

impl Root {
    fn missing(&self) -> BucketError {
        BucketError::Failed(format!("the directory {} is missing; mount it, or create it", self.0.display()))
    }

    fn error(&self, key: &str, error: &io::Error) -> BucketError {
        match error.kind() {
            ErrorKind::NotFound if self.0.is_dir() => BucketError::NotFound,
            ErrorKind::NotFound => self.missing(),
            _ => BucketError::Failed(format!("{}: {error}", self.0.join(key).display())),
        }
    }

    /// A missing file or folder below the root is no error.
    fn unless_missing<T: Default>(&self, key: &str, result: io::Result<T>) -> Result<T, BucketError> {
        match result.map_err(|error| self.error(key, &error)) {
            Err(BucketError::NotFound) => Ok(T::default()),
            other => other,
        }
    }

    fn writer(&self) -> Result<LocalFileSystem, BucketError> {
        match LocalFileSystem::new_with_prefix(&self.0) {
            Ok(writer) => Ok(writer.with_fsync(true)),
            Err(_) if matches!(self.0.try_exists(), Ok(false)) => Err(self.missing()),
            Err(error) => Err(failure(error)),
        }
    }

    fn read(&self, key: &str, range: Option<Range<u64>>, buffers: &BufferPool) -> Result<Bytes, BucketError> {
        let failed = |error| self.error(key, &error);
        let file = File::open(self.0.join(key)).map_err(failed)?;
        let size = file.metadata().map_err(failed)?.len();
        let range = match range {
            Some(range) if range.start >= size => return Err(BucketError::TooShort),
            Some(range) => range.start..range.end.min(size),
            None => 0..size,
        };
        let mut buffer = buffers.take(read_length(&range)?);
        file.read_exact_at(buffer.as_mut(), range.start).map_err(failed)?;
        Ok(buffer.freeze())
    }

    /// Also removes the folders that become empty, because a bucket has none.
    fn remove(&self, key: &str) -> Result<(), BucketError> {
        self.unless_missing(key, std::fs::remove_file(self.0.join(key)))?;
        for (end, _) in key.rmatch_indices('/') {
            if std::fs::remove_dir(self.0.join(&key[..end])).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn entries(&self, folder: &str) -> io::Result<Entries> {
        let mut entries = Entries::default();
        for entry in std::fs::read_dir(self.0.join(folder))? {
            let entry = entry?;
            // Keys are UTF-8. The root may be that of a file system, whose lost+found only its administrator can read.
            let name = entry.file_name();
            let Some(name) = name.to_str().filter(|name| *name != "lost+found") else { continue };
            match std::fs::metadata(entry.path()) {
                Ok(file) if file.is_dir() => entries.folders.push(format!("{folder}{name}/")),
                Ok(file) => entries.objects.push(ListedObject {
                    key: format!("{folder}{name}"),
                    bytes: file.len(),
                    modified: file.mtime().saturating_mul(1000).saturating_add(file.mtime_nsec() / 1_000_000),
                }),
                // A broker has just deleted or renamed it.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }
}
