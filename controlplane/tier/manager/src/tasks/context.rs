//! What the parts of the manager share.

use crate::metadata::records::{SegmentState, TierRecord};
use crate::metadata::topic::MetadataTopic;
use crate::outputs::Outbox;
use crate::status::TaskCounts;
use base::{NodeId, Now};
use settings::TierSettings;
use tier_link::RemoteSegment;

pub(crate) struct TierContext {
    pub node: NodeId,
    pub settings: TierSettings,
    pub topic: MetadataTopic,
    pub out: Outbox,
    pub counts: TaskCounts,
    pub is_process_connected: bool,
}

impl TierContext {
    pub fn update(&self, segment: &RemoteSegment, state: SegmentState, now: Now) -> TierRecord {
        TierRecord::update(segment, state, self.node, now.wall.0)
    }
}
