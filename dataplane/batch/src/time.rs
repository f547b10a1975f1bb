//! Finds a record by its timestamp in one batch, for ListOffsets. The index of the log has led to the batch.

use crate::compression::Strictness;
use crate::header::BatchView;
use crate::record_summary::walk_record_summaries;
use crate::stream::{InflateLimits, StreamError, Walk};
use base::{LeaderEpoch, Offset, WallMillis};

/// The record to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeQuery {
    /// The first record with this timestamp or a later one. Records before `from`, which is the log start, are skipped.
    AtOrAfter { time: WallMillis, from: Offset },
    /// The first record with the largest timestamp of the batch.
    Max,
}

/// The offset and the timestamp of a record, and the leader epoch of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundTime {
    pub offset: Offset,
    pub timestamp: WallMillis,
    pub epoch: LeaderEpoch,
}

/// Finds the record. None if the batch has no such record. Its largest timestamp may belong to a record that was
/// deleted, so the search has to continue in the next batch.
pub fn find_time(
    batch: &BatchView<'_>,
    query: TimeQuery,
    limits: InflateLimits,
) -> Result<Option<FoundTime>, StreamError> {
    let header = batch.header();
    let (time, from) = match query {
        TimeQuery::AtOrAfter { time, from } => (time, from),
        TimeQuery::Max => (header.max_timestamp, header.base_offset),
    };
    if header.max_timestamp < time || header.last_offset() < from {
        return Ok(None);
    }
    let mut found = None;
    walk_record_summaries(batch, limits, Strictness::Lenient, |_, record| {
        let record = FoundTime {
            offset: header.offset_at(record.offset_delta),
            timestamp: header.timestamp_at(record.timestamp_delta),
            epoch: header.partition_leader_epoch,
        };
        if record.timestamp >= time && record.offset >= from {
            found = Some(record);
            return Walk::Stop;
        }
        Walk::Continue
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::compression::Codec;
    use crate::header::restamp_timestamp;
    use base::TimestampType;

    const LIMITS: InflateLimits = InflateLimits { batch_bytes_max: 1 << 20, record_bytes_max: u32::MAX };

    fn batch(codec: Codec) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.base_offset(Offset(100)).compression(codec.into());
        for time in [5, 9, 1, 9, 7] {
            builder.append(WallMillis(time), None, Some(b"v"), &[]);
        }
        builder.build()
    }

    fn find(bytes: &[u8], query: TimeQuery) -> Option<(i64, i64)> {
        let view = BatchView::parse_whole(bytes).expect("a good batch");
        let found = find_time(&view, query, LIMITS).expect("good records");
        found.map(|found| (found.offset.0, found.timestamp.0))
    }

    #[test]
    fn the_first_record_at_or_after_a_time_is_found_in_every_codec() {
        for codec in Codec::ALL {
            let bytes = batch(codec);
            let at = |time, from| find(&bytes, TimeQuery::AtOrAfter { time: WallMillis(time), from: Offset(from) });
            assert_eq!(at(-1, 0), Some((100, 5)));
            assert_eq!(at(6, 0), Some((101, 9)));
            assert_eq!(at(9, 102), Some((103, 9)), "the log starts inside the batch");
            assert_eq!(at(9, 104), None);
            assert_eq!(at(10, 0), None);
            assert_eq!(at(0, 105), None);
            assert_eq!(find(&bytes, TimeQuery::Max), Some((101, 9)));
        }
    }

    #[test]
    fn with_log_append_time_all_records_have_the_timestamp_of_the_batch() {
        let mut bytes = batch(Codec::Gzip);
        restamp_timestamp(&mut bytes, TimestampType::LogAppendTime, WallMillis(50));
        assert_eq!(find(&bytes, TimeQuery::Max), Some((100, 50)));
        let query = TimeQuery::AtOrAfter { time: WallMillis(50), from: Offset(103) };
        assert_eq!(find(&bytes, query), Some((103, 50)));
    }
}
