//! The acknowledged batches of a topic, and the comparison of fetched ones with them.

use super::client::{Isolation, TopicClient};
use crate::Result;
use crate::node::succeeded;
use base::SortedMap;
use batch::Batches;
use perf::committed::Aborts;
use std::ops::Range;
use wire::messages::fetch_response::PartitionData;

/// A broker sets the offset and the leader epoch of a batch. They lie before this byte.
const UNCHANGED_FROM: usize = 16;

/// Each batch has one record.
#[derive(Default)]
pub struct Ledger(SortedMap<i64, Acknowledged>);

struct Acknowledged {
    crc: u32,
    is_aborted: bool,
}

/// What a reader has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub bytes: u64,
    pub aborted_records: u64,
    /// A checksum of all batches, with the transaction markers.
    pub crc: u32,
}

impl Ledger {
    pub fn add(&mut self, offset: i64, batch: &[u8]) -> Result<()> {
        if offset < self.end() {
            return Err(format!("offset {offset} was acknowledged after offset {}", self.end() - 1).into());
        }
        self.0.insert(offset, Acknowledged { crc: crc32c::crc32c(&batch[UNCHANGED_FROM..]), is_aborted: false });
        Ok(())
    }

    pub fn abort(&mut self, offset: i64) {
        self.0.get_mut(&offset).expect("it was acknowledged").is_aborted = true;
    }

    pub fn end(&self) -> i64 {
        self.0.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Fails unless each of these offsets has its acknowledged batch, or else a marker.
    pub fn verify(&self, client: &mut TopicClient, mut offsets: Range<i64>, isolation: Isolation) -> Result<Seen> {
        let mut seen = Seen::default();
        while !offsets.is_empty() {
            let fetched = client.fetch(offsets.start, isolation)?;
            let compared = self.compare(&fetched, &mut offsets, isolation, &mut seen);
            compared.map_err(|fault| format!("offset {} of {}: {fault}", offsets.start, client.topic()))?;
        }
        Ok(seen)
    }

    /// Compares one response, and removes its offsets from `offsets`.
    pub fn compare(
        &self,
        fetched: &PartitionData,
        offsets: &mut Range<i64>,
        isolation: Isolation,
        seen: &mut Seen,
    ) -> Result<()> {
        succeeded("Fetch", Some(fetched.error_code))?;
        let mut aborts = Aborts::new(fetched.aborted_transactions.clone().unwrap_or_default());
        for (batch, offset) in Batches::new(fetched.records.as_deref().unwrap_or_default()).zip(offsets.clone()) {
            let batch = batch?;
            let crc = crc32c::crc32c(&batch.bytes()[UNCHANGED_FROM..]);
            let sent = self.0.get(&offset);
            let is_right = sent.map_or_else(|| batch.is_control() && batch.check().is_ok(), |sent| sent.crc == crc);
            if !is_right || batch.base_offset().0 != offset {
                return Err(format!("this batch was not acknowledged at {offset}: {:?}", batch.header()).into());
            }
            let is_aborted = aborts.cover(&batch);
            if isolation == Isolation::Committed && is_aborted != sent.is_some_and(|sent| sent.is_aborted) {
                return Err(format!("wrong aborted transactions: {:?}", fetched.aborted_transactions).into());
            }
            seen.bytes += batch.size() as u64;
            seen.aborted_records += u64::from(is_aborted);
            seen.crc = crc32c::crc32c_append(seen.crc, &crc.to_le_bytes());
            offsets.start += 1;
        }
        Ok(())
    }
}
