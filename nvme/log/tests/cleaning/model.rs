//! A model of a compacted log: a list of decoded batches, and a pass over it. It shares no code with the cleaner.
//! `kafka.rs` proves that the model's passes are those of Apache Kafka.

use super::harness::Tally;
use base::*;
use base::{SortedMap, SortedSet};
use batch::{Attributes, BatchHeader, BatchView, Batches, Codec, ControlKind, NO_TIMESTAMP, Records, inflate};
use pollux_nvme_log::{CleanableRange, LogSlot, Partition, Store};
use std::rc::Rc;
use std::time::Duration;

#[derive(Debug, PartialEq, Eq)]
struct Record {
    offset: Offset,
    timestamp: WallMillis,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// All that a consumer can learn from a batch. Size and CRC are 0, because they depend on the compressor.
#[derive(Clone, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    records: Vec<Rc<Record>>,
}

impl Batch {
    fn decode(view: BatchView<'_>) -> Batch {
        view.check().expect("the CRC and the counts are right");
        let header = BatchHeader { size: 0, crc: 0, ..view.header() };
        let body = match view.codec().expect("a known codec") {
            Codec::None => view.body().to_vec(),
            codec => inflate(codec, view.body(), 64 << 20).expect("the records inflate"),
        };
        let records = Records::new(&body, header.records_count).map(|record| {
            let record = record.expect("a good record");
            Rc::new(Record {
                offset: Offset(header.base_offset.0 + i64::from(record.offset_delta)),
                timestamp: match header.attributes.timestamp_type() {
                    TimestampType::CreateTime => WallMillis(header.base_timestamp.0 + record.timestamp_delta),
                    TimestampType::LogAppendTime => header.max_timestamp,
                },
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                headers: record.headers().map(|header| (header.key.to_vec(), header.value.map(Vec::from))).collect(),
            })
        });
        Batch { header, records: records.collect() }
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub fn delete_horizon(&self) -> Option<WallMillis> {
        self.header.attributes.has_delete_horizon().then_some(self.header.base_timestamp)
    }

    fn is_control(&self) -> bool {
        self.header.attributes.is_control()
    }

    fn is_abort_marker(&self) -> bool {
        let is_abort = |marker: &Rc<Record>| marker.key.as_deref() == Some(&ControlKind::Abort.key());
        self.is_control() && self.records.first().is_some_and(is_abort)
    }

    fn is_transactional_data(&self) -> bool {
        self.header.attributes.is_transactional() && !self.is_control()
    }

    /// The batch with only these records.
    fn with(&self, records: Vec<Rc<Record>>, horizon: Option<WallMillis>) -> Batch {
        let mut header = BatchHeader { records_count: records.len() as i32, ..self.header };
        if let Some(first) = records.first() {
            header.attributes = header.attributes.with_delete_horizon(horizon.is_some());
            header.base_timestamp = horizon.unwrap_or(first.timestamp);
            header.max_timestamp = records.iter().map(|record| record.timestamp).fold(NO_TIMESTAMP, WallMillis::max);
        } else {
            header.attributes = Attributes::with_codec(header.attributes, Codec::None).with_delete_horizon(false);
            header.base_timestamp = NO_TIMESTAMP;
        }
        Batch { header, records }
    }
}

/// Leaves out the values, which may be large.
impl std::fmt::Debug for Batch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:?} with", self.header)?;
        for record in &self.records {
            let key = record.key.as_ref().map(|key| String::from_utf8_lossy(&key[key.len().saturating_sub(8)..]));
            write!(formatter, " [{}: {key:?}, {:?} bytes]", record.offset, record.value.as_ref().map(Vec::len))?;
        }
        Ok(())
    }
}

pub fn decode(bytes: &[u8]) -> Vec<Rc<Batch>> {
    let mut views = Batches::new(bytes);
    let batches = views.by_ref().map(|view| Rc::new(Batch::decode(view.expect("a batch")))).collect();
    assert!(views.rest().is_empty(), "the last batch is complete");
    batches
}

/// Describes the first batch in which two lists differ.
pub fn difference(found: &[Rc<Batch>], expected: &[Rc<Batch>]) -> Option<String> {
    let index = (0..found.len().max(expected.len())).find(|index| found.get(*index) != expected.get(*index))?;
    Some(format!("batch {index} is\n  {:?}, not\n  {:?}", found.get(index), expected.get(index)))
}

/// What a pass knows when it begins.
pub struct PassInputs {
    /// The base offset of the first segment.
    first_kept: Offset,
    log_start: Offset,
    first_dirty: Offset,
    time: WallMillis,
    delete_retention: Duration,
    high_watermark: Offset,
    /// For each producer its epoch, and the last offset of its last batch of data in that epoch.
    producers: SortedMap<ProducerId, (ProducerEpoch, Option<Offset>)>,
}

impl PassInputs {
    pub fn new(log: &Partition, range: &CleanableRange, time: WallMillis, delete_retention: Duration) -> PassInputs {
        let producers = log.producers().iter();
        PassInputs {
            first_kept: log.segments().next().expect("a log has a segment").0.base,
            log_start: log.log_start(),
            first_dirty: range.first_dirty,
            time,
            delete_retention,
            high_watermark: log.high_watermark(),
            producers: producers
                .map(|state| (state.id, (state.epoch, state.batches.last().map(|batch| batch.last_offset))))
                .collect(),
        }
    }

    /// Returns why a batch stays when it has lost all records, if it does.
    fn reason_to_keep_empty(&self, batch: &Batch) -> Option<&'static str> {
        let header = &batch.header;
        match self.producers.get(&header.producer_id) {
            Some((_, Some(last))) if *last == header.last_offset() => Some("empty batches for a producer's sequence"),
            Some((epoch, None)) if batch.is_control() && *epoch == header.producer_epoch => {
                Some("empty markers for a producer's epoch")
            }
            _ => (header.next_offset() == self.high_watermark).then_some("empty batches at the high watermark"),
        }
    }
}

#[derive(Clone, Default)]
pub struct ModelLog {
    /// May begin below the log start.
    batches: Vec<Rc<Batch>>,
    /// All transaction markers, also those that a pass has removed.
    markers: Vec<Rc<Batch>>,
    start: Offset,
    end: Offset,
    dirty: Offset,
}

impl ModelLog {
    /// The log start, the first dirty offset, and the end.
    pub fn offsets(&self) -> [Offset; 3] {
        [self.start, self.dirty, self.end]
    }

    /// The batches from the one that contains the offset, or follows it.
    pub fn batches_from(&self, offset: Offset) -> &[Rc<Batch>] {
        &self.batches[self.batches.partition_point(|batch| batch.header.last_offset() < offset)..]
    }

    pub fn visible(&self) -> &[Rc<Batch>] {
        self.batches_from(self.start)
    }

    /// The base offsets of the transactional batches below the log start. They decide whether a pass keeps a marker.
    pub fn hidden_transactional_data(&self) -> Vec<Offset> {
        let hidden = &self.batches[..self.batches.len() - self.visible().len()];
        hidden.iter().filter(|batch| batch.is_transactional_data()).map(|batch| batch.header.base_offset).collect()
    }

    pub fn append(&mut self, bytes: &[u8]) {
        for batch in decode(bytes) {
            self.end = batch.header.next_offset();
            self.markers.extend(batch.is_control().then(|| batch.clone()));
            self.batches.push(batch);
        }
    }

    pub fn move_start(&mut self, to: Offset) {
        (self.start, self.dirty) = (to, self.dirty.max(to));
    }

    pub fn truncate(&mut self, to: Offset) {
        self.batches.retain(|batch| batch.header.last_offset() < to);
        self.markers.retain(|marker| marker.header.last_offset() < to);
        (self.end, self.dirty) = (to, self.dirty.min(to));
    }

    /// The base offsets of the batches whose transaction was aborted by a marker at `start` or later.
    fn aborted(&self, start: Offset) -> SortedSet<Offset> {
        let is_aborted = |header: &&BatchHeader| {
            let mut later = self.markers.iter().filter(|marker| marker.header.base_offset > header.base_offset);
            let marker = later.find(|marker| marker.header.producer_id == header.producer_id);
            marker.is_some_and(|marker| marker.is_abort_marker() && marker.header.base_offset >= start)
        };
        let data = self.batches.iter().filter(|batch| batch.is_transactional_data()).map(|batch| &batch.header);
        data.filter(is_aborted).map(|header| header.base_offset).collect()
    }

    /// Returns a batch about whose transaction the store would tell consumers something wrong.
    pub fn misjudged_transaction(&self, store: &Store, slot: LogSlot) -> Option<&Rc<Batch>> {
        let aborted = self.aborted(self.start);
        let mut data = self.visible().iter().filter(|batch| batch.is_transactional_data() && !batch.records.is_empty());
        data.find(|batch| {
            let header = &batch.header;
            let mut ranges = store.aborted(slot, header.base_offset..header.next_offset()).into_iter();
            ranges.any(|range| range.producer == header.producer_id) != aborted.contains(&header.base_offset)
        })
    }

    /// The newest record of each key among these offsets. Markers and aborted records do not count.
    fn newest(&self, offsets: std::ops::Range<Offset>) -> SortedMap<&[u8], &Record> {
        let aborted = self.aborted(offsets.start);
        let counts = |batch: &&Rc<Batch>| !batch.is_control() && !aborted.contains(&batch.header.base_offset);
        let records = self.batches.iter().filter(counts).flat_map(|batch| &batch.records);
        let within = records.filter(|record| offsets.contains(&record.offset));
        within.filter_map(|record| Some((record.key.as_deref()?, &**record))).collect()
    }

    /// The table that a consumer builds from the log.
    fn table(&self) -> Vec<&Record> {
        self.newest(self.start..self.end).into_values().filter(|record| record.value.is_some()).collect()
    }

    /// Returns the log after a pass that has mapped the keys below `mapped_end`.
    pub fn cleaned(&self, inputs: &PassInputs, mapped_end: Offset, tally: &mut Tally) -> ModelLog {
        let mut pass = Pass {
            inputs,
            mapped_end,
            newest: self.newest(inputs.first_dirty..mapped_end),
            aborted: self.aborted(inputs.log_start),
            with_data: SortedSet::new(),
            tally,
        };
        let batches = self.batches_from(inputs.first_kept).iter().filter_map(|batch| pass.clean(batch)).collect();
        let after = ModelLog { batches, markers: self.markers.clone(), dirty: mapped_end, ..*self };
        assert!(after.table() == self.table(), "a pass keeps the newest value of every key, and brings none back");
        after
    }

    /// A step has replaced the batches below `end` by those that its whole pass leaves.
    pub fn take_step(&mut self, result: &ModelLog, end: Offset) {
        let before = self.clone();
        let replaced = result.batches.iter().take_while(|batch| batch.header.base_offset < end);
        self.batches = replaced.chain(before.batches_from(end)).cloned().collect();
        self.dirty = self.dirty.max(result.dirty.min(end));
        assert!(self.table() == before.table(), "a step keeps the newest value of every key, and brings none back");
    }
}

struct Pass<'a> {
    inputs: &'a PassInputs,
    mapped_end: Offset,
    newest: SortedMap<&'a [u8], &'a Record>,
    aborted: SortedSet<Offset>,
    /// The producers that have a batch since their last marker, each with whether the batch is aborted.
    with_data: SortedSet<(ProducerId, bool)>,
    tally: &'a mut Tally,
}

impl Pass<'_> {
    fn clean(&mut self, batch: &Rc<Batch>) -> Option<Rc<Batch>> {
        let header = &batch.header;
        if header.base_offset >= self.mapped_end {
            return Some(batch.clone());
        }
        if batch.is_transactional_data() {
            self.with_data.insert((header.producer_id, self.aborted.contains(&header.base_offset)));
        }
        let is_marker = batch.is_control() && !batch.records.is_empty();
        let is_lone_marker = is_marker && !self.with_data.remove(&(header.producer_id, batch.is_abort_marker()));
        let is_expired = batch.delete_horizon().is_some_and(|horizon| horizon <= self.inputs.time);
        let records: Vec<_> = if is_marker {
            self.tally.count(match (is_lone_marker, is_expired) {
                (false, _) => "markers kept for their data",
                (true, false) => "markers kept until their horizon",
                (true, true) => "markers removed",
            });
            if is_lone_marker && is_expired { Vec::new() } else { batch.records.clone() }
        } else if self.aborted.contains(&header.base_offset) {
            self.tally.count("aborted batches removed");
            Vec::new()
        } else {
            batch.records.iter().filter(|record| self.keeps(record, batch.delete_horizon())).cloned().collect()
        };
        if records.is_empty() {
            let reason = self.inputs.reason_to_keep_empty(batch);
            self.tally.count_if(reason.is_none() && batch.records.is_empty(), "empty batches removed");
            self.tally.count(reason?);
            return Some(Rc::new(batch.with(records, None)));
        }
        // Kafka differs if its map is full: it also sets horizons behind the keys that it has mapped.
        let has_tombstone = records.iter().any(|record| record.value.is_none());
        let expires = is_lone_marker || (has_tombstone && header.last_offset() < self.mapped_end);
        let new_horizon = WallMillis(self.inputs.time.0 + self.inputs.delete_retention.as_millis() as i64);
        let horizon = batch.delete_horizon().or(expires.then_some(new_horizon));
        if records.len() == batch.records.len() && horizon == batch.delete_horizon() {
            return Some(batch.clone());
        }
        self.tally.count_if(horizon == Some(self.inputs.time), "horizons without retention");
        self.tally.count(header.attributes.codec().expect("a known codec").name());
        let has_append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        self.tally.count_if(has_append_time, "batches with LogAppendTime rebuilt");
        let bytes: usize = records.iter().filter_map(|record| record.value.as_ref()).map(Vec::len).sum();
        self.tally.count_if(bytes > 64 << 10, "batches above 64 KiB rebuilt");
        Some(Rc::new(batch.with(records, horizon)))
    }

    fn keeps(&mut self, record: &Record, horizon: Option<WallMillis>) -> bool {
        if record.offset >= self.mapped_end {
            return true;
        }
        let is_superseded = |key| self.newest.get(key).is_some_and(|newest| newest.offset > record.offset);
        let (keeps, kind) = match (record.key.as_deref(), &record.value, horizon) {
            (None, _, _) => (false, "records without a key removed"),
            (Some(key @ []), _, _) if is_superseded(key) => (false, "records with an empty key superseded"),
            (Some(key), _, _) if is_superseded(key) => (false, "records superseded"),
            (_, Some(value), _) if value.is_empty() => (true, "empty values kept"),
            (_, Some(_), _) => (true, "values kept"),
            (_, None, None) => (true, "tombstones kept by their first pass"),
            (_, None, Some(horizon)) => match horizon.0 - self.inputs.time.0 {
                2.. => (true, "tombstones kept before their horizon"),
                1 => (true, "tombstones kept 1 ms before their horizon"),
                0 => (false, "tombstones removed at their horizon"),
                ..0 => (false, "tombstones removed after their horizon"),
            },
        };
        self.tally.count(kind);
        keeps
    }
}
