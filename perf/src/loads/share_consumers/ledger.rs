//! Checks that each record of a partition is acknowledged once.

use base::SortedMap;
use harness::Result;
use std::ops::Range;

#[derive(Default)]
pub(super) struct Ledger {
    /// All lower offsets are acknowledged.
    first_missing: i64,
    /// The start and the end of each acknowledged range after it.
    later: SortedMap<i64, i64>,
}

impl Ledger {
    pub fn first_missing(&self) -> i64 {
        self.first_missing
    }

    /// Fails if one of these offsets was acknowledged before.
    pub fn acknowledge(&mut self, offsets: Range<i64>) -> Result<()> {
        debug_assert!(!offsets.is_empty());
        let previous_end = self.later.range(..offsets.end).next_back().map_or(self.first_missing, |(_, end)| *end);
        if offsets.start < previous_end {
            return Err(format!("a record in {offsets:?} was acknowledged twice").into());
        }
        self.later.insert(offsets.start, offsets.end);
        while let Some(end) = self.later.remove(&self.first_missing) {
            self.first_missing = end;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_stays_missing_and_each_overlap_is_refused() -> Result<()> {
        let mut ledger = Ledger::default();
        ledger.acknowledge(20..30)?;
        ledger.acknowledge(0..10)?;
        for overlap in [0..1, 9..11, 19..21, 22..23, 29..31, 15..35] {
            assert!(ledger.acknowledge(overlap.clone()).is_err(), "{overlap:?}");
        }
        ledger.acknowledge(11..20)?;
        assert_eq!(ledger.first_missing(), 10);
        ledger.acknowledge(10..11)?;
        assert_eq!(ledger.first_missing(), 30);
        Ok(())
    }
}
