//! What `dataplane/replication` tells and asks `Partitions` in each round.

use super::Partitions;
use crate::fetch::byte_count::ByteCount;
use crate::fetch::waiting_fetches::Change;
use crate::follower::{FollowedLog, FollowerStanding};
use crate::pace::throttle::Throttle;
use base::Monotonic;
use nvme_log::Store;

impl Partitions {
    /// The leader's answer, with so many bytes, is durable. Shows consumers the records below the new high watermark.
    pub fn on_answer_stored(&mut self, now: Monotonic, store: &Store, log: &FollowedLog, bytes: u32) {
        let Some(token) = self.table.token_of_log(log.slot()) else { return };
        let Some(partition) = self.table.get_mut(token) else { return };
        let stored = store.partition(log.slot());
        let has_served = partition.following.serves_consumers(stored.cuts());
        partition.following.on_answer(stored.end() >= log.leader_high_watermark(), stored.cuts());
        partition.replica.leadership_mut().follow_high_watermark(stored.high_watermark().max(stored.local_start()));
        if !has_served {
            partition.byte_count = ByteCount::default();
        }
        if bytes > 0 && partition.following.is_in_sync() {
            partition.byte_count.append(stored.end(), bytes as usize);
            // Producers wait for these records.
            self.effects.clients().note(now);
        }
        if !partition.fetch_waiters.is_empty() {
            let goes_on = has_served && partition.following.serves_consumers(stored.cuts());
            let change = if goes_on { Change::MoreRecords } else { Change::Role };
            self.waiting_fetches.notify(store, token, partition, change);
        }
        partition.byte_count.forget_below(partition.replica.last_stable_offset(store));
    }

    #[inline]
    pub fn follower_standing(&self, store: &Store, log: &FollowedLog) -> FollowerStanding {
        let partition = self.table.token_of_log(log.slot()).and_then(|token| self.table.get(token));
        partition.map_or_else(FollowerStanding::default, |partition| FollowerStanding {
            is_in_sync: partition.following.is_in_sync(),
            is_throttled: partition.replica.throttled().as_follower && self.throttles.follower.has_rate(),
            awaits_high_watermark: !partition.fetch_waiters.is_empty()
                && partition.replica.high_watermark() < store.partition(log.slot()).end(),
        })
    }

    /// Rises when a partition that waits for the follower throttle may no longer have to.
    pub fn throttle_releases(&self) -> u64 {
        self.throttle_releases
    }

    pub fn follower_throttle(&self) -> &Throttle {
        &self.throttles.follower
    }

    /// Whether the core has lately worked for producers or consumers.
    pub fn has_clients(&mut self, now: Monotonic) -> bool {
        self.effects.clients().is_recent(now)
    }

    /// Whether `outputs` has news for waiting fetches.
    #[inline]
    pub fn has_fetch_news(&self) -> bool {
        self.waiting_fetches.has_news()
    }
}
