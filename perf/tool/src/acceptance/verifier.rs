//! Checks that one consumer reads each acknowledged record of one producer once, in order, and with the right bytes.

use super::report::Verification;
use super::values::Values;
use base::SortedSet;
use std::collections::VecDeque;

/// A consumer may read a record before the producer hears its acknowledgement.
#[derive(Clone, Copy, Debug, Default)]
struct Fate {
    is_acknowledged: bool,
    has_failed: bool,
    is_read: bool,
}

/// Records are numbered from zero, in the order in which they were sent.
#[derive(Debug, Default)]
pub(super) struct Verifier {
    /// The records from `first_open` on. Those before it have failed, or were acknowledged and read.
    open: VecDeque<Fate>,
    first_open: u64,
    /// Records that have failed and were not read. The cluster may have each of them once, at any offset.
    uncertain: SortedSet<u64>,
    /// The highest number that was read, by partition.
    newest: Vec<Option<u64>>,
    /// Records that were acknowledged and not yet read.
    awaited: u64,
    found: Verification,
}

impl Verifier {
    pub fn new(partitions: usize) -> Verifier {
        Verifier { newest: vec![None; partitions], ..Verifier::default() }
    }

    pub fn sent(&mut self, number: u64) {
        debug_assert_eq!(number, self.first_open + self.open.len() as u64);
        self.open.push_back(Fate::default());
    }

    fn fate(&mut self, number: u64) -> Option<&mut Fate> {
        self.open.get_mut(usize::try_from(number.checked_sub(self.first_open)?).ok()?)
    }

    pub fn acknowledged(&mut self, number: u64) {
        let fate = self.fate(number).expect("a record is open until its producer has a result");
        fate.is_acknowledged = true;
        let is_read = fate.is_read;
        self.awaited += u64::from(!is_read);
        self.found.acknowledged += 1;
        self.close();
    }

    pub fn failed(&mut self, number: u64) {
        let fate = self.fate(number).expect("a record is open until its producer has a result");
        fate.has_failed = true;
        if !fate.is_read {
            self.uncertain.insert(number);
        }
        self.close();
    }

    fn close(&mut self) {
        while self.open.pop_front_if(|fate| fate.has_failed || (fate.is_acknowledged && fate.is_read)).is_some() {
            self.first_open += 1;
        }
    }

    /// Takes the next record of a partition. `value` is `None` for a record of another shape than those that were sent.
    /// Returns its number, if it is read for the first time.
    pub fn read(&mut self, partition: usize, value: Option<&[u8]>, values: &Values) -> Option<u64> {
        self.found.read += 1;
        let sent = self.first_open + self.open.len() as u64;
        let Some(number) = value.and_then(|value| values.number_of(value)).filter(|number| *number < sent) else {
            self.found.corrupted += 1;
            self.describe(|| format!("partition {partition} has a record with bytes that were not sent"));
            return None;
        };
        if self.uncertain.remove(&number) {
            return Some(number);
        }
        let Some(fate) = self.fate(number).filter(|fate| !fate.is_read && !fate.has_failed) else {
            self.found.doubled += 1;
            self.describe(|| format!("partition {partition} has a second copy of record {number}"));
            return None;
        };
        fate.is_read = true;
        let is_acknowledged = fate.is_acknowledged;
        self.awaited -= u64::from(is_acknowledged);
        match self.newest[partition] {
            Some(newest) if newest > number => {
                self.found.reordered += 1;
                self.describe(|| format!("partition {partition} has record {number} after record {newest}"));
            }
            _ => self.newest[partition] = Some(number),
        }
        self.close();
        Some(number)
    }

    fn describe(&mut self, fault: impl FnOnce() -> String) {
        self.found.first_fault.get_or_insert_with(fault);
    }

    /// Records that were acknowledged and not yet read.
    pub fn awaited(&self) -> u64 {
        self.awaited
    }

    /// The numbers of the records that were neither acknowledged nor given up.
    pub fn unanswered(&self) -> impl Iterator<Item = u64> {
        self.pending(|fate| !fate.is_acknowledged)
    }

    /// The numbers of the records that were neither read nor given up.
    pub fn unread(&self) -> impl Iterator<Item = u64> {
        self.pending(|fate| !fate.is_read)
    }

    fn pending(&self, waits: fn(&Fate) -> bool) -> impl Iterator<Item = u64> {
        let fates = (self.first_open..).zip(&self.open);
        fates.filter(move |(_, fate)| !fate.has_failed && waits(fate)).map(|(number, _)| number)
    }

    /// The consumer has read all partitions to their ends. So the records that it still awaits are lost.
    pub fn reached_end(&mut self) {
        self.found.lost = self.awaited;
        if let Some(position) = self.open.iter().position(|fate| fate.is_acknowledged && !fate.is_read) {
            let number = self.first_open + position as u64;
            self.describe(|| format!("record {number} was acknowledged, but no partition has it"));
        }
    }

    pub fn found(&self) -> Verification {
        Verification { unread: self.awaited.saturating_sub(self.found.lost), ..self.found.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::LazyLock;

    static VALUES: LazyLock<Values> = LazyLock::new(|| Values::new(40, 1));

    fn value(number: u64) -> Vec<u8> {
        let mut value = Vec::new();
        VALUES.write(number, &mut value);
        value
    }

    /// Sends the records 0 to 4, of which `failed` get no acknowledgement, and reads these partitions.
    fn verify(failed: &[u64], partitions: &[&[Vec<u8>]]) -> Verification {
        let mut verifier = Verifier::new(partitions.len());
        (0..5).for_each(|number| verifier.sent(number));
        for number in 0..5 {
            if failed.contains(&number) { verifier.failed(number) } else { verifier.acknowledged(number) }
        }
        for (partition, values) in partitions.iter().enumerate() {
            for value in *values {
                verifier.read(partition, Some(value), &VALUES);
            }
        }
        verifier.reached_end();
        verifier.found()
    }

    /// Lost, doubled, reordered and corrupted records.
    fn faults(failed: &[u64], numbers: &[u64]) -> [u64; 4] {
        let found = verify(failed, &[&numbers.iter().map(|number| value(*number)).collect::<Vec<_>>()]);
        let faults = [found.lost, found.doubled, found.reordered, found.corrupted];
        assert_eq!(found.first_fault.is_none(), faults == [0; 4]);
        assert_eq!(found.has_faults(), faults != [0; 4]);
        faults
    }

    #[test]
    fn each_kind_of_fault_is_caught() {
        assert_eq!(faults(&[], &[0, 1, 2, 3, 4]), [0, 0, 0, 0]);
        assert_eq!(faults(&[], &[0, 1, 3, 4]), [1, 0, 0, 0]);
        assert_eq!(faults(&[], &[0, 1, 2, 3]), [1, 0, 0, 0]);
        assert_eq!(faults(&[], &[0, 1, 1, 2, 3, 4, 4]), [0, 2, 0, 0]);
        assert_eq!(faults(&[], &[1, 1, 2, 3, 4]), [1, 1, 0, 0], "a copy does not make up for a loss");
        assert_eq!(faults(&[], &[0, 2, 1, 3, 4]), [0, 0, 1, 0]);
        assert_eq!(faults(&[], &[0, 1, 2, 3, 4, 5]), [0, 0, 0, 1], "nobody has sent the last one");
    }

    #[test]
    fn every_changed_bit_and_every_other_length_is_caught() {
        let right = value(2);
        let flipped = (0..right.len() * 8).map(|bit| {
            let mut wrong = right.clone();
            wrong[bit / 8] ^= 1 << (bit % 8);
            wrong
        });
        for wrong in flipped.chain([Vec::new(), right[..39].to_vec(), [&right[..], b"A"].concat()]) {
            let found = verify(&[], &[&[value(0), value(1), wrong, value(3), value(4)]]);
            assert_eq!((found.corrupted, found.lost), (1, 1));
        }
    }

    #[test]
    fn order_counts_within_a_partition_and_copies_count_across_them() {
        assert!(!verify(&[], &[&[3, 4].map(value), &[0, 1, 2].map(value)]).has_faults());
        assert_eq!(verify(&[], &[&[2, 3, 4].map(value), &[0, 1, 2].map(value)]).doubled, 1);
    }

    #[test]
    fn a_failed_record_may_be_missing_or_late_but_not_doubled() {
        assert_eq!(faults(&[1], &[0, 2, 3, 4]), [0, 0, 0, 0]);
        assert_eq!(faults(&[1], &[0, 2, 3, 1, 4]), [0, 0, 0, 0]);
        assert_eq!(faults(&[1], &[1, 1, 0, 2, 3, 4]), [0, 1, 0, 0]);
    }

    #[test]
    fn a_record_may_be_read_before_its_acknowledgement_and_then_takes_no_memory() {
        let mut verifier = Verifier::new(1);
        verifier.sent(0);
        verifier.sent(1);
        assert_eq!(verifier.read(0, Some(&value(0)), &VALUES), Some(0));
        verifier.acknowledged(0);
        verifier.acknowledged(1);
        assert_eq!((verifier.open.len(), verifier.found().unread, verifier.found().lost), (1, 1, 0));
    }
}
