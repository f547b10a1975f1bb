//! Tries the next opening without changing the namespace: all writes stay in an overlay.

use crate::access::overlay::Overlay;
use crate::access::session::{self, LostState};
use crate::error::ToolError;
use crate::layout::image;
use base::{ColdSort, Monotonic, Now, PartitionId, WallMillis};
use nvme_format::Generation;
use nvme_format::blob::PartitionBlob;
use nvme_log::{Opened, RecoveryReport};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// Time that passes each time that somebody reads the clock.
const STEP: Duration = Duration::from_micros(100);
/// A trial needs no random generation, because its writes are discarded.
pub(crate) const TRIAL_GENERATION: Generation = Generation(0x706F_6C6C_7578);

/// Returns a clock for trials. It makes each trial of a namespace run in the same way.
pub(crate) fn trial_clock() -> impl FnMut() -> Now {
    let mut monotonic = Monotonic(1_000_000_000);
    move || {
        monotonic = monotonic + STEP;
        Now { monotonic, wall: WallMillis(i64::try_from(monotonic.millis()).unwrap_or(i64::MAX)) }
    }
}

/// Opens the namespace. The overlay then holds what the next start would leave.
pub(crate) fn try_open(overlay: &mut Overlay, accept_loss: bool) -> Result<RecoveryReport, ToolError> {
    opened(overlay, accept_loss).map(|opened| opened.report)
}

/// As `try_open`, with everything that the opening has found.
pub(crate) fn opened(overlay: &mut Overlay, accept_loss: bool) -> Result<Opened, ToolError> {
    let lost = if accept_loss { LostState::Accept(&[]) } else { LostState::Refuse };
    catch(|| session::open(overlay, &mut trial_clock(), lost, TRIAL_GENERATION))
}

/// Returns all partitions as the next start would find them.
pub(crate) fn opened_partitions(overlay: &mut Overlay) -> Result<Vec<PartitionBlob>, ToolError> {
    try_open(overlay, false)?;
    let (_, shards) = image::load(overlay)?;
    let mut blobs: Vec<PartitionBlob> = image::partitions(&shards).cloned().collect();
    blobs.cold_sort_by_key(|blob| blob.id);
    Ok(blobs)
}

/// Returns one partition as the next start would find it.
pub(crate) fn opened_partition(overlay: &mut Overlay, id: PartitionId) -> Result<PartitionBlob, ToolError> {
    opened_partitions(overlay)?.into_iter().find(|blob| blob.id == id).ok_or(ToolError::NoPartition(id))
}

/// Turns a failed assertion into an error: the next start would fail in the same way.
pub(crate) fn catch<R>(work: impl FnOnce() -> Result<R, ToolError>) -> Result<R, ToolError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|payload| {
        let text = payload.downcast_ref::<String>().cloned();
        let text = text.or_else(|| payload.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(ToolError::Bug(text.unwrap_or_else(|| "an assertion failed".into())))
    })
}
