//! Tells for each marker of a log which kind of transaction it ends, so that a test can count the kinds.

use base::{Offset, ProducerEpoch, ProducerId, SortedMap};
use batch::{BatchView, EndTransaction};
use std::ops::Range;

#[derive(Default)]
pub struct MarkerKinds {
    /// The epoch of each producer's last batch. If that is a marker, also whether it commits.
    last: SortedMap<ProducerId, (ProducerEpoch, Option<bool>)>,
    kinds: SortedMap<Offset, &'static str>,
}

impl MarkerKinds {
    pub fn on_append(&mut self, bytes: &[u8]) {
        let batch = BatchView::parse_whole(bytes).expect("a batch");
        let commits = EndTransaction::from_batch(&batch).ok().flatten().map(|marker| marker.committed);
        let epoch = batch.header().producer_epoch;
        let last = self.last.insert(batch.producer_id(), (epoch, commits));
        let Some(commits) = commits else { return };
        // Under transaction version 2, every marker raises the epoch.
        let is_raised = last.is_some_and(|(last, _)| last < epoch);
        let kind = match (last.map(|(_, marker)| marker), commits, is_raised) {
            (Some(None), true, false) => "committed transactions cleaned",
            (Some(None), true, true) => "committed transactions with a raised epoch cleaned",
            (Some(None), false, false) => "aborted transactions cleaned",
            (Some(None), false, true) => "aborted transactions with a raised epoch cleaned",
            (Some(Some(before)), _, false) if before == commits => "repeated markers cleaned",
            (_, _, false) => "empty transactions cleaned",
            (_, _, true) => "empty transactions with a raised epoch cleaned",
        };
        self.kinds.insert(batch.base_offset(), kind);
    }

    pub fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = &'static str> {
        self.kinds.range(offsets).map(|(_, kind)| *kind)
    }
}
