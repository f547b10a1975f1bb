//! One fetch session (KIP-227): what a client asked of each partition last, and what it was sent last. So a request
//! names only the partitions that it asks something new of, and a response only those that have changed.

use crate::fetch::read_rights::ReadableTopics;
use base::sorted_map::Entry;
use base::{LeaderEpoch, Monotonic, Offset, PartitionIndex, SortedMap, TopicId};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use view::{Topic, View};

/// A client names topics by id from Fetch version 13 on, and by name before.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

impl TopicKey {
    pub fn find<'a>(&self, view: &'a View) -> Option<&'a Arc<Topic>> {
        match self {
            TopicKey::Name(name) => view.topic(name),
            TopicKey::Id(id) => view.topic_by_id(*id),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub index: PartitionIndex,
}

impl PartitionKey {
    /// About what the partition takes in a session. Its two tables are about half full.
    fn session_bytes(&self) -> usize {
        let name = if let TopicKey::Name(name) = &self.topic { name.len() } else { 0 };
        name + 2 * (2 * size_of::<PartitionKey>() + size_of::<CachedPartition>())
    }
}

/// What a client asks of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    pub offset: Offset,
    /// `None` stands for a negative number.
    pub bytes_max: Option<u32>,
    pub current_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The log start of a follower. Negative for a consumer.
    pub log_start: Offset,
}

/// The partitions that a request names, in its order.
pub type PartitionFetches = Vec<(PartitionKey, PartitionFetch)>;

/// The name of a topic that the client names by id, once the view has had that topic. With it a session notices that
/// the topic was deleted and another topic has its name now.
pub type TopicName = Option<Arc<str>>;

/// A partition that a fetch reads.
#[derive(Clone, Debug)]
pub struct RequestedPartition {
    pub key: PartitionKey,
    pub fetch: PartitionFetch,
    /// For the session that the fetch creates.
    pub topic_name: TopicName,
}

/// The offsets of a partition that the client was sent last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentOffsets {
    pub high_watermark: i64,
    pub log_start: i64,
}

/// What a response says about a partition, as far as it decides whether the response has to include the partition.
#[derive(Clone, Copy, Debug)]
pub struct ResponseSummary {
    pub has_records: bool,
    pub has_error: bool,
    /// The client is sent to another offset or another replica.
    pub redirects: bool,
    pub offsets: SentOffsets,
}

#[derive(Clone, Debug)]
struct CachedPartition {
    fetch: PartitionFetch,
    /// `None` if the next response has to include the partition in any case.
    sent: Option<SentOffsets>,
    topic_name: TopicName,
}

#[derive(Debug)]
pub struct FetchSession {
    /// The session of a follower. It is evicted after those of consumers.
    privileged: bool,
    uses_topic_ids: bool,
    /// The epoch that the next request has to have.
    epoch: i32,
    created: Monotonic,
    last_used: Monotonic,
    /// By rank, the order in which partitions are read. One that had records gets the last rank, so that every
    /// partition has its turn.
    partitions: SortedMap<u64, (PartitionKey, CachedPartition)>,
    ranks: HashMap<PartitionKey, u64>,
    next_rank: u64,
    /// The memory of the partitions.
    bytes: usize,
    readable: Option<Box<ReadableTopics>>,
}

impl FetchSession {
    /// The session for a full fetch, from its partitions and the offsets in its response.
    pub fn new(
        now: Monotonic,
        privileged: bool,
        uses_topic_ids: bool,
        partitions: impl Iterator<Item = (RequestedPartition, Option<SentOffsets>)>,
    ) -> FetchSession {
        let mut session = FetchSession {
            privileged,
            uses_topic_ids,
            epoch: 1,
            created: now,
            last_used: now,
            partitions: SortedMap::new(),
            ranks: HashMap::new(),
            next_rank: 0,
            bytes: 0,
            readable: None,
        };
        for (RequestedPartition { key, fetch, topic_name }, sent) in partitions {
            let cached = session.put(key, fetch);
            (cached.sent, cached.topic_name) = (sent, topic_name);
        }
        session
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn take_readable(&mut self) -> Option<Box<ReadableTopics>> {
        self.readable.take()
    }

    pub fn remember_readable(&mut self, topics: Option<Box<ReadableTopics>>) {
        self.readable = topics;
    }

    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    pub fn uses_topic_ids(&self) -> bool {
        self.uses_topic_ids
    }

    /// A request with the expected epoch came.
    pub fn begin_request(&mut self, now: Monotonic) {
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        self.last_used = now;
    }

    /// Takes the partitions that a request adds, changes or drops. Then calls `visit` for every partition of the
    /// session, in the order in which they are read.
    pub fn update<T>(
        &mut self,
        fetches: PartitionFetches,
        forgotten: &[PartitionKey],
        mut visit: impl FnMut(&PartitionKey, &PartitionFetch, &mut TopicName, Option<SentOffsets>) -> T,
    ) -> Vec<T> {
        for (key, fetch) in fetches {
            self.put(key, fetch);
        }
        for key in forgotten {
            if let Some(rank) = self.ranks.remove(key) {
                self.partitions.remove(&rank);
                self.bytes -= key.session_bytes();
            }
        }
        self.ranks.shrink_to(2 * self.ranks.len());
        self.partitions
            .values_mut()
            .map(|(key, cached)| visit(key, &cached.fetch, &mut cached.topic_name, cached.sent))
            .collect()
    }

    /// Whether the response has to include the partition. If so, it counts as sent.
    pub fn include_in_response(&mut self, key: &PartitionKey, summary: ResponseSummary) -> bool {
        let Some(rank) = self.ranks.get(key) else { return true };
        let (_, cached) = self.partitions.get_mut(rank).expect("every rank has a partition");
        let has_changed = cached.sent != Some(summary.offsets);
        // The next response repeats an error, or says that it has cleared.
        cached.sent = if summary.has_error { None } else { Some(summary.offsets) };
        if summary.has_records {
            self.move_to_end(key);
        }
        summary.has_records || summary.has_error || summary.redirects || has_changed
    }

    /// Whether a new session may take the place of this one (dataplane/README.md rule 16): if this one was not used for
    /// `idle`, if it is a consumer's and the new one a follower's, or if it is as old as `idle` and no larger than the
    /// new one, which has no lower rank.
    pub fn may_be_evicted(&self, now: Monotonic, idle: Duration, privileged: bool, partition_count: usize) -> bool {
        now.since(self.last_used) > idle
            || (privileged && !self.privileged)
            || (self.privileged <= privileged
                && now.since(self.created) > idle
                && self.partition_count() <= partition_count)
    }

    /// Sessions are evicted in this order.
    pub fn eviction_order(&self) -> (bool, usize, Monotonic) {
        (self.privileged, self.partition_count(), self.last_used)
    }

    fn put(&mut self, key: PartitionKey, fetch: PartitionFetch) -> &mut CachedPartition {
        let rank = match self.ranks.get(&key) {
            Some(rank) => *rank,
            None => {
                let rank = self.next_rank;
                self.next_rank += 1;
                self.ranks.insert(key.clone(), rank);
                self.bytes += key.session_bytes();
                rank
            }
        };
        match self.partitions.entry(rank) {
            Entry::Occupied(entry) => {
                let (_, cached) = entry.into_mut();
                cached.fetch = fetch;
                cached
            }
            Entry::Vacant(entry) => &mut entry.insert((key, CachedPartition { fetch, sent: None, topic_name: None })).1,
        }
    }

    fn move_to_end(&mut self, key: &PartitionKey) {
        let Some(rank) = self.ranks.get_mut(key) else { return };
        let entry = self.partitions.remove(rank).expect("every rank has a partition");
        *rank = self.next_rank;
        self.partitions.insert(self.next_rank, entry);
        self.next_rank += 1;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn key(index: i32) -> PartitionKey {
        PartitionKey { topic: TopicKey::Name("t".into()), index: PartitionIndex(index) }
    }

    pub fn fetch_from(offset: i64) -> PartitionFetch {
        PartitionFetch {
            offset: Offset(offset),
            bytes_max: Some(1 << 20),
            current_epoch: None,
            last_fetched_epoch: None,
            log_start: Offset(-1),
        }
    }

    /// A session of partitions 0 to `size`, of which nothing was sent yet.
    pub fn session(now: Monotonic, privileged: bool, size: i32) -> FetchSession {
        let partition = |i| RequestedPartition { key: key(i), fetch: fetch_from(0), topic_name: None };
        FetchSession::new(now, privileged, false, (0..size).map(|i| (partition(i), None)))
    }

    pub fn visit(
        key: &PartitionKey,
        fetch: &PartitionFetch,
        _: &mut TopicName,
        _: Option<SentOffsets>,
    ) -> (PartitionKey, PartitionFetch) {
        (key.clone(), fetch.clone())
    }

    fn unchanged(high_watermark: i64) -> ResponseSummary {
        let offsets = SentOffsets { high_watermark, log_start: 0 };
        ResponseSummary { has_records: false, has_error: false, redirects: false, offsets }
    }

    #[test]
    fn a_response_includes_a_partition_that_changed_and_an_error_until_it_has_cleared() {
        let mut session = session(Monotonic::ZERO, false, 1);
        let mut includes = |summary| session.include_in_response(&key(0), summary);
        assert!(includes(unchanged(5)));
        assert!(!includes(unchanged(5)));
        assert!(includes(unchanged(6)));
        let error = ResponseSummary { has_error: true, ..unchanged(6) };
        assert!(includes(error));
        assert!(includes(error));
        assert!(includes(unchanged(6)), "the client has to hear that the error has cleared");
        assert!(!includes(unchanged(6)));
        let offsets = SentOffsets { high_watermark: 6, log_start: 2 };
        assert!(includes(ResponseSummary { offsets, ..unchanged(6) }));
    }

    #[test]
    fn a_partition_that_had_records_is_read_last_next_time() {
        let mut session = session(Monotonic::ZERO, false, 3);
        session.include_in_response(&key(0), ResponseSummary { has_records: true, ..unchanged(1) });
        let order: Vec<i32> = session.update(vec![], &[], |key, _, _, _| key.index.0);
        assert_eq!(order, [1, 2, 0]);
    }
}
