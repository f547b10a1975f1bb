//! What an arena needs to know of a device that reads and writes its memory without the kernel (DMA).

use std::fmt::Debug;
use std::io;
use std::ops::Range;

/// Bytes of a hugepage. Registered memory is aligned to this size, also on ordinary pages.
pub(crate) const HUGEPAGE: usize = 2 << 20;

/// A device that can use only the memory that is registered with it.
pub trait Dma: Debug + Send + Sync {
    /// Returns whether the memory must lie on hugepages.
    fn needs_hugepages(&self) -> bool;

    /// Lets the device use the memory. It stays mapped until `unregister`.
    fn register(&self, addresses: Range<usize>) -> io::Result<()>;

    fn unregister(&self, addresses: Range<usize>);
}
