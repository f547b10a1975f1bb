//! The requests that the followers of one leader have for this node's tier process.

use base::{Now, PartitionId, SortedMap};
use partition::Partitions;
use tier_link::RemoteRequest;

/// Open requests for each thread of `remote.log.manager.follower.thread.pool.size`. Further ones wait here, so that a new
/// node with many replicas leaves room for the remote reads of consumers.
const OPEN_A_THREAD: usize = 4;

#[derive(Default)]
pub(crate) struct TierRequests {
    /// By the order of their arrival, so that partitions which fail again and again starve no others.
    unsent: SortedMap<u64, (PartitionId, RemoteRequest)>,
    arrivals: SortedMap<PartitionId, u64>,
    last_arrival: u64,
    /// The partition of each unanswered request, by the request's id. `None` if the request was cancelled.
    open: SortedMap<u64, Option<PartitionId>>,
}

impl TierRequests {
    pub(crate) fn is_waiting(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn push(&mut self, partition: PartitionId, request: RemoteRequest) {
        self.last_arrival += 1;
        self.unsent.insert(self.last_arrival, (partition, request));
        let former = self.arrivals.insert(partition, self.last_arrival);
        debug_assert!(former.is_none(), "a partition has one request at a time");
    }

    pub(crate) fn send(&mut self, now: Now, partitions: &mut Partitions) {
        let threads = partitions.broker_settings().typed().remote_log_manager_follower_thread_pool_size.max(1);
        while self.open.len() < OPEN_A_THREAD * threads as usize
            && let Some((_, (partition, request))) = self.unsent.pop_first()
        {
            self.arrivals.remove(&partition);
            self.open.insert(partitions.ask_tier(now, partition, request), Some(partition));
        }
    }

    pub(crate) fn has_sent(&self, id: u64) -> bool {
        self.open.contains_key(&id)
    }

    /// Returns the partition that waits for this answer.
    pub(crate) fn finish(&mut self, id: u64) -> Option<PartitionId> {
        self.open.remove(&id)?
    }

    pub(crate) fn cancel(&mut self, partition: PartitionId) {
        if let Some(arrival) = self.arrivals.remove(&partition) {
            self.unsent.remove(&arrival);
        }
        self.open.values_mut().filter(|waiting| **waiting == Some(partition)).for_each(|waiting| *waiting = None);
    }
}
