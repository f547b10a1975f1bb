//! The memory that the rounds of followers use again, so that a usual round allocates nothing
//! (dataplane/REPLICATION.md#the-fast-path).

use crate::fetch::fetch_session::{PartitionFetch, PartitionKey};
use arena::BufferRef;
use base::{CoreId, PartitionId};
use handoff::{
    FetchEntry, FetchedPartition, FetchedRecords, FollowerCommand, FollowerFetch, LeaderOffsets, NewsLists, SpareLists,
};
use std::sync::Arc;
use wire::ErrorCode;

/// The commands, and the buffers of responses, that a core keeps.
const SPARES_MAX: usize = 64;

pub type FollowerAnswer = (PartitionId, Result<FetchedRecords, ErrorCode>);

#[derive(Debug, Default)]
pub struct FollowerMemory {
    pub changed: SpareLists<(PartitionKey, PartitionFetch)>,
    pub asked: SpareLists<(PartitionId, u32)>,
    pub entries: SpareLists<FetchEntry>,
    pub fetched: SpareLists<FetchedPartition>,
    pub answers: SpareLists<FollowerAnswer>,
    pub offsets: SpareLists<(PartitionId, LeaderOffsets)>,
    #[expect(clippy::vec_box, reason = "the boxes go to other cores")]
    commands: Vec<Box<FollowerCommand>>,
    /// By core: the emptied lists of its outcomes. The next command takes them back there.
    returning: Vec<NewsLists>,
    /// The bytes of responses apart from their records. Some may still be in the network.
    buffers: Vec<Arc<Vec<u8>>>,
}

impl FollowerMemory {
    pub fn returning_to(&mut self, core: CoreId) -> &mut NewsLists {
        let index = usize::from(core.0);
        if index >= self.returning.len() {
            self.returning.resize_with(index + 1, NewsLists::default);
        }
        &mut self.returning[index]
    }

    pub fn command_for(&mut self, core: CoreId, fetch: FollowerFetch) -> Box<FollowerCommand> {
        let mut command = self.commands.pop().unwrap_or_default();
        command.fetch = fetch;
        command.answers = self.fetched.take();
        command.returned.append(self.returning_to(core));
        command
    }

    pub fn keep_command(&mut self, mut command: Box<FollowerCommand>) {
        self.entries.keep(std::mem::take(&mut command.entries));
        if self.commands.len() < SPARES_MAX {
            self.commands.push(command);
        }
    }

    /// A copy of the bytes, in a buffer that the network has given up.
    pub fn copy(&mut self, bytes: &[u8]) -> BufferRef {
        let unused = self.buffers.iter().position(|buffer| Arc::strong_count(buffer) == 1);
        let mut buffer = unused.map_or_else(Arc::default, |index| self.buffers.swap_remove(index));
        let memory = Arc::make_mut(&mut buffer);
        memory.clear();
        memory.extend_from_slice(bytes);
        if self.buffers.len() < SPARES_MAX {
            self.buffers.push(Arc::clone(&buffer));
        }
        BufferRef::from_shared(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_used_again_only_when_its_response_has_left() {
        let mut memory = FollowerMemory::default();
        let first = memory.copy(b"first");
        let second = memory.copy(b"other");
        assert_eq!([&first[..], &second[..]], [b"first", b"other"]);
        let address = first.as_ptr();
        drop(first);
        let third = memory.copy(b"new");
        assert_eq!((third.as_ptr(), &third[..], &second[..]), (address, &b"new"[..], &b"other"[..]));
    }
}
