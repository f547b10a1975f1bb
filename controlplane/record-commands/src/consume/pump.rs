//! Moves records from a reader to the printer, in short steps.

use super::decoding::Decoders;
use super::filter::Filter;
use super::printer::Printer;
use super::selection::{Offsets, warn_of_jump};
use super::stalls::StallWatch;
use crate::waiting::WAIT_MAX;
use client::Cluster;
use client::records::{Jump, Reader};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, Progress, note};

/// How long a blocked output may delay the end or a rebalance, if it has a part of a record.
const RECORD_END_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Pump<'a> {
    printer: Printer,
    decoders: Decoders,
    filter: Option<Filter>,
    stalls: StallWatch,
    count_max: u64,
    has_end: bool,
    /// The last reader has ended at `--until` or `--count`.
    is_complete: bool,
    stop: &'a AtomicBool,
    /// Only for a file. On a terminal, or through a pipe to one, it would mix with the records.
    progress: Option<Progress>,
    /// A person should learn once why the terminal stays empty.
    explains_silence: bool,
}

impl<'a> Pump<'a> {
    pub fn new(
        printer: Printer,
        decoders: Decoders,
        filter: Option<Filter>,
        count: Option<u64>,
        has_end: bool,
        stop: &'a AtomicBool,
    ) -> Pump<'a> {
        Pump {
            progress: printer.is_file().then(|| Progress::counting("Reading records")),
            explains_silence: printer.is_terminal() && !has_end,
            printer,
            decoders,
            filter,
            stalls: StallWatch::new(has_end || count.is_some()),
            count_max: count.unwrap_or(u64::MAX),
            has_end,
            is_complete: false,
            stop,
        }
    }

    pub fn is_done(&self, reader: &Reader) -> bool {
        self.stop.load(Ordering::Relaxed) || self.has_written_all(reader)
    }

    fn has_written_all(&self, reader: &Reader) -> bool {
        self.printer.is_empty() && (self.printer.count() >= self.count_max || (self.has_end && reader.is_done()))
    }

    /// Waits at most `WAIT_MAX` for the output or for records.
    pub fn step(&mut self, cluster: &mut Cluster, reader: &mut Reader) -> CommandResult {
        if self.printer.is_empty() {
            self.fill(reader)?;
        }
        if !self.printer.is_empty() {
            return self.printer.write_some().map_err(CommandError::Output);
        }
        if self.is_done(reader) {
            return Ok(());
        }
        self.printer.ensure_open().map_err(CommandError::Output)?;
        reader.fetch(cluster, WAIT_MAX)?;
        self.report(reader);
        self.stalls.check(reader, cluster.config().timeout())
    }

    fn fill(&mut self, reader: &mut Reader) -> CommandResult {
        let before = self.printer.count();
        let start = Instant::now();
        // A registry or a filter may take long, and a member must send its heartbeats.
        while !self.printer.is_full() && self.printer.count() < self.count_max && start.elapsed() < WAIT_MAX {
            match reader.take() {
                Ok(Some(record)) => {
                    let decoded = self.decoders.decode(&record);
                    if self.filter.as_ref().is_none_or(|filter| filter.keeps(&record, &decoded)) {
                        self.printer.push(record, &decoded);
                    }
                }
                Err(error) if self.printer.is_empty() => return Err(error.into()),
                // The reader repeats its error when the records before it are written.
                Ok(None) | Err(_) => break,
            }
        }
        if let Some(progress) = &self.progress {
            progress.advance(self.printer.count() - before);
        }
        Ok(())
    }

    fn report(&mut self, reader: &mut Reader) {
        for Jump { partition, from, to } in reader.take_jumps() {
            warn_of_jump(&partition, from, to);
        }
        let count = self.printer.count();
        if let Some(progress) = self.progress.as_ref().filter(|_| self.has_end) {
            let left = reader.cursors().filter_map(|it| u64::try_from(it.until?.checked_sub(it.next)?).ok());
            progress.set(count, left.fold(count, u64::saturating_add).min(self.count_max));
        }
        if self.explains_silence && count == 0 && reader.cursors().all(|cursor| cursor.end == Some(cursor.next)) {
            self.explains_silence = false;
            note("Waiting for records. Ctrl-C ends.");
        }
    }

    /// A signal is the usual end of a command without limits. With limits, a script must learn that records are missing.
    pub fn verdict(&self) -> CommandResult {
        if self.printer.is_inside_record() {
            let text = "a signal has stopped the command while its output was blocked; the last record is cut short";
            return Err(CommandError::Failed(text.to_owned()));
        }
        if !self.is_complete && (self.has_end || self.count_max < u64::MAX) {
            return Err(CommandError::Failed("a signal has stopped the command before --until or --count".to_owned()));
        }
        Ok(())
    }

    /// For each partition, the offset before which the output has taken every record in full.
    pub fn written_offsets(&self, reader: &Reader) -> Offsets {
        let mut offsets: Offsets = reader.cursors().map(|cursor| (cursor.topic_partition(), cursor.next)).collect();
        for (partition, offset) in self.printer.unwritten() {
            offsets.entry(partition).and_modify(|next| *next = offset.min(*next));
        }
        offsets
    }

    /// Ends the work of a reader, between two records if possible. Returns its last `written_offsets`.
    pub fn finish(&mut self, reader: Reader) -> Offsets {
        let start = Instant::now();
        while self.printer.is_inside_record()
            && start.elapsed() < RECORD_END_TIME_MAX
            && self.printer.write_some().is_ok()
        {}
        let offsets = self.written_offsets(&reader);
        self.is_complete = self.has_written_all(&reader);
        self.printer.discard();
        offsets
    }
}
