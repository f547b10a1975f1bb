//! Picks the oldest or the newest records of many partitions, and tells which offsets are still worth reading.
//!
//! Each pass reads a window of offsets from each partition. A partition drops out when one of its records lies beyond
//! all that are kept, because its further records would too. So a page needs few records of each partition.

use super::data::Decoders;
use base::SortedMap;
use client::records::Record;
use serde_json::Value;
use std::ops::Range;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

pub(super) struct Wish {
    pub direction: Direction,
    pub limit: usize,
    /// In lower case.
    pub filter: String,
    pub decoders: Decoders,
    pub field_bytes_max: usize,
}

/// The order of a page. It keeps the order of each partition, whatever the timestamps are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    time: i64,
    offset: i64,
    partition: i32,
}

struct Lane {
    unread: Range<i64>,
    /// The first offset that was read, and has found no room.
    dropped: Option<i64>,
    /// The bounds for the time of the next rank.
    time_min: i64,
    time_max: i64,
    /// The time of the first record of this pass.
    first_time: Option<i64>,
}

pub(super) struct Selection {
    wish: Wish,
    lanes: SortedMap<i32, Lane>,
    kept: SortedMap<Rank, Value>,
}

impl Selection {
    pub fn new(wish: Wish, ranges: SortedMap<i32, Range<i64>>) -> Selection {
        let lane = |unread| Lane { unread, dropped: None, time_min: i64::MIN, time_max: i64::MAX, first_time: None };
        let lanes = ranges.into_iter().map(|(partition, range)| (partition, lane(range))).collect();
        Selection { wish, lanes, kept: SortedMap::new() }
    }

    /// What the next pass reads: at most `width` offsets of each partition that has not dropped out.
    pub fn windows(&self, width: i64) -> Vec<(i32, Range<i64>)> {
        let open = self.lanes.iter().filter(|(_, lane)| lane.dropped.is_none() && !lane.unread.is_empty());
        let window = |&Range { start, end }: &Range<i64>| match self.wish.direction {
            Direction::Forward => start..end.min(start.saturating_add(width)),
            Direction::Backward => start.max(end.saturating_sub(width))..end,
        };
        open.map(|(partition, lane)| (*partition, window(&lane.unread))).collect()
    }

    /// Takes the records of each window in the order of their offsets.
    pub fn offer(&mut self, record: &Record) {
        let lane = self.lane(record.partition);
        let time = record.timestamp.clamp(lane.time_min, lane.time_max);
        lane.time_min = time;
        lane.first_time.get_or_insert(time);
        let rank = Rank { time, offset: record.offset, partition: record.partition };
        let is_forward = self.wish.direction == Direction::Forward;
        let worst = if is_forward { self.kept.keys().next_back() } else { self.kept.keys().next() };
        let worst = worst.copied().filter(|_| self.kept.len() == self.wish.limit);
        if worst.is_some_and(|worst| (rank > worst) == is_forward) {
            self.drop_out(rank);
        } else if let decoded = self.wish.decoders.decode(record)
            && decoded.contains(&self.wish.filter)
        {
            self.kept.insert(rank, decoded.show(self.wish.field_bytes_max));
            worst.into_iter().for_each(|worst| self.drop_out(worst));
        }
        debug_assert!(self.kept.len() <= self.wish.limit);
    }

    /// Ends the pass of a partition. All records in `read` were offered.
    pub fn on_read(&mut self, partition: i32, read: Range<i64>) {
        let direction = self.wish.direction;
        let lane = self.lane(partition);
        if direction == Direction::Forward {
            lane.unread.start = read.end;
        } else {
            lane.unread.end = read.start;
            lane.time_min = i64::MIN;
            lane.time_max = lane.first_time.take().unwrap_or(lane.time_max);
        }
    }

    /// The offset at which the next page begins in each partition. Call this after a forward scan.
    pub fn next_offsets(&self) -> impl Iterator<Item = (i32, i64)> {
        self.lanes.iter().map(|(partition, lane)| (*partition, lane.dropped.unwrap_or(lane.unread.start)))
    }

    /// The oldest comes first.
    pub fn into_records(self) -> Vec<Value> {
        self.kept.into_values().collect()
    }

    fn drop_out(&mut self, rank: Rank) {
        self.kept.remove(&rank);
        let lane = self.lane(rank.partition);
        lane.dropped = Some(rank.offset.min(lane.dropped.unwrap_or(i64::MAX)));
    }

    fn lane(&mut self, partition: i32) -> &mut Lane {
        self.lanes.get_mut(&partition).expect("the partition had a window")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: i64 = 60;

    /// Three partitions with gaps. Every second record has a value.
    fn records(timestamp: fn(i64) -> i64) -> Vec<Record> {
        let record = |number: i64| Record {
            topic: "t".into(),
            partition: (number % 3) as i32,
            offset: number / 3,
            timestamp: timestamp(number),
            key: None,
            value: (number % 2 == 0).then(|| "Match".into()),
            headers: Vec::new(),
        };
        (0..3 * END).filter(|number| number % 7 > 1).map(record).collect()
    }

    fn select(all: &[Record], direction: Direction, starts: &[(i32, i64)]) -> Selection {
        let wish =
            Wish { direction, limit: 5, filter: "match".into(), decoders: Decoders::default(), field_bytes_max: 9 };
        let mut selection = Selection::new(wish, starts.iter().map(|&(index, start)| (index, start..END)).collect());
        for width in 1..END {
            for (partition, window) in selection.windows(width) {
                let inside = all.iter().filter(|it| it.partition == partition && window.contains(&it.offset));
                inside.for_each(|record| selection.offer(record));
                selection.on_read(partition, window);
            }
        }
        selection
    }

    fn all_pages(all: &[Record]) -> Vec<Value> {
        let mut starts = vec![(0, 0), (1, 0), (2, 0)];
        let mut found = Vec::new();
        for _ in 0..END {
            let page = select(all, Direction::Forward, &starts);
            starts = page.next_offsets().collect();
            found.extend(page.into_records());
        }
        found
    }

    fn matches(all: &[Record]) -> Vec<Value> {
        all.iter()
            .filter(|record| record.value.is_some())
            .map(|record| Decoders::default().decode(record).show(9))
            .collect()
    }

    #[test]
    fn pages_merge_partitions_by_time() {
        let all = records(|number| number);
        assert_eq!(all_pages(&all), matches(&all));
        let newest = select(&all, Direction::Backward, &[(0, 0), (1, 0), (2, 0)]);
        assert!(newest.lanes.values().all(|lane| lane.unread.end > END / 2), "it reads only the ends");
        assert_eq!(newest.into_records(), matches(&all).last_chunk::<5>().unwrap());
    }

    #[test]
    fn disordered_timestamps_lose_and_repeat_nothing() {
        let mut all = records(|number| number * 37 % 23);
        all.sort_by_key(|record| record.partition);
        let mut found = all_pages(&all);
        found.sort_by_key(|record| record["partition"].as_i64());
        assert_eq!(found, matches(&all));
        assert_eq!(select(&all, Direction::Backward, &[(2, 0)]).into_records(), found.last_chunk::<5>().unwrap());
    }
}
