//! What the tier process asks of an object store. `tier_process` has the real stores, and the simulator has its own.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use std::ops::Range;

/// Each request has a deadline, so each reply comes. Dropping a reply abandons its request, which may still take effect.
pub type BucketReply<T> = LocalBoxFuture<'static, Result<T, BucketError>>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    #[error("the object does not exist")]
    NotFound,
    /// The range begins after the last byte of the object.
    #[error("the object is too short")]
    TooShort,
    /// A change may still have taken effect.
    #[error("{0}")]
    Failed(String),
}

/// Keys do not have the prefix from the settings.
pub trait Bucket {
    /// Reads the whole object, or a range. A range that ends after the object gives fewer bytes.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BucketReply<Bytes>;

    /// The object appears whole or not at all. It is durable when the reply comes.
    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()>;

    fn begin_upload(&self, key: &str) -> BucketReply<Box<dyn Upload>>;

    /// A missing object is no error.
    fn delete(&self, key: &str) -> BucketReply<()>;
}

/// An object that is written in parts. Dropping it aborts the upload, as far as the store can be reached.
pub trait Upload {
    /// The size of each part but the last.
    fn part_bytes(&self) -> usize;

    /// Parts count in the order of the calls. Several may be under way.
    fn put_part(&mut self, pieces: Vec<Bytes>) -> BucketReply<()>;

    /// All parts must have succeeded. The object is durable when the reply comes.
    fn complete(self: Box<Self>) -> BucketReply<()>;
}
