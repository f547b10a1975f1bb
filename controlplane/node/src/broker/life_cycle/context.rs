//! What the life cycle reads of the rest of the node.

use crate::broker::lineage::{Evidence, Lineage};
use crate::broker::run_record::RunRecord;
use crate::dataplane::stored_partitions::StoredPartitions;
use base::Monotonic;
use image::MetadataImage;
use link::DataplaneHello;
use settings::BrokerSettings;

/// The state of other components that the broker's decisions depend on.
#[derive(Clone, Copy)]
pub(crate) struct BrokerContext<'a> {
    pub now: Monotonic,
    pub hello: &'a DataplaneHello,
    /// `None` until the data plane has reported all, and once it is served.
    pub stored: Option<&'a StoredPartitions>,
    pub is_served: bool,
    pub image: &'a MetadataImage,
    pub settings: &'a BrokerSettings,
    /// The cluster has another voter or another broker.
    pub has_other_nodes: bool,
    /// The image includes everything that is committed.
    pub has_caught_up: bool,
    /// The data plane has not answered for a whole session timeout.
    pub dataplane_is_silent: bool,
}

impl BrokerContext<'_> {
    /// The cluster knows directories, but the broker's registration has none.
    pub(super) fn lacks_directories(&self) -> bool {
        self.image.features.metadata_version.is_some_and(|level| level.has_directories())
            && self.image.cluster.broker(self.hello.node_id).is_some_and(|own| own.directories.is_empty())
    }

    /// The lineage for the next run file. That of a data plane which is served already needs no second check.
    pub(super) fn lineage(&self, last: Option<&RunRecord>, applied: Option<i64>) -> Option<Lineage> {
        let lineage = last.and_then(|last| last.lineage.as_ref());
        let Some(stored) = self.stored else { return lineage.cloned() };
        let node = self.hello.node_id;
        let known = self.image.cluster.broker(node);
        let has_last_registration = known.zip(last).is_some_and(|(known, last)| known.incarnation == last.incarnation);
        Some(Lineage::check(lineage, &Evidence { node, image: self.image, stored, applied, has_last_registration }))
    }
}
