//! Decides which of the latest transactions belong to a restore point (README.md, "Transactions"). It does no I/O.
//!
//! The cut starts with all transactions that are known to be whole. A transaction depends on another if it has read that
//! one's records, or has committed a later offset for the same group and partition. The cut drops each transaction that
//! depends on an absent one, and repeats that until nothing changes.

use super::snapshots::Snapshots;
use crate::format::log::{CommitKey, Part, Settled};
use base::{SortedMap, SortedSet};
use client::TopicPartition;

/// The listed parts of a log. Its index is that in the snapshots.
pub(super) struct LogParts<'a> {
    pub name: &'a TopicPartition,
    pub parts: &'a [Part],
}

pub(super) struct Cut<'a> {
    snapshots: &'a Snapshots,
    producers: SortedMap<i64, Producer>,
    /// The producers whose last transactions may be restored in part.
    pub doubtful: SortedSet<i64>,
}

struct Producer {
    /// For transactions with epochs of their own: the last that must be included, the last that is whole, and the last
    /// that is included.
    settled_epoch: Option<i16>,
    whole_epoch: Option<i16>,
    epoch: Option<i16>,
    shares_epochs: bool,
    /// For other transactions: the windows in which none of them was ending. The last one is the producer's cut.
    calm_windows: Vec<usize>,
}

impl<'a> Cut<'a> {
    /// All commits before the horizon of the snapshots must have moved from the parts to `settled`.
    pub fn find(logs: &[LogParts<'_>], snapshots: &'a Snapshots, settled: &Settled) -> Cut<'a> {
        let parts = || logs.iter().enumerate().flat_map(|(log, it)| it.parts.iter().map(move |part| (log, part)));
        let mut producers: SortedMap<i64, Producer> = SortedMap::new();
        for (_, part) in parts() {
            producers.entry(part.producer).or_insert_with(|| {
                let known = settled.0.get(&part.producer).copied().unwrap_or_default();
                let windows = 0..snapshots.windows.len();
                let is_calm = |window: &usize| {
                    snapshots.visible.contains(&part.producer)
                        && !snapshots.windows[*window].ending.contains(&part.producer)
                };
                Producer {
                    settled_epoch: known.epoch,
                    whole_epoch: known.epoch,
                    epoch: known.epoch,
                    shares_epochs: known.shares_epochs,
                    calm_windows: windows.filter(is_calm).collect(),
                }
            });
        }
        for (log, part) in parts() {
            let producer = producers.get_mut(&part.producer).expect("it was added above");
            if let Some(marker) = part.anonymous_marker() {
                producer.shares_epochs = true;
                let windows = &snapshots.windows;
                producer
                    .calm_windows
                    .retain(|it| !(windows[*it].before[log]..windows[*it].after[log]).contains(&marker));
            } else if part.marker.is_some_and(|marker| marker.offset < snapshots.last()[log]) {
                producer.whole_epoch = producer.whole_epoch.max(Some(part.epoch));
                producer.epoch = producer.whole_epoch;
            }
        }
        let mut cut = Cut { snapshots, producers, doubtful: SortedSet::new() };
        while cut.take_out_dependents(logs) {}
        for (log, part) in parts() {
            let producer = &cut.producers[&part.producer];
            if producer.shares_epochs && producer.calm_windows.is_empty() && !cut.includes(log, part) {
                cut.doubtful.insert(part.producer);
            }
        }
        cut
    }

    pub fn includes(&self, log: usize, part: &Part) -> bool {
        let producer = &self.producers[&part.producer];
        match (part.anonymous_marker(), producer.calm_windows.last()) {
            _ if part.included => true,
            (Some(marker), Some(window)) => marker < self.snapshots.windows[*window].before[log],
            (Some(marker), None) => marker < self.snapshots.last()[log],
            (None, _) if part.marker.is_some() => Some(part.epoch) <= producer.epoch,
            // Its marker is on the way.
            (None, _) => Some(part.epoch) == producer.whole_epoch && producer.epoch == producer.whole_epoch,
        }
    }

    /// Returns whether it has taken a transaction out.
    fn take_out_dependents(&mut self, logs: &[LogParts<'_>]) -> bool {
        let mut first_offsets_left_out: SortedMap<(&str, i32), i64> = SortedMap::new();
        let mut first_records_left_out: SortedMap<&CommitKey, i64> = SortedMap::new();
        for (log, LogParts { name, parts }) in logs.iter().enumerate() {
            for part in parts.iter().filter(|part| part.marker.is_some() && !self.includes(log, part)) {
                first_offsets_left_out.entry((&name.topic, name.partition)).or_insert(part.first);
                for commit in &part.commits {
                    let first = first_records_left_out.entry(&commit.key).or_insert(commit.value.record);
                    *first = commit.value.record.min(*first);
                }
            }
        }
        let mut has_changed = false;
        for (log, LogParts { parts, .. }) in logs.iter().enumerate() {
            for part in *parts {
                let is_dependent = part.commits.iter().any(|commit| {
                    let input = first_offsets_left_out.get(&(commit.key.topic.as_str(), commit.key.partition));
                    input.is_some_and(|first| *first < commit.value.offset)
                        || first_records_left_out.get(&commit.key).is_some_and(|first| *first < commit.value.record)
                });
                if is_dependent && !part.included && self.includes(log, part) {
                    has_changed |= self.take_out(log, part);
                }
            }
        }
        has_changed
    }

    /// Takes out the transaction of this part and the later ones of its producer. Returns false if that is too late.
    fn take_out(&mut self, log: usize, part: &Part) -> bool {
        let producer = self.producers.get_mut(&part.producer).expect("each part has its producer");
        match part.anonymous_marker() {
            Some(marker) => {
                let windows = &self.snapshots.windows;
                let earlier = producer.calm_windows.partition_point(|it| windows[*it].before[log] <= marker);
                if earlier > 0 {
                    producer.calm_windows.truncate(earlier);
                    return true;
                }
            }
            None if Some(part.epoch) > producer.settled_epoch => {
                producer.epoch = part.epoch.checked_sub(1);
                return true;
            }
            None => {}
        }
        self.doubtful.insert(part.producer);
        false
    }
}

#[cfg(test)]
mod tests;
