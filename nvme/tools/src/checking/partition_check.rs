//! Reads all records of a partition, and checks that blob, index and batches agree.

use crate::access::overlay::Overlay;
use crate::layout::batch_stream::{BatchStream, BatchSummary, VisitBatch};
use crate::layout::log_part::{LogPart, parts_of};
use crate::repairing::new_index::LoggedExtent;
use base::{BLOCK_SIZE, Offset, Tenancy, WallMillis};
use batch::{BatchView, NO_TIMESTAMP};
use nvme_format::blob::{ExtentState, GivenUp, PartitionBlob};
use nvme_format::crc;
use nvme_format::index::{IndexEntry, decode_blocks};

/// Something that is wrong with a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// The first offset that is concerned.
    pub from: Offset,
    pub text: String,
    pub remedy: Remedy,
}

impl Fault {
    /// Whether the fault concerns only records before this offset.
    pub(crate) fn ends_by(&self, offset: Offset) -> bool {
        matches!(self.remedy, Remedy::GiveUp(_, range) if range.next <= offset)
    }
}

/// What a repair can do about a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    None,
    /// The batches of the extent give its index again, so nothing is lost.
    NewIndex,
    /// Bytes that cannot be read, with the tenancy of their extent.
    GiveUp(Tenancy, GivenUp),
}

/// Whether a reading may make other index entries, to tell intact batches from damaged ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Indexes {
    MayChange,
    Stay,
}

/// The result of reading a whole log.
#[derive(Default)]
pub(crate) struct LogReading {
    pub counts: Counts,
    pub faults: Vec<Fault>,
    /// The extents that were read with another index than they have. The ranges of the faults need it.
    pub new_indexes: Vec<(Tenancy, Vec<IndexEntry>)>,
}

/// Called for each batch with the name of its part of the log, and its position in that part.
pub(crate) type VisitLogBatch<'a> = &'a mut dyn FnMut(&'static str, u64, &BatchView<'_>);

/// Counts what was read without a fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub extents: u64,
    pub stretches: u64,
    pub bytes: u64,
    pub batches: u64,
}

/// Returns whether an operator gave up the whole extent.
fn is_lost(extent: &ExtentState) -> bool {
    extent.given_up.first().is_some_and(|range| range.from == 0 && u64::from(range.to) == extent.len)
}

/// Returns what has to be given up if an entry's stretch cannot be read: all stretches of its batch. `next` is the
/// first offset behind the extent.
fn group_of(extent: &ExtentState, entries: &[IndexEntry], number: usize, next: Offset) -> GivenUp {
    let own = entries[number].offset;
    let from = entries.partition_point(|entry| entry.offset < own);
    let to = entries.partition_point(|entry| entry.offset <= own).max(number + 1);
    let offset = |entry: &IndexEntry| Offset(extent.base_offset.0.saturating_add(i64::from(entry.offset)));
    GivenUp {
        from: entries[from.min(number)].position,
        to: entries[to - 1].end() as u32,
        first: offset(&entries[number]),
        next: entries.get(to).map_or(next, offset),
    }
}

/// Returns the size of the partition's data in bytes.
pub(crate) fn bytes_of(blob: &PartitionBlob) -> u64 {
    blob.all_extents().map(|extent| extent.len).sum()
}

/// Checks that the parts of a blob agree, without reading any records.
pub(crate) fn check_blob(blob: &PartitionBlob) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut say = |from: Offset, text: String| faults.push(Fault { from, text, remedy: Remedy::None });
    for part in parts_of(blob) {
        check_part(part, &mut say);
    }
    for part in parts_of(blob).skip(1) {
        if let Some(first) = part.segments.first().filter(|first| first.base != part.live_from) {
            let (end, base, name) = (part.live_from, first.base, part.name());
            say(end.min(base), format!("its cleaned part ends at offset {end}, but its {name} part begins at {base}"));
        }
    }
    if blob.segments.is_empty() {
        say(blob.local_start, "it has no segments".into());
    }
    for pair in blob.epochs.windows(2) {
        if pair[0].epoch >= pair[1].epoch || pair[0].offset >= pair[1].offset {
            say(
                pair[1].offset,
                format!("its leader epochs {} and {} are in the wrong order", pair[0].epoch, pair[1].epoch),
            );
        }
    }
    if blob.high_watermark > blob.end {
        say(blob.end, format!("its high watermark {} is behind the end of its log", blob.high_watermark));
    }
    faults
}

fn check_part(part: LogPart<'_>, say: &mut impl FnMut(Offset, String)) {
    for pair in part.extents.windows(2) {
        if pair[0].position.0 + pair[0].len != pair[1].position.0 || pair[0].base_offset > pair[1].base_offset {
            let text = format!(
                "there is a gap between its extents: one ends at position {}, and the next begins at {}",
                pair[0].position.0 + pair[0].len,
                pair[1].position.0
            );
            say(pair[1].base_offset, text);
        }
    }
    if let Some(last) = part.extents.last()
        && last.position.0 + last.len != part.end_position.0
    {
        say(
            last.base_offset,
            format!("its {} part ends at position {}, but its last extent does not", part.name(), part.end_position.0),
        );
    }
    for pair in part.segments.windows(2) {
        if pair[0].base >= pair[1].base || pair[0].position > pair[1].position {
            say(
                pair[1].base,
                format!("its segments at offsets {} and {} are in the wrong order", pair[0].base, pair[1].base),
            );
        }
    }
}

/// Reads the whole log, and calls `visit` for every intact batch that is not dead.
pub(crate) fn read_all(
    source: &mut Overlay,
    blob: &PartitionBlob,
    indexes: Indexes,
    visit: VisitLogBatch<'_>,
) -> LogReading {
    let mut found = LogReading { faults: check_blob(blob), ..LogReading::default() };
    for part in parts_of(blob) {
        let first = part.extents.first();
        let (at, next) = first.map_or((part.end_position, part.end), |extent| (extent.position, extent.base_offset));
        let mut reading = Reading {
            source,
            blob,
            part,
            stream: BatchStream::new(at.0, next),
            indexes,
            found: &mut found,
            lost: false,
            segments_met: 0,
            last_end: 0,
        };
        let mut records = 0;
        let mut visit_live = |position, view: &BatchView<'_>| {
            records += u64::try_from(view.records_count()).unwrap_or(0);
            if view.last_offset() >= part.live_from {
                visit(part.name(), position, view);
            }
        };
        for (number, extent) in part.extents.iter().enumerate() {
            let next = part.extents.get(number + 1).map_or(part.end, |next| next.base_offset);
            reading.extent(extent, next, &mut visit_live);
        }
        reading.finish();
        // Retention and repairs may have removed records since the pass, so there may be fewer.
        if let Some(most) = part.cleaned_records.filter(|most| records > *most) {
            reading.say(next, format!("its cleaned part has {records} records, but should have {most}"));
        }
    }
    found
}

/// Reads one part of a log.
struct Reading<'a> {
    source: &'a mut Overlay,
    blob: &'a PartitionBlob,
    part: LogPart<'a>,
    stream: BatchStream,
    indexes: Indexes,
    found: &'a mut LogReading,
    /// Something was skipped. Reading continues with the next stretch that begins with a batch.
    lost: bool,
    /// Segments whose start was reached.
    segments_met: usize,
    /// Position behind the last intact batch.
    last_end: u64,
}

#[derive(Clone, Copy)]
struct Stretch<'a> {
    extent: &'a ExtentState,
    entry: &'a IndexEntry,
    /// What has to be given up if the stretch cannot be read.
    group: GivenUp,
}

/// State that one stretch of an extent passes to the next.
struct Progress {
    /// Largest timestamp so far, and its offset.
    largest: (WallMillis, Offset),
    /// Base offset of the batch being read, according to the index.
    base: Offset,
}

impl Reading<'_> {
    fn say(&mut self, from: Offset, text: String) {
        self.found.faults.push(Fault { from, text, remedy: Remedy::None });
    }

    /// Notes a range of an extent that cannot be read. Dead batches in it are no loss.
    fn say_unreadable(&mut self, extent: &ExtentState, range: GivenUp, text: String) {
        let range = GivenUp { first: range.first.max(self.part.live_from), ..range };
        self.found.faults.push(Fault { from: range.first, text, remedy: Remedy::GiveUp(extent.tenancy, range) });
    }

    /// Returns whether a cleaned part has replaced all batches before this offset.
    fn is_dead_before(&self, next: Offset) -> bool {
        self.part.live_from > Offset::ZERO && next <= self.part.live_from
    }

    /// `next` is the first offset behind the extent.
    fn extent(&mut self, extent: &ExtentState, next: Offset, visit: VisitBatch<'_>) {
        self.found.counts.extents += 1;
        if !self.lost && !self.stream.is_between_batches() {
            self.say(self.stream.next(), "a batch is cut off at the end of its extent".into());
        }
        self.stream.restart(extent.position.0, extent.base_offset);
        self.lost = is_lost(extent) || self.is_dead_before(next);
        if self.lost {
            return;
        }
        let seed = crc::stretch_seed(self.blob.id, extent.blocks.start(), extent.tenancy);
        let logged =
            LoggedExtent { epochs: &self.blob.epochs, state: extent, seed, has_gaps: !self.blob.cleaned.is_empty() };
        let stored = self.entries(extent);
        let mut is_index_new = stored.is_err();
        let Some(mut entries) = stored.map_or_else(|why| self.replace_index(logged, next, &why), Some) else {
            self.lost = true;
            return;
        };
        let mut progress = Progress { largest: (NO_TIMESTAMP, extent.base_offset), base: extent.base_offset };
        let (mut at, mut number) = (0, 0);
        let next = self.open_base(extent, entries.last().map_or(0, IndexEntry::end)).unwrap_or(next);
        while let Some(entry) = entries.get(number) {
            if u64::from(entry.position) != at || entry.end() > extent.len {
                let text = format!("the index of its extent ({}) has a gap at position {at}", extent.blocks);
                self.say(extent.base_offset, text);
                self.lost = true;
                return;
            }
            let stretch = Stretch { extent, entry, group: group_of(extent, &entries, number, next) };
            if let Err(text) = self.stretch(stretch, seed, &mut progress, visit) {
                if self.indexes == Indexes::MayChange
                    && let Some(parts) = logged.split(self.source, &entries, number, stretch.group.next)
                {
                    entries.splice(number..=number, parts);
                    is_index_new = true;
                    continue;
                }
                self.say_unreadable(extent, stretch.group, text);
                self.skip(stretch, &mut progress);
            }
            at = entry.end();
            number += 1;
        }
        self.found.new_indexes.extend(is_index_new.then_some((extent.tenancy, entries)));
        self.open_part(extent, at, visit);
    }

    /// Reports an index that cannot be used. Returns the one that the batches give, if they do.
    fn replace_index(&mut self, logged: LoggedExtent<'_>, next: Offset, why: &str) -> Option<Vec<IndexEntry>> {
        let extent = logged.state;
        let text = format!("the index of its extent ({}) cannot be used: {why}", extent.blocks);
        if !extent.sealed || extent.len == 0 {
            self.say(extent.base_offset, text);
            return None;
        }
        let entries = (self.indexes == Indexes::MayChange).then(|| logged.rebuild_index(self.source, next)).flatten();
        if entries.is_some() {
            let text = format!("{text}; a node builds it again from the batches");
            self.found.faults.push(Fault { from: extent.base_offset, text, remedy: Remedy::NewIndex });
        } else {
            // Without an index, nothing tells where the batches of the extent begin.
            let whole = GivenUp { from: 0, to: extent.len as u32, first: extent.base_offset, next };
            self.say_unreadable(extent, whole, text);
        }
        entries
    }

    /// Returns the first offset behind the last index entry, if the extent has such records.
    fn open_base(&self, extent: &ExtentState, closed: u64) -> Option<Offset> {
        let part = self.part.tail.iter().find(|part| part.position.0 == extent.position.0 + closed)?;
        (closed < extent.len).then_some(part.base)
    }

    /// Returns all index entries of an extent: those in index blocks, then those in the blob.
    fn entries(&mut self, extent: &ExtentState) -> Result<Vec<IndexEntry>, String> {
        let mut entries = Vec::new();
        if let Some(place) = extent.index {
            if place.entries > 0 {
                let block = BLOCK_SIZE as u64;
                let blocks = extent.blocks.holding(u64::from(place.block) * block..place.end() * block);
                let bytes = self.source.read_map(&blocks).map_err(|unread| unread.to_string())?;
                entries = decode_blocks(extent.blocks.start(), extent.tenancy, &bytes)
                    .map_err(|_| "its checksum is wrong".to_owned())?;
            }
            if entries.len() < place.entries as usize {
                return Err(format!("it has {} entries instead of {}", entries.len(), place.entries));
            }
            entries.truncate(place.entries as usize);
        }
        entries.extend_from_slice(&extent.entries);
        Ok(entries)
    }

    /// Returns bytes of an extent, from the device or from the tail in the blob.
    fn bytes(&mut self, extent: &ExtentState, from: u64, to: u64) -> Result<Vec<u8>, String> {
        let position = extent.position.0 + from;
        let tail = self.part.tail.first().map_or(u64::MAX, |part| part.position.0);
        if let Some(skip) = position.checked_sub(tail) {
            let bytes = self.blob.tail_bytes.get(skip as usize..(skip + to - from) as usize);
            return bytes.map(<[u8]>::to_vec).ok_or_else(|| "the bytes are missing in the checkpoint".into());
        }
        if to > extent.blocks.bytes() {
            return Err("the bytes are outside the extent".into());
        }
        self.source.read_bytes(&extent.blocks, from..to).map_err(|unread| unread.to_string())
    }

    /// Returns an error, and changes nothing, if the stretch cannot be read.
    fn stretch(
        &mut self,
        place: Stretch<'_>,
        seed: u32,
        progress: &mut Progress,
        visit: VisitBatch<'_>,
    ) -> Result<(), String> {
        let Stretch { extent, entry, .. } = place;
        let base = Offset(extent.base_offset.0.saturating_add(i64::from(entry.offset)));
        let name = format!("the stretch at position {} of its extent ({})", entry.position, extent.blocks);
        let is_given_up = extent.given_up.iter().any(|range| (range.from..range.to).contains(&entry.position));
        if is_given_up || self.is_dead_before(place.group.next) {
            self.skip(place, progress);
            return Ok(());
        }
        let bytes =
            self.bytes(extent, u64::from(entry.position), entry.end()).map_err(|why| format!("{name}: {why}"))?;
        if crc::append_bytes(seed, &bytes) != entry.crc {
            return Err(format!("{name} failed its checksum"));
        }
        self.found.counts.stretches += 1;
        self.found.counts.bytes += bytes.len() as u64;
        let begins = self.stream.is_between_batches();
        if self.lost {
            // The stretch continues a batch whose start was skipped.
            if base == progress.base {
                return Ok(());
            }
            self.stream.restart(extent.position.0 + u64::from(entry.position), base);
            self.lost = false;
        } else if !begins && base != progress.base {
            self.say(
                base,
                format!("{name} should begin at offset {base}, but continues the batch at offset {}", progress.base),
            );
        }
        progress.base = base;
        match self.stream.feed(&bytes, visit) {
            Ok(batches) => self.check_batches(&batches, begins.then_some((base, &name)), progress),
            Err(why) => {
                self.say(base, why);
                self.skip(place, progress);
                return Ok(());
            }
        }
        let largest = (
            WallMillis(entry.largest_timestamp),
            Offset(extent.base_offset.0.saturating_add(i64::from(entry.offset_of_largest))),
        );
        if self.stream.is_between_batches() && largest != progress.largest {
            let text = format!(
                "{name}: the largest timestamp is {} at offset {} in the index, but {} at offset {} in the batches",
                largest.0.0, largest.1, progress.largest.0.0, progress.largest.1
            );
            self.say(base, text);
            progress.largest = largest;
        }
        Ok(())
    }

    /// Skips a stretch. Reading continues with the next one that begins with a batch.
    fn skip(&mut self, Stretch { extent, entry, .. }: Stretch<'_>, progress: &mut Progress) {
        self.lost = true;
        progress.base = Offset(extent.base_offset.0.saturating_add(i64::from(entry.offset)));
        progress.largest = (
            WallMillis(entry.largest_timestamp),
            Offset(extent.base_offset.0.saturating_add(i64::from(entry.offset_of_largest))),
        );
    }

    /// Checks complete batches. `named` is the base offset of the first one according to the index, and its stretch.
    fn check_batches(&mut self, batches: &[BatchSummary], named: Option<(Offset, &str)>, progress: &mut Progress) {
        if let (Some((base, place)), Some(first)) = (named, batches.first())
            && first.base != base
        {
            self.say(base, format!("{place} should begin at offset {base}, but begins at offset {}", first.base));
        }
        self.found.counts.batches += batches.len() as u64;
        for batch in batches {
            if batch.largest > progress.largest.0 {
                progress.largest = (batch.largest, batch.base);
            }
            self.check_batch(batch);
            self.last_end = batch.end;
        }
    }

    /// Checks a batch against the segments and leader epochs of the partition.
    fn check_batch(&mut self, batch: &BatchSummary) {
        while let Some(segment) = self.part.segments.get(self.segments_met)
            && segment.position.0 <= batch.position
        {
            self.segments_met += 1;
            // Segments that begin among unreadable batches cannot be checked.
            let within = segment.position.0 < self.last_end && segment.position.0 >= self.part.extents[0].position.0;
            if within && self.segments_met > 1 {
                self.say(segment.base, format!("its segment at offset {} begins within a batch", segment.base));
            }
            if segment.position.0 == batch.position && segment.base > batch.base {
                self.say(
                    batch.base,
                    format!("its segment at offset {} begins with a batch at offset {}", segment.base, batch.base),
                );
            }
        }
        if let Some(next) = self.part.segments.get(self.segments_met)
            && self.part.is_cleaned()
            && next.base <= batch.base
        {
            let text = format!("the batch at offset {} lies before its segment at offset {}", batch.base, next.base);
            self.say(batch.base, text);
        }
        if batch.base < self.blob.local_start.max(self.part.live_from) || batch.epoch.0 < 0 {
            return;
        }
        let covering = self.blob.epochs.iter().rev().find(|start| start.offset <= batch.base);
        if let Some(covering) = covering.filter(|start| start.epoch != batch.epoch) {
            let text = format!(
                "the batch at offset {} has leader epoch {} instead of {}",
                batch.base, batch.epoch, covering.epoch
            );
            self.say(batch.base, text);
        }
    }

    /// Reads the batches behind the last index entry. Only the extent that takes appends has any, and the checkpoint
    /// contains them.
    fn open_part(&mut self, extent: &ExtentState, from: u64, visit: VisitBatch<'_>) {
        if from == extent.len {
            return;
        }
        if extent.sealed {
            let text = format!("the index of its full extent ({}) ends too early, at position {from}", extent.blocks);
            return self.say(extent.base_offset, text);
        }
        if self.lost {
            // These batches begin at a batch boundary.
            self.stream.restart(extent.position.0 + from, self.stream.next());
            self.lost = false;
        }
        let mut progress = Progress { largest: (NO_TIMESTAMP, extent.base_offset), base: self.stream.next() };
        let fed = self.bytes(extent, from, extent.len).and_then(|bytes| {
            self.found.counts.bytes += bytes.len() as u64;
            self.stream.feed(&bytes, visit)
        });
        match fed {
            Ok(batches) => self.check_batches(&batches, None, &mut progress),
            Err(why) => {
                self.say(self.stream.next(), format!("its newest records, which are in the checkpoint: {why}"));
                self.lost = true;
            }
        }
    }

    fn finish(&mut self) {
        if self.lost || self.part.extents.is_empty() {
            return;
        }
        if !self.stream.is_between_batches() {
            self.say(self.stream.next(), "its last batch is incomplete".into());
        } else if self.stream.next() > self.part.end {
            // The reverse is no fault: after a truncation within a batch, the whole batch is gone, but the log ends at
            // the requested offset, as in Kafka. The cleaner removes batches, too.
            let (name, end) = (self.part.name(), self.part.end);
            let text = format!("its {name} part ends at offset {end}, but its batches end at {}", self.stream.next());
            self.say(self.part.end, text);
        }
    }
}
