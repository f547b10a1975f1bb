//! The part of a pass that runs on a helper thread: it checks the bytes that were read, cuts them into batches for the
//! `Compactor`, and prepares the index of what remains. The worker is the job itself, and travels with all its state.

use super::planning::Planning;
use super::steps::StepSegments;
use crate::cleaning::PassError;
use crate::partition::extent::{STRETCH_MAX, STRETCH_TARGET};
use crate::partition::layout::segments::note_in_segment;
use crate::read::chunks::ReadChunk;
use crate::write::sum::Sum;
use arena::Parcel;
use base::{Offset, WallMillis, Work, give_way};
use batch::{BATCH_HEADER_SIZE, BatchError, BatchHeader, BatchView, NO_TIMESTAMP};
use compaction::{CompactionCounts, Compactor, Scan};
use nvme_format::blob::{AbortedRange, Segment};
use nvme_format::crc;
use std::collections::VecDeque;
use std::ops::Range;

/// A job ends after so many uncompressed bytes. Its input may inflate to gigabytes, and a node that stops waits for it.
const BYTES_A_JOB: u64 = 8 << 20;

/// Batches that remain, and the runs into which they are divided.
#[derive(Default)]
pub struct CleanedBatches {
    pub bytes: Vec<u8>,
    pub runs: Vec<BatchRun>,
}

/// Batches that go into the same extent: those of one stretch, or one large batch.
pub struct BatchRun {
    pub begins_segment: bool,
    pub offsets: Range<Offset>,
    pub len: usize,
    /// The largest timestamp, and the base offset of the first batch that has it.
    pub largest: (WallMillis, Offset),
    /// The sums of its stretches.
    pub sums: Vec<Sum>,
}

/// What a step of the rewrite has found out.
pub struct Rewritten {
    /// Of all steps so far.
    pub counts: CompactionCounts,
    /// The records that remain of this step.
    pub records: u64,
    pub segments: Vec<Segment>,
    pub aborted_kept: Vec<AbortedRange>,
}

/// The map of keys is large, so the helper thread allocates it and frees it.
enum State {
    Planned(Box<Planning>),
    Running(Box<Compactor>),
    Ended,
}

/// What the worker does when it has processed all its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Afterwards {
    Continue,
    /// In the rewrite, only the step ends.
    EndScan,
    /// The pass has failed. The worker drops its input, too.
    Abandon,
}

pub struct Worker {
    state: State,
    input: VecDeque<(Parcel, ReadChunk)>,
    afterwards: Afterwards,
    /// The beginning of a batch whose rest is in the next chunk.
    partial: Vec<u8>,
    /// The offset behind the last batch of this scan.
    next: Offset,
    /// The job ends when `Compactor::bytes_seen` reaches this.
    job_end: u64,
    /// The end of the present step, and whether it is the last one.
    step_end: Offset,
    is_last_step: bool,
    /// The records that remain of the earlier steps.
    records: u64,
    /// In the order of their markers.
    aborted: Vec<AbortedRange>,
    output: OutputIndex,
    result: Result<Option<Rewritten>, PassError>,
}

impl Worker {
    /// No batch that remains may be larger than `batch_max`. The first one gets this position.
    pub fn new(planning: Box<Planning>, batch_max: u64, position: u64) -> Worker {
        Worker {
            state: State::Planned(planning),
            step_end: Offset::ZERO,
            is_last_step: false,
            records: 0,
            aborted: Vec::new(),
            input: VecDeque::new(),
            afterwards: Afterwards::Continue,
            partial: Vec::new(),
            next: Offset::ZERO,
            job_end: 0,
            output: OutputIndex { batch_max, position, ..OutputIndex::default() },
            result: Ok(None),
        }
    }

    /// The present scan, and the offset up to which the pass cleans. `None` before the first job and after the last.
    pub fn scan(&self) -> Option<(Scan, Offset)> {
        let State::Running(compactor) = &self.state else { return None };
        Some((compactor.scan(), compactor.cleaned_until()))
    }

    /// Returns whether the present scan needs no further batches.
    pub fn has_enough(&self) -> bool {
        self.scan().is_some_and(|(scan, until)| scan == Scan::Dirty && self.next >= until)
    }

    /// Returns whether the last job has left work for another one.
    pub fn is_unfinished(&self) -> bool {
        !self.input.is_empty()
    }

    pub fn add_input(&mut self, chunks: impl Iterator<Item = (Parcel, ReadChunk)>, afterwards: Afterwards) {
        self.input.extend(chunks);
        self.afterwards = afterwards;
    }

    /// The next step of the rewrite ends at this offset, and sorts its batches into these segments.
    pub fn begin_step(&mut self, end: Offset, is_last: bool, segments: StepSegments) {
        self.step_end = end;
        self.is_last_step = is_last;
        self.output.begun = usize::from(segments.is_continued);
        self.output.segments = segments.segments;
    }

    /// Takes the output of the last job.
    pub fn take_batches(&mut self) -> CleanedBatches {
        std::mem::take(&mut self.output.batches)
    }

    /// Returns the result of a step after its last job.
    pub fn take_result(&mut self) -> Result<Option<Rewritten>, PassError> {
        std::mem::replace(&mut self.result, Ok(None))
    }

    fn process(&mut self) -> Result<Option<Rewritten>, PassError> {
        let mut compactor = match std::mem::replace(&mut self.state, State::Ended) {
            _ if self.afterwards == Afterwards::Abandon => return Err(PassError::Interrupted),
            State::Planned(planning) => {
                let (plan, aborted) = planning.finish();
                self.aborted = aborted;
                Box::new(Compactor::new(plan))
            }
            State::Running(compactor) => compactor,
            State::Ended => panic!("a worker that has ended gets no job"),
        };
        if compactor.scan() == Scan::Rewrite {
            self.output.batches.bytes.reserve(self.input.iter().map(|(_, chunk)| chunk.wanted.len()).sum());
        }
        self.job_end = compactor.bytes_seen() + BYTES_A_JOB;
        while compactor.bytes_seen() < self.job_end
            && let Some((bytes, mut chunk)) = self.input.pop_front()
        {
            check(&bytes, &mut chunk)?;
            chunk.wanted.start += self.add_bytes(&bytes[chunk.wanted.clone()], &mut compactor)?;
            if !chunk.wanted.is_empty() {
                self.input.push_front((bytes, chunk));
            }
        }
        self.output.close_run();
        if self.input.is_empty() && self.afterwards == Afterwards::EndScan {
            if !std::mem::take(&mut self.partial).is_empty() && self.next < compactor.cleaned_until() {
                return Err(PassError::Unreadable { from: self.next, error: None });
            }
            if compactor.scan() == Scan::Rewrite {
                return Ok(Some(self.end_step(compactor)));
            }
            compactor.end_scan();
            self.next = Offset::ZERO;
        }
        self.state = State::Running(compactor);
        Ok(None)
    }

    /// The last step frees the map and the aborted transactions.
    fn end_step(&mut self, mut compactor: Box<Compactor>) -> Rewritten {
        let counts = compactor.counts();
        let records = counts.records_after - std::mem::replace(&mut self.records, counts.records_after);
        let markers = compactor.take_aborted_kept(self.step_end.min(compactor.cleaned_until()));
        let range_of = |marker| self.aborted[self.aborted.partition_point(|range| range.last < marker)];
        let aborted_kept = markers.into_iter().map(range_of).collect();
        if self.is_last_step {
            self.aborted = Vec::new();
        } else {
            self.state = State::Running(compactor);
        }
        Rewritten { counts, records, segments: self.output.finish(), aborted_kept }
    }

    /// Hands the batches in these bytes to the compactor, until the job has done enough. Returns the bytes that it
    /// took.
    fn add_bytes(&mut self, bytes: &[u8], compactor: &mut Compactor) -> Result<usize, PassError> {
        let mut rest = bytes;
        while !rest.is_empty() && compactor.bytes_seen() < self.job_end {
            if self.partial.is_empty()
                && let Ok((batch, after)) = BatchView::parse(rest)
            {
                self.add_batch(&batch, compactor)?;
                rest = after;
                continue;
            }
            let mut partial = std::mem::take(&mut self.partial);
            while let Err(BatchError::Incomplete { have, need }) = BatchView::parse(&partial)
                && !rest.is_empty()
            {
                let (piece, after) = rest.split_at(rest.len().min(need.max(BATCH_HEADER_SIZE) - have));
                partial.extend_from_slice(piece);
                rest = after;
            }
            match BatchView::parse(&partial) {
                Ok((batch, _)) => {
                    self.add_batch(&batch, compactor)?;
                    partial.clear();
                }
                Err(BatchError::Incomplete { .. }) => {}
                Err(_) => return Err(PassError::Unreadable { from: self.next, error: None }),
            }
            self.partial = partial;
        }
        Ok(bytes.len() - rest.len())
    }

    fn add_batch(&mut self, batch: &BatchView<'_>, compactor: &mut Compactor) -> Result<(), PassError> {
        let (offset, at) = (batch.base_offset(), self.output.batches.bytes.len());
        give_way();
        self.next = batch.next_offset();
        let added = compactor.add(batch, &mut self.output.batches.bytes);
        added.map_err(|error| PassError::InvalidBatch { offset, error })?;
        match BatchView::parse(&self.output.batches.bytes[at..]).map(|(remaining, _)| remaining.header()) {
            Ok(header) => self.output.add(&header),
            Err(_) => Ok(()),
        }
    }
}

impl Work for Worker {
    fn run(&mut self) {
        self.result = self.process();
        if self.result.is_err() {
            self.input.clear();
            self.aborted = Vec::new();
        }
    }
}

/// Compares the stretches of a chunk with their CRCs, once.
fn check(bytes: &[u8], chunk: &mut ReadChunk) -> Result<(), PassError> {
    let seed = chunk.seed;
    match chunk.checks.drain(..).find(|stretch| crc::append_bytes(seed, &bytes[stretch.bytes.clone()]) != stretch.crc) {
        Some(damaged) => Err(PassError::Unreadable { from: damaged.base, error: None }),
        None => Ok(()),
    }
}

/// Sorts the batches that remain into segments and runs.
#[derive(Default)]
struct OutputIndex {
    batch_max: u64,
    batches: CleanedBatches,
    /// The run that takes the next batch, and where it begins in `batches`.
    open: Option<(BatchRun, usize)>,
    segments: Vec<Segment>,
    /// Segments whose first offset was reached.
    begun: usize,
    /// The position of the next batch.
    position: u64,
}

impl OutputIndex {
    /// Notes the batch that was just appended to `batches`.
    fn add(&mut self, header: &BatchHeader) -> Result<(), PassError> {
        let (size, base) = (header.size as usize, header.base_offset);
        if size as u64 > self.batch_max {
            return Err(PassError::BatchTooLarge { offset: base, limit: self.batch_max });
        }
        while self.begun == 0 || self.segments.get(self.begun).is_some_and(|next| next.base <= base) {
            self.begin_segment();
        }
        note_in_segment(&mut self.segments[self.begun - 1], header);
        if self.open.as_ref().is_some_and(|(run, _)| (run.len + size) as u64 > STRETCH_MAX) {
            self.close_run();
        }
        let begins_segment = self.segments[self.begun - 1].position.0 == self.position;
        let empty =
            BatchRun { offsets: base..base, len: 0, largest: (NO_TIMESTAMP, base), sums: Vec::new(), begins_segment };
        let (run, _) = self.open.get_or_insert((empty, self.batches.bytes.len() - size));
        (run.offsets.end, run.len) = (header.next_offset(), run.len + size);
        if header.max_timestamp > run.largest.0 {
            run.largest = (header.max_timestamp, base);
        }
        if run.len as u64 >= STRETCH_TARGET {
            self.close_run();
        }
        self.position += size as u64;
        Ok(())
    }

    /// A run stays within a segment, so that its offsets fit into the index of an extent.
    fn begin_segment(&mut self) {
        self.close_run();
        self.segments[self.begun].position.0 = self.position;
        self.begun += 1;
    }

    fn close_run(&mut self) {
        if let Some((mut run, at)) = self.open.take() {
            run.sums = self.batches.bytes[at..at + run.len].chunks(STRETCH_MAX as usize).map(Sum::of).collect();
            self.batches.runs.push(run);
        }
    }

    fn finish(&mut self) -> Vec<Segment> {
        while self.begun < self.segments.len() {
            self.begin_segment();
        }
        std::mem::take(&mut self.segments)
    }
}
