//! Tells whether the file system with the metadata is full. The drives may have room all the same.

use std::path::PathBuf;
use std::time::Duration;

/// A namespace that grows leaves more than this to others. With less, the control plane soon lives on its reserve.
const FREE_BYTES_MIN: u64 = 3 * quorum::RESERVE_BYTES;
/// A disk that hangs shows as a symptom of the node.
const TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn is_full(directory: PathBuf) -> bool {
    let asked = tokio::task::spawn_blocking(move || rustix::fs::statvfs(&directory));
    let Ok(Ok(Ok(facts))) = tokio::time::timeout(TIMEOUT, asked).await else { return false };
    // A file system in memory may report no size.
    facts.f_blocks > 0 && facts.f_bavail.saturating_mul(facts.f_frsize) < FREE_BYTES_MIN
}
