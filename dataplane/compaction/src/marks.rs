//! One bit for each record of a scan, by the record's number in the scan.

pub(crate) struct Marks {
    words: Vec<u64>,
}

impl Marks {
    /// Returns the bytes that the marks of so many records take.
    pub(crate) fn bytes_for(records: u64) -> u64 {
        records.div_ceil(64) * 8
    }

    pub(crate) fn new(records: u64) -> Marks {
        Marks { words: vec![0; records.div_ceil(64) as usize] }
    }

    /// Marks a record. The marks grow if they were made for fewer records.
    pub(crate) fn set(&mut self, record: u64) {
        let word = (record / 64) as usize;
        if word >= self.words.len() {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= 1 << (record % 64);
    }

    pub(crate) fn is_set(&self, record: u64) -> bool {
        self.words.get((record / 64) as usize).is_some_and(|word| word >> (record % 64) & 1 == 1)
    }

    /// Removes all marks. They are then made for no records.
    pub(crate) fn clear(&mut self) {
        self.words.clear();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.words.len() * 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_marked_records_are_set_also_behind_the_first_size() {
        let mut marks = Marks::new(65);
        assert_eq!(marks.bytes() as u64, Marks::bytes_for(65));
        [0, 63, 64, 1000].into_iter().for_each(|record| marks.set(record));
        assert_eq!((0..2000).filter(|record| marks.is_set(*record)).collect::<Vec<_>>(), [0, 63, 64, 1000]);
        marks.clear();
        assert!(!marks.is_set(0));
    }
}
