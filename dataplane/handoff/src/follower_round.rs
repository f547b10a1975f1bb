//! What the rounds of a follower carry between two cores of its leader: new records, and the memory of used lists
//! (dataplane/REPLICATION.md#the-fast-path).

use crate::fetched::{FetchEntry, FetchedPartition, FetchedRecords, StoredRange};
use crate::leading::{FollowerFetch, FollowerNews, LeaderOffsets};
use crate::spare_lists::SpareLists;
use arena::Parcel;
use base::{LeaderEpoch, Offset, PartitionId};

/// A partition that a follower's session watches has changed.
#[derive(Debug)]
pub struct WatchedChange {
    pub partition: PartitionId,
    pub news: FollowerNews,
    /// With `AskAgain`: what the session would get if it asked.
    pub records: Option<NewRecords>,
}

/// Records from an offset on, which are in memory. News has all that followers may read.
#[derive(Debug)]
pub struct NewRecords {
    pub from: Offset,
    pub epoch: LeaderEpoch,
    pub offsets: LeaderOffsets,
    pub pieces: Vec<Parcel>,
    /// Describes all records. In the answer to a command, the pieces may have only the first ones.
    pub stored: StoredRange,
    pub first_batch: u32,
}

impl From<NewRecords> for FetchedRecords {
    fn from(records: NewRecords) -> FetchedRecords {
        let NewRecords { offsets, pieces, stored, first_batch, .. } = records;
        let empty = FetchedRecords::of_offsets(offsets);
        FetchedRecords { ready: pieces, again: Some(stored), bytes: stored.length, first_batch, ..empty }
    }
}

/// The lists that the core of a partition fills for the sessions of followers.
#[derive(Debug, Default)]
pub struct NewsLists {
    pub changes: SpareLists<WatchedChange>,
    pub pieces: SpareLists<Parcel>,
}

impl NewsLists {
    pub fn append(&mut self, other: &mut NewsLists) {
        self.changes.append(&mut other.changes);
        self.pieces.append(&mut other.pieces);
    }
}

/// The part of a Fetch command that only a follower's has. It comes back with an outcome that is sent at once.
#[derive(Debug, Default)]
pub struct FollowerCommand {
    pub fetch: FollowerFetch,
    /// On the way there: an empty list for the outcome.
    pub answers: Vec<FetchedPartition>,
    /// On the way there: emptied lists of earlier outcomes of that core.
    pub returned: NewsLists,
    /// On the way back: the list of the command.
    pub entries: Vec<FetchEntry>,
}

impl FollowerCommand {
    pub fn boxed(fetch: FollowerFetch) -> Box<FollowerCommand> {
        Box::new(FollowerCommand { fetch, ..FollowerCommand::default() })
    }
}
