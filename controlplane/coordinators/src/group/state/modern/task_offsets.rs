//! How far the state stores of a member are, and where their changelogs end. The assignor prefers members with state.

use super::kind::NAME_BYTES;
use crate::group::state::members_memory::{MembersMemory, MemoryReservation};
use assignors::TaskId;
use std::sync::Arc;

/// Sorted by task.
type OffsetList = Arc<[(TaskId, i64)]>;

#[derive(Debug, Default)]
pub(crate) struct TaskOffsets {
    offsets: OffsetList,
    end_offsets: OffsetList,
    reservation: Option<MemoryReservation>,
}

impl TaskOffsets {
    pub fn offsets(&self) -> &OffsetList {
        &self.offsets
    }

    pub fn end_offsets(&self) -> &OffsetList {
        &self.end_offsets
    }

    /// `None` keeps a list. The offsets are only hints, so they are dropped if there is no memory for them.
    pub fn update(&mut self, offsets: Option<OffsetList>, end_offsets: Option<OffsetList>, memory: &MembersMemory) {
        if offsets.is_none() && end_offsets.is_none() {
            return;
        }
        let old = std::mem::take(self);
        drop(old.reservation);
        let offsets = offsets.unwrap_or(old.offsets);
        let end_offsets = end_offsets.unwrap_or(old.end_offsets);
        let bytes = offsets.iter().chain(&*end_offsets).map(|(task, _)| NAME_BYTES + task.subtopology.len()).sum();
        if bytes <= memory.available() {
            *self = TaskOffsets { offsets, end_offsets, reservation: Some(memory.reserve(bytes)) };
        }
    }
}
