//! A thin map from the offsets of a log to the packs that hold them. It keeps the size of a point independent of the
//! number of packs.

use serde::{Deserialize, Serialize};

/// With so many, a log holds on to about a quarter more packs than it needs.
const MARKS_MAX: usize = 8;

/// The offsets from the first number on lie in the packs from the second on. The third counts the bytes before them.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Mark(i64, u64, u64);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// Ascending.
    marks: Vec<Mark>,
    last_pack: u64,
    /// All that was added, also before the first mark.
    bytes: u64,
}

impl Marks {
    pub fn add(&mut self, offset: i64, pack: u64, bytes: u64) {
        if self.marks.is_empty() || self.last_pack != pack {
            self.marks.push(Mark(offset, pack, self.bytes));
        }
        if self.marks.len() > MARKS_MAX {
            let gap_without = |index: &usize| self.marks[index + 1].1.saturating_sub(self.marks[index - 1].1);
            let least_needed = (1..self.marks.len() - 1).min_by_key(gap_without).expect("there are several marks");
            self.marks.remove(least_needed);
        }
        self.last_pack = pack;
        self.bytes += bytes;
    }

    /// Forgets what only the offsets before `start` need.
    pub fn trim(&mut self, start: i64) {
        self.marks.drain(..self.index_of(start));
    }

    /// Follows a merge of packs. `moved` keeps their order.
    pub fn move_packs(&mut self, moved: impl Fn(u64) -> u64) {
        self.marks.iter_mut().for_each(|mark| mark.1 = moved(mark.1));
        self.marks.dedup_by_key(|mark| mark.1);
        self.last_pack = moved(self.last_pack);
    }

    pub fn clear(&mut self) {
        self.marks.clear();
    }

    pub fn first_pack(&self) -> Option<u64> {
        self.marks.first().map(|mark| mark.1)
    }

    /// The first and the last pack to read for the offsets from this one on.
    pub fn packs_from(&self, offset: i64) -> Option<(u64, u64)> {
        self.marks.get(self.index_of(offset)).map(|mark| (mark.1, self.last_pack))
    }

    /// The bytes from the last mark that is not after this offset.
    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.marks.get(self.index_of(offset)).map_or(0, |mark| self.bytes.saturating_sub(mark.2))
    }

    fn index_of(&self, offset: i64) -> usize {
        self.marks.partition_point(|mark| mark.0 <= offset).saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sliding_log_keeps_all_its_packs_and_few_more() {
        const WINDOW: u64 = 1000;
        let mut marks = Marks::default();
        for pack in 0..10 * WINDOW {
            marks.add(pack as i64 * 10, pack, 100);
            let needed = pack.saturating_sub(WINDOW);
            marks.trim(needed as i64 * 10 + 5);
            let first = marks.first_pack().unwrap();
            assert!(first <= needed && needed - first <= WINDOW * 2 / 5, "{first} for {needed}");
            assert_eq!(marks.bytes_from(0), (pack - first + 1) * 100);
            assert!(marks.marks.len() <= MARKS_MAX);
        }
    }
}
