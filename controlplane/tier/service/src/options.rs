//! What the service is built from.

use crate::bucket::Bucket;
use std::rc::Rc;
use std::time::Duration;
use tier_format::Layout;

/// A directory answers at once, and small chunks stay in the processor's cache until they are sent. This size is
/// the smallest that gets a hugepage.
const CHUNK_BYTES_DIRECTORY: u32 = 2 << 20;
const READ_AHEAD_DIRECTORY: u32 = 2;
/// A server takes long for the first byte of each request, and limits the speed of each connection.
const CHUNK_BYTES_NETWORK: u32 = 4 << 20;
const READ_AHEAD_NETWORK: u32 = 8;

#[derive(Clone, Copy, Debug)]
pub struct ServiceOptions {
    pub layout: Layout,
    /// `tier.cache_size`
    pub cache_bytes: u64,
    /// What the whole node may use. Copies and the cache of indexes each keep to a part of it.
    pub node_memory_bytes: u64,
    /// The largest download of batches. It is rounded up to whole blocks of checksums.
    pub chunk_bytes: u32,
    /// The most chunks that are downloaded ahead of one reader.
    pub read_ahead_chunks: u32,
    /// `tier.request_timeout_ms`. It also limits the wait for a free download, and for the answer of a core.
    pub request_timeout: Duration,
}

impl ServiceOptions {
    pub fn for_directory(layout: Layout, cache_bytes: u64, request_timeout: Duration) -> ServiceOptions {
        ServiceOptions {
            chunk_bytes: CHUNK_BYTES_DIRECTORY,
            read_ahead_chunks: READ_AHEAD_DIRECTORY,
            ..ServiceOptions::for_network(layout, cache_bytes, request_timeout)
        }
    }

    pub fn for_network(layout: Layout, cache_bytes: u64, request_timeout: Duration) -> ServiceOptions {
        ServiceOptions {
            layout,
            cache_bytes,
            node_memory_bytes: u64::MAX,
            chunk_bytes: CHUNK_BYTES_NETWORK,
            read_ahead_chunks: READ_AHEAD_NETWORK,
            request_timeout,
        }
    }
}

/// Three clients of one store, so that one kind of work cannot take the connections of another.
pub struct Buckets {
    pub copy: Rc<dyn Bucket>,
    pub delete: Rc<dyn Bucket>,
    pub read: Rc<dyn Bucket>,
}
