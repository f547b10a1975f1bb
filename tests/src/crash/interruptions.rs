//! Finds the transactions that a kill has interrupted between PREPARE and COMPLETE. Their two records in
//! `__transaction_state` have a timestamp on either side of the kill.

use crate::{Result, wait};
use base::{SortedMap, TRANSACTION_TOPIC, WallMillis};
use batch::Batches;
use client::connection::{Connection, fetch_request};
use std::net::SocketAddr;
use std::time::Duration;
use workloads::{StateRecord, StoredState};

const PATIENCE: Duration = Duration::from_secs(60);
const FETCH_VERSION: i16 = 12;
const FETCH_BYTES: i32 = 1 << 20;

pub(super) struct StateLogReader {
    address: SocketAddr,
    /// The next offset of each partition.
    positions: Vec<i64>,
    /// The transactional ids whose last record is a PREPARE, with its timestamp.
    prepared: SortedMap<String, WallMillis>,
}

impl StateLogReader {
    pub fn new(address: SocketAddr, partitions: i32) -> StateLogReader {
        StateLogReader { address, positions: vec![0; partitions as usize], prepared: SortedMap::new() }
    }

    /// Reads the new records, and counts the transactions that were prepared at the time of the last kill. They must be
    /// complete by now.
    pub fn interrupted_at(&mut self, kill: WallMillis) -> Result<usize> {
        let (mut connection, mut interrupted) = (Connection::open(self.address, PATIENCE)?, 0);
        for partition in 0..self.positions.len() {
            for record in self.read(&mut connection, partition)? {
                if matches!(record.state, StoredState::Prepare { .. }) {
                    self.prepared.insert(record.transactional_id, record.timestamp);
                } else if let Some(prepared) = self.prepared.remove(&record.transactional_id) {
                    interrupted += usize::from(prepared <= kill && kill < record.timestamp);
                }
            }
        }
        Ok(interrupted)
    }

    /// Reads up to the high watermark of the first response.
    fn read(&mut self, connection: &mut Connection, partition: usize) -> Result<Vec<StateRecord>> {
        let (position, mut end, mut records) = (&mut self.positions[partition], None, Vec::new());
        wait::until("the records of __transaction_state", PATIENCE, || {
            let request = fetch_request(TRANSACTION_TOPIC, partition as i32, *position, FETCH_BYTES, Duration::ZERO);
            let response = connection.call(FETCH_VERSION, &request)?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let Some(data) = partitions.find(|data| data.error_code == 0) else { return Ok(None) };
            for batch in Batches::new(data.records.as_deref().unwrap_or_default()).map_while(|batch| batch.ok()) {
                records.extend(StateRecord::all_of(&batch)?);
                *position = batch.next_offset().0;
            }
            Ok((*position >= *end.get_or_insert(data.high_watermark)).then_some(()))
        })?;
        Ok(records)
    }
}
