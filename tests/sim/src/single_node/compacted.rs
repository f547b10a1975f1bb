//! What the model demands of a compacted topic: a record may be missing only if a later one has its key.

use base::{PartitionId, SortedMap, SortedSet};
use std::ops::Range;
use workloads::pattern;

/// The offsets of a log at which a consumer has found no record.
#[derive(Clone, Debug, Default)]
pub struct MissingRecords {
    offsets: SortedSet<i64>,
}

impl MissingRecords {
    /// A response has covered these offsets, and had records at those in `served`.
    pub fn note(&mut self, covered: Range<i64>, served: &[i64]) {
        self.offsets.extend(covered.filter(|offset| !served.contains(offset)));
    }

    /// Checks that the newest record of no key was ever missing. `batches` are the offsets and the number of each batch
    /// that is known to be in the log, and the log begins at `start`. Returns the number of missing records.
    pub fn audit(&self, partition: PartitionId, start: i64, batches: impl Iterator<Item = (Range<i64>, u64)>) -> u64 {
        let records = batches.flat_map(|(offsets, batch)| {
            offsets.zip(0..).map(move |(offset, record)| (pattern::key(batch, record), offset))
        });
        let mut newest = SortedMap::new();
        for (key, offset) in records.filter(|(_, offset)| *offset >= start) {
            newest.insert(key, offset);
        }
        for (key, offset) in newest {
            assert!(
                !self.offsets.contains(&offset),
                "{partition}: the newest record of {key:?} is missing at {offset}"
            );
        }
        self.offsets.range(start..).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Audits a log of one long batch, in which the record at this offset was missing.
    fn audit_without(offset: i64) -> u64 {
        let mut missing = MissingRecords::default();
        missing.note(0..1000, &(0..1000).filter(|served| *served != offset).collect::<Vec<_>>());
        missing.audit(PartitionId::default(), 0, [(0..1000, 7)].into_iter())
    }

    #[test]
    fn a_superseded_record_may_be_missing() {
        assert_eq!(audit_without(0), 1);
    }

    #[test]
    #[should_panic(expected = "is missing at 999")]
    fn the_newest_record_of_a_key_may_not() {
        audit_without(999);
    }
}
