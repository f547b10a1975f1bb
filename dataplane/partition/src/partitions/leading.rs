//! The inputs of `Partitions` that concern followers. They go to `Leader`, and what follows from them to the requests
//! that wait.

use super::Partitions;
use crate::effects::{Context, LeaderMetrics};
use crate::tokens::PartitionToken;
use base::{NodeId, Now};
use handoff::{ClusterNews, Fetch, PartitionError};
use nvme_log::Store;

impl Partitions {
    pub fn on_cluster_news(&mut self, now: Now, store: &mut Store, news: ClusterNews) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for token in self.leader.on_news(context, &mut self.table, news) {
            self.advance(now, store, token);
        }
    }

    /// Wakes the followers of partitions whose new records can be read. The caller calls this after each `Store::poll`,
    /// which closes journal commits. Returns whether there may be outputs.
    #[inline]
    pub fn wake_followers(&mut self, now: Now, store: &Store) -> bool {
        if self.effects.unannounced().is_empty() {
            return false;
        }
        self.leader.announce(now.monotonic, store, &mut self.effects, &mut self.table, &mut self.waiting_fetches);
        true
    }

    pub fn leader_metrics(&self) -> LeaderMetrics {
        self.leader.metrics()
    }

    /// Counts the offsets of a follower's fetch before it is read, so that its answer has the new high watermark.
    pub(super) fn count_fetch(&mut self, now: Now, store: &mut Store, node: NodeId, fetch: &Fetch) {
        let follower = fetch.follower.as_deref().copied().unwrap_or_default();
        if follower.round.is_none() {
            self.leader.on_follower_alive(now.monotonic, node, follower.max_wait);
        }
        for entry in &fetch.entries {
            let context = &mut Context { now, store, effects: &mut self.effects };
            if let Some(token) = self.leader.count_fetch(context, &mut self.table, node, &follower, entry) {
                self.advance_watermarks(now, store, token);
            }
        }
    }

    pub(super) fn review_some(&mut self, now: Now, store: &mut Store) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for token in self.leader.review_some(context, &mut self.table) {
            self.advance_watermarks(now, store, token);
            if let Some(partition) = self.table.get_mut(token).filter(|one| one.replica.leadership().is_cut_off()) {
                let context = &mut Context { now, store, effects: &mut self.effects };
                self.appender.refuse_acks(context, partition, PartitionError::NotLeader);
            }
        }
    }

    /// Moves the high watermark, and answers DeleteRecords requests that the low watermark has reached.
    pub(super) fn advance_watermarks(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        self.advance(now, store, token);
        if let Some(partition) = self.table.get_mut(token).filter(|partition| !partition.deletions.is_empty()) {
            self.deletions.answer_due(&mut self.effects, partition, self.leader.peers());
        }
    }
}
