//! One segment, as one request sees it. `indexes.rs` and `log.rs` have the methods that download.

use super::downloads::Store;
use super::error::{Result, SegmentError};
use std::rc::Rc;
use tier_format::ObjectKind;
use tier_link::{RemoteSegment, SegmentOrigin};

#[derive(Clone)]
pub(crate) struct SegmentView {
    pub(super) store: Rc<Store>,
    pub segment: Rc<RemoteSegment>,
    is_promised: bool,
}

impl SegmentView {
    pub fn new(store: &Rc<Store>, segment: &Rc<RemoteSegment>) -> SegmentView {
        SegmentView { store: store.clone(), segment: segment.clone(), is_promised: false }
    }

    /// For work that was accepted already. Its downloads wait even if the queue is full.
    pub fn promised(&self) -> SegmentView {
        SegmentView { is_promised: true, ..self.clone() }
    }

    pub fn has_checksums(&self) -> bool {
        self.segment.origin != SegmentOrigin::Kafka
    }

    pub fn log_bytes(&self) -> u64 {
        self.segment.bytes.into()
    }

    pub(super) fn key(&self, kind: ObjectKind) -> String {
        self.store.options.layout.key(&self.segment, kind)
    }

    pub(super) fn admit_download(&self) -> Result<()> {
        if !self.is_promised && self.store.is_queue_full() { Err(SegmentError::Busy) } else { Ok(()) }
    }
}
