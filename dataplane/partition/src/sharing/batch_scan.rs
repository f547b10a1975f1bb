//! Reads the headers of the batches that an acquisition needs, in steps. It keeps no records in memory while it waits
//! for the device, so many scans cannot use up the memory that each of them needs to go on.

use crate::effects::Context;
use crate::fetch::found_records::Wanted;
use crate::fetch::stored_ranges::{LogPlace, range_of_log, range_of_remote};
use crate::partition_table::PartitionTable;
use crate::read::log_read::LogRead;
use crate::read::pieces::header_at;
use crate::refusals::of_read;
use crate::remote::calls::CallLimit;
use crate::remote::read_ahead::RemoteRange;
use crate::remote::records::{RemoteRead, RemoteStep, RemoteWanted, is_remote};
use arena::BufferRef;
use base::limits::RESPONSE_WINDOW;
use base::{CoreId, Offset};
use batch::BatchHeader;
use handoff::{AcquiredRange, AcquiredRecords, FetchError, ShareAcquire};
use nvme_log::{AbortedRange, FoundSpan, Located, LogPosition, Part, ReadError, ResponseBytes};
use share::ReadBatch;
use std::ops::Range;

/// A share partition adds at most so many bytes to a response, unless its first batch is larger.
const SCAN_BYTES_MAX: usize = 1 << 20;
/// How often a scan locates records. A step may have to read an index and a stretch first.
const LOCATES_MAX: u32 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scanned {
    /// The device or the tier process reads.
    NotYet,
    Done,
    /// The log has deleted or moved the records meanwhile.
    Outdated,
}

#[derive(Debug)]
pub(super) struct BatchScan {
    /// The scan ends with the batch that has the last of these offsets. Their start moves with each step.
    offsets: Range<i64>,
    bytes_max: usize,
    locates: u32,
    /// Where the first batch lies in the log. The others follow it.
    place: LogPlace,
    batches: Vec<ReadBatch>,
    /// The bytes up to the end of each batch.
    ends: Vec<usize>,
    /// The aborted transactions of the present step, sorted by producer and offset.
    aborted: Vec<AbortedRange>,
    /// The bytes that were read since the last wait, and how many bytes of the scan come before them.
    pieces: Vec<BufferRef>,
    pieces_from: usize,
    remote_read: Option<Box<RemoteRead>>,
    /// Replaces `position` if the batches are remote.
    remote: Option<RemoteRange>,
}

impl BatchScan {
    pub(super) fn new(offsets: Range<i64>, bytes_max: u32) -> BatchScan {
        BatchScan {
            offsets,
            bytes_max: SCAN_BYTES_MAX.min(bytes_max as usize),
            locates: 0,
            place: LogPlace { position: LogPosition(0), cuts: 0 },
            batches: Vec::new(),
            ends: Vec::new(),
            aborted: Vec::new(),
            pieces: Vec::new(),
            pieces_from: 0,
            remote_read: None,
            remote: None,
        }
    }

    pub(super) fn batches(&self) -> &[ReadBatch] {
        &self.batches
    }

    pub(super) fn bytes(&self) -> usize {
        self.ends.last().copied().unwrap_or(0)
    }

    /// Scans remote batches, in one step. Returns none if the scan is local.
    pub(super) fn advance_remote(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        command: &ShareAcquire,
        wanted: Wanted,
        read: &mut LogRead,
    ) -> Result<Option<Scanned>, FetchError> {
        match self.remote_read.as_mut().map(|remote| remote.advance(context, table, read)) {
            None => {}
            Some(RemoteStep::Waiting) => return Ok(Some(Scanned::NotYet)),
            Some(RemoteStep::Failed(FetchError::OutOfRange)) if !is_remote(context.store, wanted.log, wanted.from) => {
                return Ok(Some(Scanned::Outdated));
            }
            Some(RemoteStep::Failed(error)) => return Err(error),
            // After a scan without batches, the share partition pauses its offers.
            Some(RemoteStep::Postponed(_)) => return Ok(Some(Scanned::Done)),
            Some(RemoteStep::Restart(from)) => self.offsets = from.0..self.offsets.end.max(from.0 + 1),
            // The next batch reaches beyond the offsets, or follows a gap that does.
            Some(RemoteStep::Found(found)) if found.range.length == 0 && self.offsets.end < wanted.visible_end.0 => {
                self.offsets.end = wanted.visible_end.0;
                self.bytes_max = 1;
            }
            Some(RemoteStep::Found(found)) => {
                self.remote = Some(found.range);
                self.set_aborted(found.aborted);
                self.end_step(found.ready);
                return Ok(Some(Scanned::Done));
            }
        }
        self.remote_read = None;
        let from = Offset(self.offsets.start);
        if self.locates > 0 || !is_remote(context.store, wanted.log, from) {
            return Ok(None);
        }
        let (_, replica) = table.leader(command.partition, None).map_err(FetchError::Partition)?;
        let remote = RemoteWanted {
            offsets: from..wanted.visible_end.min(Offset(self.offsets.end)),
            bytes_max: self.bytes_max as u32,
            at_least_one: true,
            // Only a single batch is longer, and these bytes have its header.
            ready_max: self.bytes_max.max(batch::BATCH_HEADER_SIZE) as u32,
            lists_aborted: wanted.lists_aborted,
            limit: CallLimit::once(context.effects.remote_waits().fetch_deadline(context.now.monotonic, command.began)),
        };
        self.remote_read = Some(RemoteRead::begin(context, replica, read, remote));
        Ok(Some(Scanned::NotYet))
    }

    /// The scan sets `wanted.from` itself.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        wanted: Wanted,
        read: &mut LogRead,
    ) -> Result<Scanned, FetchError> {
        loop {
            if read.is_to_locate()
                && let Some(scanned) = self.begin_step(context, wanted, read)
            {
                return Ok(scanned);
            }
            match read.take() {
                Some((pieces, None)) => self.end_step(pieces),
                Some((_, Some(_))) if !self.batches.is_empty() => return Ok(Scanned::Done),
                Some((_, Some(ReadError::Gone))) => return Ok(Scanned::Outdated),
                Some((_, Some(error))) => return Err(of_read(error)),
                None => {
                    self.pieces.clear();
                    self.pieces_from = self.bytes();
                    return Ok(Scanned::NotYet);
                }
            }
        }
    }

    /// Returns how the scan ends, if there is no further step.
    fn begin_step(&mut self, context: &mut Context<'_>, wanted: Wanted, read: &mut LogRead) -> Option<Scanned> {
        self.locates += 1;
        if self.offsets.is_empty() || self.locates > LOCATES_MAX {
            return Some(Scanned::Done);
        }
        let wanted = Wanted { from: Offset(self.offsets.start), ..wanted };
        let whole = Wanted { visible_end: wanted.visible_end.min(Offset(self.offsets.end)), ..wanted };
        let room = self.bytes_max.saturating_sub(self.bytes());
        let located = match whole.locate(context, room.min(RESPONSE_WINDOW)) {
            // The next batch reaches beyond the offsets, or follows a gap that does.
            Located::Nothing => wanted.locate(context, 1),
            located => located,
        };
        match located {
            Located::OutOfRange => return Some(Scanned::Outdated),
            Located::Nothing => return Some(Scanned::Done),
            Located::NeedsRead(plan) => read.read_index(context, plan),
            Located::Found(parts, span) => {
                let fits = parts.iter().map(Part::len).sum::<usize>() <= room;
                let follows = span.position.0 == self.place.position.0 + self.bytes() as u64;
                if self.batches.is_empty() {
                    self.place = LogPlace { position: span.position, cuts: context.store.partition(wanted.log).cuts() };
                } else if !(fits && follows) {
                    context.store.release_parts(parts);
                    return Some(Scanned::Done);
                }
                let parts = self.prepare_read(context, wanted, parts, span);
                read.read_parts(context, parts);
            }
        }
        None
    }

    /// Returns the parts that have headers.
    fn prepare_read(
        &mut self,
        context: &mut Context<'_>,
        wanted: Wanted,
        mut parts: Vec<Part>,
        span: FoundSpan,
    ) -> Vec<Part> {
        if wanted.lists_aborted {
            self.set_aborted(context.store.aborted(wanted.log, wanted.from..span.next));
        }
        let len = parts.iter().map(Part::len).sum();
        let is_on_device = parts.iter().any(|part| matches!(part, Part::Device(_)));
        // Only a single batch exceeds a step. It is the last one of the scan, and its first part has the header.
        if len > RESPONSE_WINDOW {
            context.store.release_parts(parts.split_off(1));
            self.offsets.end = self.offsets.start;
        }
        if is_on_device {
            let ready = parts.iter().map(Part::len).sum();
            context.store.read_ahead(context.now, wanted.log, ResponseBytes { from: span.position, len, ready });
        }
        parts
    }

    fn set_aborted(&mut self, aborted: Vec<AbortedRange>) {
        self.aborted = aborted;
        self.aborted.sort_unstable_by_key(|range| (range.producer, range.first));
    }

    fn end_step(&mut self, mut pieces: Vec<BufferRef>) {
        let mut rest = pieces.as_slice();
        let mut at = 0;
        while let Some(header) = header_at(rest, at) {
            let offsets = header.base_offset.0..header.next_offset().0;
            self.offsets.start = self.offsets.start.max(offsets.end);
            self.batches.push(ReadBatch { offsets, is_deliverable: self.is_deliverable(&header) });
            self.ends.push(self.bytes() + header.size as usize);
            at += header.size as usize;
            while let Some((first, later)) = rest.split_first().filter(|(first, _)| first.len() <= at) {
                at -= first.len();
                rest = later;
            }
        }
        self.pieces.append(&mut pieces);
    }

    fn is_deliverable(&self, header: &BatchHeader) -> bool {
        let batch = (header.producer_id, header.base_offset);
        let begun = &self.aborted[..self.aborted.partition_point(|range| (range.producer, range.first) <= batch)];
        let is_aborted = header.attributes.is_transactional()
            && begun
                .last()
                .is_some_and(|range| range.producer == header.producer_id && header.base_offset < range.last);
        header.records_count > 0 && !header.attributes.is_control() && !is_aborted
    }

    /// The batches from the first acquired record to the last one. `None` if nothing was acquired.
    pub(super) fn into_records(
        self,
        core: CoreId,
        command: &ShareAcquire,
        ranges: Vec<AcquiredRange>,
    ) -> Option<Box<AcquiredRecords>> {
        let acquired = ranges.first()?.offsets.start..ranges.last()?.offsets.end;
        let before = self.batches.partition_point(|batch| batch.offsets.end <= acquired.start);
        let last = self.batches.partition_point(|batch| batch.offsets.end < acquired.end);
        let from = self.ends[..before].last().copied().unwrap_or(0);
        let length = self.ends[last] - from;
        let mut ready = Vec::new();
        if let Some(mut skipped) = from.checked_sub(self.pieces_from) {
            let mut left = length.min(command.limits.ready_max as usize);
            for piece in self.pieces {
                let part = skipped.min(piece.len())..(skipped + left).min(piece.len());
                skipped -= part.start;
                left -= part.len();
                ready.extend((!part.is_empty()).then(|| piece.slice(part).into_parcel()));
            }
        }
        let stored = match self.remote {
            Some(range) => range_of_remote(core, range.after(from as u32).first(length as u32)),
            None => range_of_log(core, command.partition, self.place.after(from), length as u32),
        };
        Some(Box::new(AcquiredRecords { ranges, stored, ready }))
    }
}
