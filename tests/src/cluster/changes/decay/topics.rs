//! Two topics whose old records are read again and again, and compared with what was written.

use crate::Result;
use crate::cluster::replicas::StoredPartition;
use crate::cluster::tier::client::{Isolation, TopicClient};
use crate::cluster::tier::setup::ensure;
use crate::cluster::tier::writer::Writer;
use crate::compacted::{CompactedPartition, TOPIC_SETTINGS};
use crate::node::NODE_PATIENCE;
use crate::wait;
use base::{GROUP_TOPIC, Offset, SortedMap, TRANSACTION_TOPIC, TopicId};
use batch::Batches;
use client::connection::{CallError, Connection};
use harness::cluster::{Cluster, RECOVERY};
use std::net::SocketAddr;
use wire::messages::MetadataRequest;

/// Has transactions, and many segments with an index each.
pub const HISTORY: &str = "history";
/// Is compacted all the time.
const TABLE: &str = "table";
const VALUE_BYTES: usize = 250_000;
const TABLE_BATCHES: usize = 12;

pub struct CheckedTopics {
    history: Writer,
    table: CompactedPartition,
}

impl CheckedTopics {
    /// Writes enough for so many damaged blocks.
    pub fn fill(cluster: &mut Cluster, blocks: u32, seed: u64) -> Result<CheckedTopics> {
        cluster.create_topic(HISTORY, 1, &[("segment.bytes", "1048576")])?;
        cluster.create_topic(TABLE, 1, &TOPIC_SETTINGS)?;
        let mut topics = CheckedTopics {
            history: Writer::new(&cluster.addresses(), HISTORY, VALUE_BYTES, seed)?,
            table: CompactedPartition::new(TABLE),
        };
        (0..blocks.clamp(20, 300)).try_for_each(|_| topics.history.write())?;
        (0..TABLE_BATCHES).try_for_each(|_| topics.advance(cluster))?;
        topics.history.finish(0)?;
        Ok(topics)
    }

    /// Writes and reads a little of the compacted topic.
    pub fn advance(&mut self, cluster: &Cluster) -> Result<()> {
        wait::until("an answer for the compacted topic", RECOVERY, || {
            for mut connection in cluster.addresses().into_iter().flat_map(|node| Connection::open(node, NODE_PATIENCE))
            {
                match self.table.advance(&mut connection) {
                    Err(fault) if fault.is::<CallError>() => {}
                    result => return result.map(Some),
                }
            }
            Ok(None)
        })
    }

    /// Reads to the end of the log, where the consumer must have the newest record of each key.
    pub fn read_table(&mut self, cluster: &Cluster) -> Result<()> {
        let wanted = self.table.complete_reads() + 1;
        while self.table.complete_reads() < wanted {
            self.advance(cluster)?;
        }
        Ok(())
    }

    /// Reads only from this node, whether it leads or follows.
    pub fn read_history(&self, node: SocketAddr) -> Result<()> {
        let ledger = self.history.ledger();
        ledger.verify(&mut TopicClient::new(&[node], HISTORY), 0..ledger.end(), Isolation::Committed).map(drop)
    }
}

pub fn names(cluster: &Cluster) -> Result<SortedMap<TopicId, String>> {
    let topics = cluster.connect()?.call(12, &MetadataRequest { topics: None, ..Default::default() })?.topics;
    Ok(topics.iter().filter_map(|topic| Some((TopicId(topic.topic_id), topic.name.as_deref()?.to_owned()))).collect())
}

/// Each node cleans by itself, so compacted replicas agree only in the newest record of each key.
pub(super) fn compare_replicas(partitions: &[StoredPartition]) -> Result<()> {
    for topic in [HISTORY, TABLE, GROUP_TOPIC, TRANSACTION_TOPIC] {
        let of_topic = Vec::from_iter(partitions.iter().filter(|partition| partition.topic == topic));
        ensure(!of_topic.is_empty(), format!("there is no topic {topic}"))?;
        for partition in of_topic {
            let copies = Vec::from_iter(partition.copies.values());
            for copy in copies.iter().filter(|copy| **copy != copies[0]) {
                let agree = topic != HISTORY && newest_records(copy)? == newest_records(copies[0])?;
                ensure(agree, format!("the replicas of {} differ", partition.name()))?;
            }
        }
    }
    println!("so are those of {HISTORY}, and the newest records of {TABLE} and of the internal topics");
    Ok(())
}

/// The offset and the value of each key.
type NewestRecords<'a> = SortedMap<Option<&'a [u8]>, (Offset, Option<&'a [u8]>)>;

fn newest_records(batches: &[u8]) -> Result<NewestRecords<'_>> {
    let mut newest = SortedMap::new();
    for batch in Batches::new(batches) {
        let batch = batch?;
        for record in batch.records().ok_or("a batch is compressed")? {
            let record = record?;
            newest.insert(record.key, (batch.header().offset_at(record.offset_delta), record.value));
        }
    }
    Ok(newest)
}
