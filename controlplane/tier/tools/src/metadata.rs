//! Reads `__remote_log_metadata`.

use crate::store::failed;
use admin_client::{TierHistory, read_tier_metadata};
use base::PartitionId;
use commands::Context;
use std::time::SystemTime;
use terminal::{CommandError, CommandResult};
use tier_link::{RemoteSegment, SegmentId};
use tier_manager::{SegmentState, TIER_TOPIC, TierCatalog, TierRecord};

pub(crate) struct SegmentRecords {
    pub catalog: TierCatalog,
    /// Why the catalog may lack segments.
    pub doubt: Option<String>,
}

impl SegmentRecords {
    /// Reads all records that were committed before the call, or fails.
    pub fn load(context: &mut Context, only: Option<&[PartitionId]>) -> CommandResult<SegmentRecords> {
        let mut catalog = TierCatalog::default();
        let mut doubt = None;
        let mut apply = |value: &[u8]| match TierRecord::decode(value) {
            Ok(record) => catalog.apply_record(record),
            Err(error) => doubt = Some(format!("{TIER_TOPIC} has a record that this release cannot read ({error})")),
        };
        match context.work("Reading the metadata", |cluster| read_tier_metadata(cluster, only, &mut apply))? {
            TierHistory::Missing => return Err(tiering_is_off()),
            TierHistory::Trimmed => doubt = Some(format!("{TIER_TOPIC} has lost its oldest records")),
            TierHistory::Whole => {}
        }
        Ok(SegmentRecords { catalog, doubt })
    }

    pub fn state(&self, partition: PartitionId, id: SegmentId) -> Option<SegmentState> {
        self.catalog.partition(partition)?.state(id)
    }

    /// In the order of offsets.
    pub fn of_partition(&self, partition: PartitionId, state: SegmentState) -> impl Iterator<Item = RemoteSegment> {
        let all = self.catalog.partition(partition).into_iter().flat_map(|partition| partition.segments());
        all.filter(move |(_, found)| *found == state).map(|(segment, _)| segment)
    }

    pub fn in_state(&self, state: SegmentState) -> impl Iterator<Item = RemoteSegment> {
        self.catalog.partitions().flat_map(move |(partition, _)| self.of_partition(partition, state))
    }
}

fn tiering_is_off() -> CommandError {
    failed(format!("the cluster has no topic {TIER_TOPIC}; check that its brokers run with tiered storage"))
}

/// Milliseconds since 1970.
pub(crate) fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64)
}
