//! The only topic of the minimal broker: an end offset for each partition, and batches for consumers.

use base::{LeaderEpoch, Offset, TimestampType, WallMillis};
use batch::check::{check_batch, check_inline};
use batch::{AppendOrigin, AppendRules, InflateLimits, stamp_offset};
use harness::Result;
use std::collections::VecDeque;
use wire::messages::fetch_request::FetchPartition;

/// Any timestamp passes, so the broker reads no clock.
const RULES: AppendRules = AppendRules {
    origin: AppendOrigin::Client,
    batch_bytes_max: u32::MAX,
    segment_bytes: u32::MAX,
    inflate: InflateLimits { batch_bytes_max: base::limits::INFLATE_BYTES_MAX, record_bytes_max: u32::MAX },
    timestamp_type: TimestampType::CreateTime,
    timestamp_before_max_ms: i64::MAX,
    timestamp_after_max_ms: i64::MAX,
    compacted: false,
    compression: None,
    zstd_allowed: true,
};
const NOW: WallMillis = WallMillis(0);
const UNKNOWN: &str = "a request names an unknown partition";

pub(super) struct Topic {
    partitions: Vec<Partition>,
    kept_batches: usize,
}

#[derive(Clone, Default)]
struct Partition {
    end: i64,
    /// The newest batches, each with its base offset.
    kept: VecDeque<(i64, Vec<u8>)>,
}

impl Topic {
    pub fn new(partitions: usize, kept_batches: usize) -> Topic {
        Topic { partitions: vec![Partition::default(); partitions], kept_batches }
    }

    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    pub fn end(&self, partition: i32) -> Option<i64> {
        self.partitions.get(partition as usize).map(|partition| partition.end)
    }

    /// Checks a batch with the code of Pollux. Returns its base offset.
    pub fn append(&mut self, partition: i32, batch: &[u8]) -> Result<i64> {
        let checked = check_inline(batch, &RULES, NOW).unwrap_or_else(|| check_batch(batch, &RULES, NOW))?;
        let partition = self.partitions.get_mut(partition as usize).ok_or(UNKNOWN)?;
        let base = partition.end;
        partition.end += i64::from(checked.header.records_count);
        if self.kept_batches > 0 {
            if partition.kept.len() == self.kept_batches {
                partition.kept.pop_front();
            }
            let mut copy = batch.to_vec();
            stamp_offset(&mut copy, Offset(base), LeaderEpoch(0));
            partition.kept.push_back((base, copy));
        }
        Ok(base)
    }

    /// The batches for a fetch. Only the first one may exceed the fetch's limit.
    pub fn batches(&self, wanted: &FetchPartition) -> Result<Vec<&[u8]>> {
        let partition = self.partitions.get(wanted.partition as usize).ok_or(UNKNOWN)?;
        if wanted.fetch_offset == partition.end {
            return Ok(Vec::new());
        }
        let first = partition.kept.binary_search_by_key(&wanted.fetch_offset, |(base, _)| *base);
        let first = first.map_err(|_| format!("no kept batch begins at offset {}", wanted.fetch_offset))?;
        let mut bytes = 0;
        let fits = |batch: &&[u8]| {
            bytes += batch.len();
            bytes == batch.len() || bytes <= wanted.partition_max_bytes as usize
        };
        Ok(partition.kept.range(first..).map(|(_, batch)| &batch[..]).take_while(fits).collect())
    }
}
