//! Where the next page begins in each partition, also in those whose leader does not answer.

use base::SortedMap;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// By partition.
pub(super) type Offsets = SortedMap<i32, i64>;

/// These two stand for offsets that only the leader knows.
pub(super) const AT_END: i64 = i64::MAX;
pub(super) const AT_TIME: i64 = -1;

#[derive(Deserialize, Serialize)]
pub(super) struct Bookmark {
    pub topic_id: String,
    pub partition: Option<i32>,
    /// The time that the user has chosen, or else that of the first page.
    pub time: i64,
    /// A partition that is missing here begins at its start.
    next: Offsets,
}

impl Bookmark {
    pub fn new(topic_id: String, partition: Option<i32>, time: i64, next: Offsets) -> Bookmark {
        Bookmark { topic_id, partition, time, next }
    }

    pub fn is_at_time(&self, partition: i32) -> bool {
        self.next.get(&partition) == Some(&AT_TIME)
    }

    pub fn move_to(&mut self, offsets: Offsets) {
        self.next.extend(offsets);
        self.next.retain(|_, offset| *offset != 0);
    }

    /// Leaves out the partitions whose position or end is unknown.
    pub fn unread(&self, ends: &Offsets) -> SortedMap<i32, Range<i64>> {
        let known = ends.iter().filter(|(index, _)| !self.is_at_time(**index));
        known.map(|(index, end)| (*index, self.next.get(index).map_or(0, |next| *next.min(end))..*end)).collect()
    }

    /// An end that is still unknown becomes the time. A later end would skip the records in between.
    pub fn into_cursor(mut self) -> String {
        self.next.values_mut().filter(|offset| **offset == AT_END).for_each(|offset| *offset = AT_TIME);
        serde_json::to_string(&self).expect("it has only plain data")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_partition_goes_on_at_the_time() {
        for first in [AT_END, AT_TIME] {
            let mut bookmark = Bookmark::new("id".into(), None, 77, [(0, first), (1, first)].into());
            bookmark.move_to([(0, 5)].into());
            let mut bookmark: Bookmark = serde_json::from_str(&bookmark.into_cursor()).unwrap();
            assert!(bookmark.is_at_time(1) && bookmark.time == 77);
            let ends = [(0, 9), (1, 9)].into();
            assert_eq!(bookmark.unread(&ends), [(0, 5..9)].into());
            bookmark.move_to([(1, 3)].into());
            assert_eq!(bookmark.unread(&ends), [(0, 5..9), (1, 3..9)].into());
        }
    }
}
