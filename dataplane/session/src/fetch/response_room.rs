//! Decides which records a fetch response has (KIP-74). Only the core of the connection sees the answers of all cores,
//! so it applies the client's limits, in the order of the request.

use crate::limits::STORED_RANGES_MAX;
use crate::limits::WINDOW_BYTES;
use handoff::FetchedRecords;

#[derive(Clone, Copy, Debug)]
pub struct ResponseRoom {
    bytes_max: u32,
    /// Bytes of the records that the response has so far.
    taken: u32,
    /// How many of them are in memory.
    in_memory: usize,
    /// The stored ranges that name the others.
    ranges: usize,
}

impl ResponseRoom {
    pub fn new(bytes_max: u32) -> ResponseRoom {
        ResponseRoom { bytes_max, taken: 0, in_memory: 0, ranges: 0 }
    }

    pub fn taken(&self) -> u32 {
        self.taken
    }

    pub fn bytes_left(&self) -> u32 {
        self.bytes_max.saturating_sub(self.taken)
    }

    pub fn ready_left(&self) -> u32 {
        (WINDOW_BYTES as usize).saturating_sub(self.in_memory) as u32
    }

    pub fn ranges_left(&self) -> u32 {
        STORED_RANGES_MAX.saturating_sub(self.ranges) as u32
    }

    /// Takes the records of the next partition, whose own limit is `limit`. Lowers `records.bytes` to what the response
    /// has of them. Only the first batch of a response may exceed a limit. Another first batch that does not fit is
    /// left out, and any later batch may be cut.
    pub fn take(&mut self, records: &mut FetchedRecords, limit: u32) {
        let mut bytes = records.bytes.min(limit).min(self.bytes_left());
        if bytes < records.first_batch {
            bytes = if self.taken == 0 { records.first_batch } else { 0 };
        }
        debug_assert!(bytes <= records.bytes, "a core answers with a whole first batch");
        records.bytes = bytes;
        if bytes == 0 {
            records.ready = Vec::new();
            records.rest = Vec::new();
            records.aborted = Vec::new();
        }
        self.taken += bytes;
        self.in_memory += records.ready.iter().map(|parcel| parcel.len()).sum::<usize>();
        self.ranges += records.rest.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a response of at most 1000 bytes takes of partitions with a limit of 400 each.
    fn taken<const N: usize>(first_batches: [u32; N]) -> [u32; N] {
        let mut room = ResponseRoom::new(1000);
        first_batches.map(|first_batch| {
            let mut records = FetchedRecords { bytes: 3 * first_batch, first_batch, ..Default::default() };
            room.take(&mut records, 400);
            records.bytes
        })
    }

    #[test]
    fn only_the_first_batch_of_a_response_exceeds_a_limit() {
        assert_eq!(taken([0, 500, 500, 100]), [0, 500, 0, 300]);
        assert_eq!(taken([2000, 1]), [2000, 0]);
        assert_eq!(taken([300, 300, 300, 100, 1]), [400, 400, 0, 200, 0]);
    }
}
