//! Opens the store that the settings name, and puts its prefix before each key.

use crate::buffers::BufferPool;
use crate::credentials::login::Variables;
use crate::store::backend::{Backend, ListedObject};
use crate::store::client::{Client, Target};
use crate::store::cloud::CloudBucket;
use crate::store::directory::Directory;
use crate::store::http::request_time_max;
use crate::store::lane::Lane;
use bytes::Bytes;
use settings::{StoreLayout, StoreRoot, StoreSettings};
use std::ops::Range;
use tier_format::Layout;
use tier_service::bucket::{Bucket, BucketError, BucketReply, Upload};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreAccess {
    /// Each request that would change the store fails.
    ReadOnly,
    ReadWrite,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use the store {store}: {reason}")]
pub struct StoreOpenError {
    store: String,
    reason: String,
}

/// A client of the store, with its own connections and threads. Any executor can wait for its replies.
pub struct TierStore {
    backend: Box<dyn Backend>,
    prefix: String,
    access: StoreAccess,
}

pub fn layout_of(settings: &StoreSettings) -> Layout {
    match settings.layout {
        StoreLayout::Aiven => Layout::Aiven,
        StoreLayout::Local => Layout::Local,
    }
}

impl TierStore {
    /// Reads the credentials and the certificates. It does not touch the store, so that may be down.
    pub fn open(settings: &StoreSettings, access: StoreAccess) -> Result<TierStore, StoreOpenError> {
        TierStore::with_threads("store", settings, access, BufferPool::default())
    }

    pub(crate) fn with_threads(
        name: &str,
        settings: &StoreSettings,
        access: StoreAccess,
        buffers: BufferPool,
    ) -> Result<TierStore, StoreOpenError> {
        let failed = |reason| StoreOpenError { store: settings.to_string(), reason };
        let deadline = match settings.location.root {
            StoreRoot::Directory(_) => settings.request_timeout,
            StoreRoot::Bucket(..) => request_time_max(settings.request_timeout),
        };
        let lane = Lane::start(name, deadline);
        let lane = lane.map_err(|error| failed(format!("the system refused a thread: {error}")))?;
        let backend: Box<dyn Backend> = match settings.location.root.clone() {
            StoreRoot::Directory(root) => Box::new(Directory::new(&root, lane, buffers)),
            StoreRoot::Bucket(cloud, bucket) => {
                let variables = Variables(settings::process_variables());
                let client = Client::new(Target { cloud, bucket, settings: settings.clone(), variables });
                Box::new(CloudBucket::new(client.map_err(failed)?, settings.storage_class.clone(), lane, buffers))
            }
        };
        Ok(TierStore { backend, prefix: settings.location.prefix.clone(), access })
    }

    /// The objects whose keys begin with `start`, in the order of their keys. A directory's staging files are among
    /// them, and `delete` removes those too.
    pub fn list(&self, start: &str) -> BucketReply<Vec<ListedObject>> {
        let start = self.whole_key(start);
        let listing = self.backend.list(&start);
        let prefix_bytes = self.prefix.len();
        Box::pin(async move {
            let mut objects = listing.await?;
            objects.retain(|object| object.key.starts_with(&start));
            objects.iter_mut().for_each(|object| object.key.replace_range(..prefix_bytes, ""));
            objects.sort_unstable_by(|one, other| one.key.cmp(&other.key));
            Ok(objects)
        })
    }

    /// As `put`, but leaves an object that exists. The reply is false then.
    pub fn put_new(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<bool> {
        self.change(key, |key| self.backend.put_new(key, pieces))
    }

    fn whole_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    fn change<T>(&self, key: &str, request: impl FnOnce(&str) -> BucketReply<T>) -> BucketReply<T> {
        match self.access {
            StoreAccess::ReadWrite => request(&self.whole_key(key)),
            StoreAccess::ReadOnly => {
                Box::pin(async { Err(BucketError::Failed("the store is open only for reading".to_owned())) })
            }
        }
    }
}

impl Bucket for TierStore {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes> {
        // HTTP cannot ask for no bytes.
        if range.as_ref().is_some_and(Range::is_empty) {
            return Box::pin(async { Ok(Bytes::new()) });
        }
        self.backend.get(&self.whole_key(key), range)
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        self.change(key, |key| self.backend.put(key, pieces))
    }

    fn begin_upload(&self, key: &str) -> BucketReply<Box<dyn Upload>> {
        self.change(key, |key| self.backend.begin_upload(key))
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        self.change(key, |key| self.backend.delete(key))
    }
}
