//! What a directory and a cloud's store have in common.

use bytes::Bytes;
use object_store::path::Path;
use std::ops::Range;
use tier_service::bucket::{Bucket, BucketError, BucketReply};

/// No segment is larger, so a larger read would only exhaust the memory.
const READ_BYTES_MAX: u64 = i32::MAX as u64;

/// Its keys have the prefix from the settings.
pub(super) trait Backend: Bucket {
    /// At least the objects whose keys begin with `start`, in any order.
    fn list(&self, start: &str) -> BucketReply<Vec<ListedObject>>;

    /// As `put`, but leaves an object that exists. The reply is false then.
    fn put_new(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<bool>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub key: String,
    pub bytes: u64,
    /// Milliseconds since 1970.
    pub modified: i64,
}

impl ListedObject {
    /// In a directory, an object is written as `KEY#NUMBER` and then renamed. For such a staging file, this is `KEY`.
    pub fn staged_key(&self) -> Option<&str> {
        let (key, number) = self.key.rsplit_once('#')?;
        (!number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())).then_some(key)
    }
}

/// The key byte for byte, where `Path::from` would escape some characters. Refuses a key that could leave the store.
pub(super) fn object_path(key: &str) -> Result<Path, BucketError> {
    let path = Path::parse(key).ok().filter(|path| !key.is_empty() && path.as_ref() == key);
    path.ok_or_else(|| BucketError::Failed(format!("{key:?} is not a valid key")))
}

/// The folder that has all keys with this start. It is empty or ends with a slash.
pub(super) fn folder_of(start: &str) -> &str {
    start.trim_end_matches(|c| c != '/')
}

pub(super) fn read_length(range: &Range<u64>) -> Result<usize, BucketError> {
    match range.end.saturating_sub(range.start) {
        length @ ..=READ_BYTES_MAX => Ok(length as usize),
        length => Err(BucketError::Failed(format!("the object has {length} bytes, which is more than any segment"))),
    }
}
