//! The partitions of one core, found by id, by log, or by token.

use crate::fetch::byte_count::ByteCount;
use crate::follower::standing::FollowingState;
use crate::produce::acknowledgements::Acknowledgements;
use crate::produce::append_queue::AppendQueue;
use crate::replica::Replica;
use crate::tokens::{PartitionToken, RequestToken};
use base::{IdMap, LeaderEpoch, Offset, PartitionId, SlotToken, Slots};
use handoff::{EntryIndex, PartitionError, PublishedOffsets};
use link::TopicUsage;
use nvme_log::LogSlot;
use std::cell::{Cell, OnceCell};
use std::sync::Arc;

/// One partition: its replica, and the requests that wait for it.
#[derive(Debug)]
pub(crate) struct Partition {
    pub replica: Replica,
    pub following: FollowingState,
    /// Batches that are not in the log yet.
    pub append_queue: AppendQueue,
    /// Batches that are in the log and not acknowledged yet.
    pub acknowledgements: Acknowledgements,
    /// Fetches that wait for records. `WaitingFetches` owns them.
    pub fetch_waiters: Vec<FetchWaiter>,
    /// DeleteRecords entries that wait until the new log start is durable, and the followers have it.
    pub deletions: Vec<WaitingDeletion>,
    pub byte_count: ByteCount,
    /// Set once a consumer has asked for the partition.
    pub published: OnceCell<Arc<PublishedOffsets>>,
    pub produced: ProducedCount,
    pub load: Load,
}

/// The work for a partition since the core last took the count. One unit takes the core about 2 us.
#[derive(Debug, Default)]
pub(crate) struct Load(Cell<u64>);

impl Load {
    /// Counts an append or a read.
    #[inline]
    pub(crate) fn add(&self, bytes: u64) {
        self.0.set(self.0.get() + 1 + bytes / 4096);
    }

    pub(crate) fn take(&self) -> u64 {
        self.0.take()
    }
}

impl Partition {
    /// Whether a fetch of any core may wait for records.
    pub(crate) fn has_waiting_fetches(&self) -> bool {
        !self.fetch_waiters.is_empty() || self.published.get().is_some_and(|published| published.has_waiting())
    }
}

/// What producers have appended to a partition since the core last took the count.
#[derive(Debug, Default)]
pub(crate) struct ProducedCount {
    bytes: u64,
    records: u64,
}

impl ProducedCount {
    #[inline]
    pub(crate) fn add(&mut self, bytes: u64, records: u64) {
        self.bytes += bytes;
        self.records += records;
    }

    /// `None` if nothing was appended.
    pub(crate) fn take(&mut self) -> Option<TopicUsage> {
        let ProducedCount { bytes, records } = std::mem::take(self);
        (bytes > 0).then(|| TopicUsage { produced_bytes: bytes, produced_records: records, ..TopicUsage::default() })
    }
}

/// An entry of a fetch that waits for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchWaiter {
    pub fetch: SlotToken,
    /// The index in the list of entries of the fetch.
    pub entry: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingDeletion {
    pub log_start: Offset,
    /// What the request has asked for. The log may have started after it already.
    pub wanted: Offset,
    pub is_durable: bool,
    pub request: RequestToken,
    pub index: EntryIndex,
}

#[derive(Debug, Default)]
pub(crate) struct PartitionTable {
    partitions: Slots<Box<Partition>>,
    by_id: IdMap<PartitionId, PartitionToken>,
    /// By the index of the log's slot.
    by_log: Vec<Option<(LogSlot, PartitionToken)>>,
}

impl PartitionTable {
    pub(crate) fn insert(&mut self, replica: Replica) -> PartitionToken {
        let (id, log) = (replica.id(), replica.log());
        let partition = Box::new(Partition {
            replica,
            following: FollowingState::default(),
            append_queue: AppendQueue::default(),
            acknowledgements: Acknowledgements::default(),
            fetch_waiters: Vec::new(),
            deletions: Vec::new(),
            byte_count: ByteCount::default(),
            published: OnceCell::new(),
            produced: ProducedCount::default(),
            load: Load::default(),
        });
        let token = self.partitions.insert(partition);
        let token = PartitionToken(token);
        self.by_id.insert(id, token);
        if log.index() >= self.by_log.len() {
            self.by_log.resize(log.index() + 1, None);
        }
        self.by_log[log.index()] = Some((log, token));
        token
    }

    pub(crate) fn remove(&mut self, token: PartitionToken) -> Option<Box<Partition>> {
        let partition = self.partitions.remove(token.0)?;
        self.by_id.remove(&partition.replica.id());
        self.by_log[partition.replica.log().index()].take_if(|(_, its)| *its == token);
        Some(partition)
    }

    pub(crate) fn token(&self, id: PartitionId) -> Option<PartitionToken> {
        self.by_id.get(&id).copied()
    }

    #[inline]
    pub(crate) fn token_of_log(&self, log: LogSlot) -> Option<PartitionToken> {
        self.by_log.get(log.index())?.filter(|(its, _)| *its == log).map(|(_, token)| token)
    }

    pub(crate) fn get(&self, token: PartitionToken) -> Option<&Partition> {
        self.partitions.get(token.0).map(|partition| &**partition)
    }

    pub(crate) fn get_mut(&mut self, token: PartitionToken) -> Option<&mut Partition> {
        self.partitions.get_mut(token.0).map(|partition| &mut **partition)
    }

    pub(crate) fn find_mut(&mut self, id: PartitionId) -> Option<(PartitionToken, &mut Partition)> {
        let token = self.token(id)?;
        Some((token, self.get_mut(token)?))
    }

    #[inline]
    pub(crate) fn replica(&self, id: PartitionId) -> Option<&Replica> {
        self.get(self.token(id)?).map(|partition| &partition.replica)
    }

    /// The replica of a partition that this node leads, under the epoch that the client knows.
    pub(crate) fn leader(
        &self,
        id: PartitionId,
        clients_epoch: Option<LeaderEpoch>,
    ) -> Result<(PartitionToken, &Replica), PartitionError> {
        let token = self.token(id).ok_or(PartitionError::Unknown)?;
        let replica = &self.get(token).ok_or(PartitionError::Unknown)?.replica;
        replica.check_leader(clients_epoch).map(|()| (token, replica))
    }

    pub(crate) fn tokens(&self) -> Vec<PartitionToken> {
        self.partitions.iter().map(|(token, _)| PartitionToken(token)).collect()
    }

    /// The partitions in the order of their slots, from this slot on.
    pub(crate) fn iter_from(&self, slot: usize) -> impl Iterator<Item = (PartitionToken, &Partition)> {
        self.partitions.iter_from(slot).map(|(token, partition)| (PartitionToken(token), &**partition))
    }
}
