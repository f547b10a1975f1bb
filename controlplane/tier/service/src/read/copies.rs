//! The remote part of one replica's log, and the choice among several copies of an offset.

use crate::lists::Span;
use crate::store::{self, SegmentError, SegmentView, Store};
use base::{Offset, PartitionId};
use std::rc::Rc;
use tier_link::{Lineage, RemoteError};

/// A task that goes through many segments lets others run after so many.
pub(super) const SEGMENTS_PER_TURN: u64 = 256;

#[derive(Clone, Copy)]
pub(super) struct RemoteLog<'a> {
    pub store: &'a Rc<Store>,
    pub partition: PartitionId,
    pub lineage: &'a Lineage,
}

impl From<SegmentError> for RemoteError {
    fn from(error: SegmentError) -> RemoteError {
        match error {
            SegmentError::Damaged { .. } => RemoteError::Damaged,
            SegmentError::Unavailable(_) => RemoteError::Unavailable,
            SegmentError::Busy => RemoteError::Throttled,
        }
    }
}

impl RemoteLog<'_> {
    pub fn copies(&self, offset: Offset) -> Result<Vec<Span>, RemoteError> {
        self.store.lists.borrow().copies(self.partition, self.lineage, offset)
    }

    /// Like `copies`, but goes on after offsets that no segment has.
    pub fn next_copies(&self, offset: Offset) -> Result<Vec<Span>, RemoteError> {
        self.copies(offset).or_else(|error| {
            self.copies(self.store.lists.borrow().after_hole(self.partition, self.lineage, offset).ok_or(error)?)
        })
    }

    pub fn view(&self, span: &Span) -> SegmentView {
        SegmentView::new(self.store, &span.segment)
    }

    /// Tries the copies in their order, until one is not damaged.
    pub async fn try_copies<T>(
        &self,
        copies: Vec<Span>,
        mut read: impl AsyncFnMut(&SegmentView, &Span) -> store::Result<T>,
    ) -> Result<(Span, T), RemoteError> {
        // If the segments were deleted during the read, the next try meets the new log start.
        let mut failure = RemoteError::NotReady;
        for span in copies {
            match read(&self.view(&span), &span).await {
                Err(SegmentError::Damaged { .. }) if self.store.is_listed(&span.segment) => {
                    failure = RemoteError::Damaged
                }
                Err(SegmentError::Damaged { .. }) => {}
                result => return Ok((span, result?)),
            }
        }
        Err(failure)
    }
}
