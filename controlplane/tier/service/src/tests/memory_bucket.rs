//! A bucket that records its downloads, and can hold them back.

use crate::bucket::{Bucket, BucketError, BucketReply, Upload};
use base::SortedMap;
use bytes::Bytes;
use futures_channel::oneshot;
use std::cell::{Cell, RefCell};
use std::future::ready;
use std::ops::Range;

#[derive(Default)]
pub struct MemoryBucket {
    pub objects: RefCell<SortedMap<String, Bytes>>,
    pub gets: RefCell<Vec<String>>,
    pub is_slow: Cell<bool>,
    pub is_down: Cell<bool>,
    held: RefCell<Vec<oneshot::Sender<()>>>,
}

impl MemoryBucket {
    /// Ends the downloads that are under way, and returns their number.
    pub fn release(&self) -> usize {
        self.held.take().len()
    }

    pub fn gets_of(&self, suffix: &str) -> usize {
        self.gets.borrow().iter().filter(|key| key.ends_with(suffix)).count()
    }
}

impl Bucket for MemoryBucket {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes> {
        self.gets.borrow_mut().push(key.into());
        let result = match (self.objects.borrow().get(key), range) {
            _ if self.is_down.get() => Err(BucketError::Failed("connection refused".into())),
            (None, _) => Err(BucketError::NotFound),
            (Some(bytes), None) => Ok(bytes.clone()),
            (Some(bytes), Some(range)) if range.start >= bytes.len() as u64 => Err(BucketError::TooShort),
            (Some(bytes), Some(range)) => Ok(bytes.slice(range.start as usize..bytes.len().min(range.end as usize))),
        };
        let (hold, released) = oneshot::channel();
        self.held.borrow_mut().extend(self.is_slow.get().then_some(hold));
        Box::pin(async move {
            let _ = released.await;
            result
        })
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        self.objects.borrow_mut().insert(key.into(), pieces.concat().into());
        Box::pin(ready(Ok(())))
    }

    fn begin_upload(&self, _: &str) -> BucketReply<Box<dyn Upload>> {
        unreachable!("these tests copy only small segments")
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        self.objects.borrow_mut().remove(key);
        Box::pin(ready(Ok(())))
    }
}
