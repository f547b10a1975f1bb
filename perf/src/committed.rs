//! Reads a topic as a consumer with `isolation.level=read_committed` does.

use crate::client::{Connection, fetch_request};
use base::SortedSet;
use batch::{BatchView, Batches, RecordView};
use harness::{NODE_PATIENCE, Result, succeeded};
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::FetchRequest;
use wire::messages::fetch_response::AbortedTransaction;

/// The newest version that names topics.
const FETCH_VERSION: i16 = 12;
const FETCH_BYTES: i32 = 1 << 20;
const READ_COMMITTED: i8 = 1;

pub struct CommittedReader {
    connection: Connection,
    topic: String,
    /// The next offset of each partition.
    positions: Vec<i64>,
    aborted_records: u64,
}

impl CommittedReader {
    /// Begins at offset 0 of each partition.
    pub fn new(broker: SocketAddr, topic: &str, partitions: i32) -> Result<CommittedReader> {
        let (connection, positions) = (Connection::open(broker, NODE_PATIENCE)?, vec![0; usize::try_from(partitions)?]);
        Ok(CommittedReader { connection, topic: topic.to_owned(), positions, aborted_records: 0 })
    }

    /// How many records of aborted transactions the reader has passed.
    pub fn aborted_records(&self) -> u64 {
        self.aborted_records
    }

    /// Reads each partition up to its last stable offset, and gives the committed records to `take`.
    pub fn read(&mut self, mut take: impl FnMut(&RecordView<'_>)) -> Result<()> {
        for partition in 0..self.positions.len() {
            while self.fetch(partition, &mut take)? {}
        }
        Ok(())
    }

    /// Returns whether the partition has more to read.
    fn fetch(&mut self, partition: usize, take: &mut impl FnMut(&RecordView<'_>)) -> Result<bool> {
        let from = self.positions[partition];
        let request = fetch_request(&self.topic, partition as i32, from, FETCH_BYTES, Duration::ZERO);
        let request = FetchRequest { isolation_level: READ_COMMITTED, ..request };
        let response = self.connection.call(FETCH_VERSION, &request)?;
        let found = response.responses.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or("Fetch answered without the partition")?;
        succeeded("Fetch", Some(found.error_code))?;
        let mut aborts = Aborts::new(found.aborted_transactions.clone().unwrap_or_default());
        // The response may end in the middle of a batch.
        for batch in Batches::new(found.records.as_deref().unwrap_or_default()).map_while(|batch| batch.ok()) {
            batch.check()?;
            self.positions[partition] = batch.next_offset().0;
            if aborts.cover(&batch) {
                self.aborted_records += u64::try_from(batch.records_count())?;
            } else if !batch.is_control() {
                batch.records().ok_or("a batch is compressed")?.try_for_each(|record| record.map(|it| take(&it)))?;
            }
        }
        let has_more = self.positions[partition] < found.last_stable_offset;
        if has_more && self.positions[partition] == from {
            return Err(format!("a fetch of {}-{partition} at offset {from} returned no batch", self.topic).into());
        }
        Ok(has_more)
    }
}

/// The aborted transactions that one response lists.
pub struct Aborts {
    /// Those that have not begun at the current batch, the earliest last.
    later: Vec<AbortedTransaction>,
    /// The producers of those that have begun and have not ended.
    producers: SortedSet<i64>,
}

impl Aborts {
    pub fn new(mut listed: Vec<AbortedTransaction>) -> Aborts {
        listed.sort_by_key(|transaction| -transaction.first_offset);
        Aborts { later: listed, producers: SortedSet::new() }
    }

    /// Takes the next batch of the response. Returns whether it has records of an aborted transaction.
    pub fn cover(&mut self, batch: &BatchView<'_>) -> bool {
        while let Some(begun) = self.later.pop_if(|transaction| transaction.first_offset <= batch.last_offset().0) {
            self.producers.insert(begun.producer_id);
        }
        // Kafka's consumer ends an aborted transaction only at an abort marker.
        if matches!(batch::EndTransaction::from_batch(batch), Ok(Some(marker)) if !marker.committed) {
            self.producers.remove(&batch.producer_id().0);
        }
        batch.is_transactional() && !batch.is_control() && self.producers.contains(&batch.producer_id().0)
    }
}
