//! How far a log of the source was read, and its transactions that are not settled.

use base::SortedMap;
use batch::{BatchView, EndTransaction};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Log {
    /// The offset after the last batch that was read.
    pub end: i64,
    /// The leader epoch of that batch.
    pub epoch: Option<i32>,
    /// What tells that batch from another one at its offsets, while the log has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<LastBatch>,
    /// In the order of their first offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Part>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    crc: u32,
    max_timestamp: i64,
}

/// The batches of one transaction in one log. It is listed while it is open, or committed too late for the point.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Part {
    pub producer: i64,
    /// That of its last batch.
    pub epoch: i16,
    pub first: i64,
    /// The marker that commits it.
    pub marker: Option<Marker>,
    /// It belongs to the point, because a marker in another log has committed its transaction.
    pub included: bool,
    /// In a log of `__consumer_offsets`, the offsets that it commits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<Commit>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    pub offset: i64,
    pub epoch: i16,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct CommitKey {
    pub group: String,
    pub topic: String,
    pub partition: i32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Commit {
    pub key: CommitKey,
    pub value: GroupOffset,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupOffset {
    pub offset: i64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
    /// The offset of its record in `__consumer_offsets`. Of two commits, the later record counts.
    pub record: i64,
}

/// The producer, the first offset and the offset of the marker of an aborted part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Aborted(pub i64, pub i64, pub i64);

/// The producers with commits that were settled since the last restore point.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settled(pub SortedMap<i64, SettledProducer>);

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SettledProducer {
    /// The epoch of its last transaction that had an epoch of its own.
    pub epoch: Option<i16>,
    /// Several of its transactions may have one epoch, as with `transaction.version` 1.
    pub shares_epochs: bool,
}

/// How a part has left the list.
pub(crate) enum Ended {
    Aborted(Aborted),
    Committed(Part),
}

impl Part {
    /// The offset of its marker, if that has not raised the epoch. Then nothing in the logs names its transaction.
    pub fn anonymous_marker(&self) -> Option<i64> {
        self.marker.filter(|marker| marker.epoch <= self.epoch).map(|marker| marker.offset)
    }
}

impl Settled {
    fn add(&mut self, part: &Part) {
        let producer = self.0.entry(part.producer).or_default();
        match part.anonymous_marker() {
            Some(_) => producer.shares_epochs = true,
            None => producer.epoch = producer.epoch.max(Some(part.epoch)),
        }
    }
}

impl Log {
    pub fn at(start: i64) -> Log {
        Log { end: start, ..Log::default() }
    }

    /// Moves over a batch. `marker` is its content if it ends a transaction. A commit before `horizon` is settled at once.
    pub fn pass(
        &mut self,
        batch: &BatchView<'_>,
        marker: Option<EndTransaction>,
        horizon: i64,
        settled: &mut Settled,
    ) -> Option<Ended> {
        self.end = batch.next_offset().0;
        self.epoch = Some(batch.partition_leader_epoch().0).filter(|epoch| *epoch >= 0);
        self.last = Some(LastBatch { crc: batch.crc(), max_timestamp: batch.max_timestamp().0 });
        if !batch.is_transactional() || batch.records_count() == 0 {
            return None;
        }
        let header = batch.header();
        let producer = header.producer_id.0;
        let epoch = header.producer_epoch.0;
        let offset = header.base_offset.0;
        let open = self.parts.iter().rposition(|part| part.producer == producer && part.marker.is_none());
        if !batch.is_control() {
            match open {
                Some(index) => self.parts[index].epoch = epoch,
                None => {
                    let commits = Vec::new();
                    self.parts.push(Part { producer, epoch, first: offset, marker: None, included: false, commits });
                }
            }
            return None;
        }
        let index = open?;
        if !marker?.committed {
            return Some(Ended::Aborted(Aborted(producer, self.parts.remove(index).first, offset)));
        }
        self.parts[index].marker = Some(Marker { offset, epoch });
        if offset >= horizon && !self.parts[index].included {
            return None;
        }
        let part = self.parts.remove(index);
        settled.add(&part);
        Some(Ended::Committed(part))
    }

    /// Whether the source no longer has the log that was read. `batch` is the first one from the last offset on.
    ///
    /// Compaction may remove the last batch or some of its records, and then nothing tells. It may also change the
    /// header of a batch that it leaves whole, but not its timestamps.
    pub fn differs(&self, batch: &BatchView<'_>, is_compacted: bool) -> bool {
        let Some(last) = self.last else { return false };
        if !is_compacted {
            return batch.next_offset().0 != self.end || batch.crc() != last.crc;
        }
        let is_whole = batch.records_count() > batch.last_offset_delta();
        batch.base_offset().0 < self.end
            && (batch.next_offset().0 != self.end || is_whole && batch.max_timestamp().0 != last.max_timestamp)
    }

    /// Lets go of the offsets before `start`, which may lie beyond the end.
    pub fn trim(&mut self, start: i64) {
        if start >= self.end {
            self.end = start;
            self.last = None;
        }
    }

    /// Settles the listed commits before `horizon`, and returns their parts.
    pub fn settle(&mut self, horizon: i64, settled: &mut Settled) -> Vec<Part> {
        let is_old = |part: &mut Part| part.marker.is_some_and(|marker| marker.offset < horizon);
        self.parts.extract_if(.., is_old).inspect(|part| settled.add(part)).collect()
    }

    pub fn open_part(&mut self, producer: i64) -> Option<&mut Part> {
        self.parts.iter_mut().rfind(|part| part.producer == producer && part.marker.is_none())
    }
}
