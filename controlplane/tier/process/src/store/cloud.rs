//! S3, Google Cloud Storage or Azure as the store.

use crate::buffers::BufferPool;
use crate::store::backend::{Backend, ListedObject, folder_of, object_path, read_length};
use crate::store::client::Client;
use crate::store::errors::{failure, object_error, was_created};
use crate::store::lane::Lane;
use crate::store::listing::read_page;
use crate::store::multipart::PartsUpload;
use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, GetOptions, GetResult, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload,
};
use std::io::Write;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use tier_service::bucket::{Bucket, BucketError, BucketReply, Upload};

pub(super) struct CloudBucket {
    client: Arc<Client>,
    lane: Rc<Lane>,
    buffers: BufferPool,
    attributes: Attributes,
}

impl CloudBucket {
    pub fn new(client: Client, storage_class: Option<String>, lane: Rc<Lane>, buffers: BufferPool) -> CloudBucket {
        let attributes = storage_class.into_iter().map(|class| (Attribute::StorageClass, class)).collect();
        CloudBucket { client: Arc::new(client), lane, buffers, attributes }
    }

    fn with_key<T: Send + 'static, F: Future<Output = Result<T, BucketError>> + Send>(
        &self,
        key: &str,
        work: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F + Send + 'static,
    ) -> BucketReply<T> {
        let client = Arc::clone(&self.client);
        let key = object_path(key);
        self.lane.run(async move { work(client.current().await, key?).await })
    }
}

impl Bucket for CloudBucket {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes> {
        let buffers = self.buffers.clone();
        self.with_key(key, |store, key| async move {
            let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
            download(store.get_opts(&key, options).await.map_err(object_error)?, &buffers).await
        })
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        let options = self.attributes.clone().into();
        self.with_key(key, |store, key| async move {
            store.put_opts(&key, PutPayload::from_iter(pieces), options).await.map(drop).map_err(failure)
        })
    }

    fn begin_upload(&self, key: &str) -> BucketReply<Box<dyn Upload>> {
        let options = self.attributes.clone().into();
        let begun = self
            .with_key(key, |store, key| async move { store.put_multipart_opts(&key, options).await.map_err(failure) });
        PartsUpload::after(begun, key.to_owned(), Rc::clone(&self.lane))
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        self.with_key(key, |store, key| async move {
            match store.delete(&key).await.map_err(object_error) {
                Err(BucketError::NotFound) => Ok(()),
                other => other,
            }
        })
    }
}

impl Backend for CloudBucket {
    fn put_new(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<bool> {
        let options = PutOptions { mode: PutMode::Create, ..self.attributes.clone().into() };
        self.with_key(key, |store, key| async move {
            was_created(store.put_opts(&key, PutPayload::from_iter(pieces), options).await)
        })
    }

    fn list(&self, start: &str) -> BucketReply<Vec<ListedObject>> {
        let client = Arc::clone(&self.client);
        let lane = Rc::clone(&self.lane);
        let start = if client.lists_only_folders() { folder_of(start) } else { start }.to_owned();
        Box::pin(async move {
            let mut objects = Vec::new();
            let mut token = None;
            loop {
                let client = Arc::clone(&client);
                let start = start.clone();
                let page = lane.run(async move { read_page(&*client.current().await, &start, token).await }).await?;
                objects.extend(page.objects);
                token = page.next;
                if token.is_none() {
                    return Ok(objects);
                }
            }
        })
    }
}

async fn download(answer: GetResult, buffers: &BufferPool) -> Result<Bytes, BucketError> {
    let wrong_length = || BucketError::Failed("the server sent another number of bytes than it announced".to_owned());
    let mut buffer = buffers.take(read_length(&answer.range)?);
    let mut unfilled = buffer.as_mut();
    let mut body = answer.into_stream();
    while let Some(piece) = body.try_next().await.map_err(failure)? {
        unfilled.write_all(&piece).map_err(|_| wrong_length())?;
    }
    if unfilled.is_empty() { Ok(buffer.freeze()) } else { Err(wrong_length()) }
}
