//! The packs of the partitions whose records live about equally long, and when small ones are merged (README.md,
//! "Small packs").
//!
//! Each pack of a series has a position. The final packs come first, and their positions are their numbers. The small
//! packs follow. A merge changes only the positions of those.

use super::keys::{PackName, RunId, small_folder};
use super::marks::Marks;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A pack with fewer bytes of batches is small, and is merged later.
const FINAL_BYTES_MIN: u64 = 1 << 20;
/// So many small packs of one level become one of the next.
const PACKS_PER_MERGE: usize = 16;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Series {
    /// The number of the next final pack.
    pub next_pack: u64,
    /// Each run has written the final packs from its number on. Ascending.
    runs: Vec<(u64, RunId)>,
    /// Their offsets are the numbers of the final packs.
    pub marks: Marks,
    /// Their levels never rise from one to the next.
    #[serde(default)]
    small: Vec<SmallPack>,
    #[serde(default)]
    next_small: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct SmallPack {
    number: u64,
    run: RunId,
    bytes: u64,
    /// How often its batches were merged.
    level: u8,
}

/// The last small packs of a series become one pack.
pub(crate) struct Merge {
    pub positions: Range<u64>,
    is_final: bool,
}

impl Merge {
    /// Where the content of a position is afterwards.
    pub fn moved(&self, position: u64) -> u64 {
        match position.checked_sub(self.positions.end) {
            Some(beyond) => self.positions.start + 1 + beyond,
            None => position.min(self.positions.start),
        }
    }
}

impl Series {
    pub fn next_position(&self) -> u64 {
        self.next_pack + self.small.len() as u64
    }

    /// `name` is that of the series.
    pub fn key(&self, name: &str, position: u64) -> Option<String> {
        let Some(index) = position.checked_sub(self.next_pack) else {
            return Some(PackName { folder: name, number: position, run: self.run_of(position)? }.key());
        };
        let pack = self.small.get(usize::try_from(index).ok()?)?;
        Some(PackName { folder: &small_folder(name), number: pack.number, run: pack.run }.key())
    }

    /// The writer of a final pack.
    pub fn run_of(&self, number: u64) -> Option<RunId> {
        let index = self.runs.partition_point(|(first, _)| *first <= number).checked_sub(1)?;
        (number < self.next_pack).then_some(self.runs[index].1)
    }

    pub fn position_of_small(&self, pack: &PackName<'_>) -> Option<u64> {
        let index = self.small.iter().position(|it| it.number == pack.number && it.run == pack.run)?;
        Some(self.next_pack + index as u64)
    }

    /// Whether neither this point nor a later one can name the small pack.
    pub fn has_dropped_small(&self, pack: &PackName<'_>) -> bool {
        pack.number < self.next_small && self.position_of_small(pack).is_none()
    }

    /// What has to be merged before a pack with so many bytes is added.
    pub fn due_merge(&self, bytes: u64) -> Option<Merge> {
        let last = self.small.last()?;
        let end = self.next_position();
        if bytes >= FINAL_BYTES_MIN || self.small.iter().map(|pack| pack.bytes).sum::<u64>() >= FINAL_BYTES_MIN {
            return Some(Merge { positions: self.next_pack..end, is_final: true });
        }
        let alike = self.small.iter().rev().take_while(|pack| pack.level == last.level).count();
        (alike >= PACKS_PER_MERGE).then(|| Merge { positions: end - alike as u64..end, is_final: false })
    }

    /// The new pack of this run gets the first position of the merge.
    pub fn merge(&mut self, merge: &Merge, run: RunId) {
        let merged = self.small.split_off((merge.positions.start - self.next_pack) as usize);
        let bytes = merged.iter().map(|pack| pack.bytes).sum();
        match merge.is_final {
            true => self.add_final(run, bytes),
            false => self.add_small(run, bytes, merged[0].level.saturating_add(1)),
        }
    }

    /// Returns the position of a new pack of this run. No merge may be due.
    pub fn add_pack(&mut self, run: RunId, bytes: u64) -> u64 {
        let position = self.next_position();
        match bytes >= FINAL_BYTES_MIN {
            true => self.add_final(run, bytes),
            false => self.add_small(run, bytes, 0),
        }
        position
    }

    /// Forgets the packs before this position.
    pub fn trim(&mut self, first: u64) {
        let dropped = first.min(self.next_position()).saturating_sub(self.next_pack);
        // The other small packs keep their positions, so no final pack gets these numbers.
        self.small.drain(..dropped as usize);
        self.next_pack += dropped;
        self.runs.drain(..self.runs.partition_point(|(number, _)| *number <= first).saturating_sub(1));
        if first < self.next_pack { self.marks.trim(first as i64) } else { self.marks.clear() }
    }

    fn add_final(&mut self, run: RunId, bytes: u64) {
        assert!(self.small.is_empty(), "the small packs are merged before a final one");
        let number = self.next_pack;
        if self.runs.last().is_none_or(|(_, last)| *last != run) {
            self.runs.push((number, run));
        }
        self.marks.add(number as i64, number, bytes);
        self.next_pack += 1;
    }

    fn add_small(&mut self, run: RunId, bytes: u64, level: u8) {
        self.small.push(SmallPack { number: self.next_small, run, bytes, level });
        self.next_small += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packs_and_the_rewritten_bytes_follow_the_new_bytes() {
        const POINTS: u64 = 100_000;
        for bytes in [70, 5000, 300_000, 2 << 20] {
            let mut series = Series::default();
            let mut rewritten = 0;
            for point in 1..=POINTS {
                while let Some(merge) = series.due_merge(bytes) {
                    let merged = series.small.iter().rev().take(merge.positions.clone().count());
                    rewritten += merged.map(|pack| pack.bytes).sum::<u64>();
                    series.merge(&merge, RunId(1));
                }
                series.add_pack(RunId(1), bytes);
                assert!(series.next_position() <= 50 + point * bytes / FINAL_BYTES_MIN, "{bytes} at {point}");
            }
            assert!(rewritten <= 4 * POINTS * bytes, "{rewritten} for {bytes}");
        }
    }
}
