//! Describes a replica's log to the control plane, which decides what to copy and to delete.

use crate::replica::Replica;
use link::{EpochOffset, LocalSegment, LogSurvey, MESSAGE_BYTES_MAX, SURVEY_SEGMENTS_MAX};
use nvme_log::{RolledSegment, Store};

/// More leader epochs might not fit into a message of the link. One takes at most 15 bytes.
const EPOCHS_MAX: usize = MESSAGE_BYTES_MAX / 16;

pub(super) fn survey(store: &Store, replica: &Replica) -> Option<Box<LogSurvey>> {
    let log = store.partition(replica.log());
    let epochs = Some(log.epochs().starts()).filter(|starts| starts.len() <= EPOCHS_MAX)?;
    let high_watermark = if replica.leadership().is_leader() { replica.high_watermark() } else { log.high_watermark() };
    let untiered = log.untiered();
    Some(Box::new(LogSurvey {
        log_start: log.durable_log_start(),
        local_start: log.local_start(),
        tiered_end: log.tiered_end(),
        last_stable_offset: log.first_unstable(high_watermark).unwrap_or(high_watermark).min(high_watermark),
        end: log.end(),
        epochs: epochs.iter().map(|start| EpochOffset { epoch: start.epoch, offset: start.offset }).collect(),
        local_bytes: log.size(),
        untiered_bytes: untiered.bytes,
        untiered_base: untiered.base,
        rolled: log.untiered_segments().take(SURVEY_SEGMENTS_MAX).map(local_segment).collect(),
        rolled_count: untiered.rolled_count,
        rolled_bytes: untiered.rolled_bytes,
        is_space_short: store.is_space_short(),
    }))
}

fn local_segment(segment: RolledSegment) -> LocalSegment {
    let RolledSegment { base, end, bytes, largest_timestamp, modified, may_have_aborts } = segment;
    LocalSegment { base, end, bytes, largest_timestamp: largest_timestamp.0, modified: modified.0, may_have_aborts }
}
