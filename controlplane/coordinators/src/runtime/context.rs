//! What all shards share.

use super::budget::EventBudget;
use crate::messages::{Output, TopicLookup};
use crate::response::Reply;
use crate::statistics::RebalanceCounts;
use crate::transaction_terms::MarkersOrder;
use base::{Now, ProducerIdStock, Random, RepeatedEvents};

/// The state that outlives the shards.
pub(crate) struct SharedByShards {
    pub random: Random,
    /// The last number that named an append, a read, a job, a call or markers.
    pub last_id: u64,
    pub producer_ids: ProducerIdStock,
    pub rebalances: RebalanceCounts,
    pub share_writes: u64,
    /// Limits the log lines about full memory. The key says what was refused, such as a member.
    pub memory_refusals: RepeatedEvents<&'static str>,
}

impl SharedByShards {
    pub fn new(random: Random) -> SharedByShards {
        let producer_ids = ProducerIdStock::default();
        SharedByShards {
            random,
            last_id: 0,
            producer_ids,
            rebalances: RebalanceCounts::default(),
            share_writes: 0,
            memory_refusals: RepeatedEvents::default(),
        }
    }

    /// A number that the coordinators of this run have not used before.
    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

/// What a shard gets with every event.
pub(crate) struct ShardContext<'a> {
    pub now: Now,
    pub topics: &'a dyn TopicLookup,
    pub shared: &'a mut SharedByShards,
    pub outputs: &'a mut Vec<Output>,
    pub budget: EventBudget,
    pub replies: Vec<Reply>,
    pub markers_orders: Vec<MarkersOrder>,
}

impl<'a> ShardContext<'a> {
    pub fn new(
        now: Now,
        topics: &'a dyn TopicLookup,
        shared: &'a mut SharedByShards,
        outputs: &'a mut Vec<Output>,
    ) -> ShardContext<'a> {
        let budget = EventBudget::full();
        ShardContext { now, topics, shared, outputs, budget, replies: Vec::new(), markers_orders: Vec::new() }
    }

    pub fn next_id(&mut self) -> u64 {
        self.shared.next_id()
    }
}
