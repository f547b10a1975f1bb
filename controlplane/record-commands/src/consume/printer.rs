//! Writes records to the standard output without blocking on it, and knows which are not yet written.

use super::format::OutputFormat;
use crate::json_lines::DecodedRecord;
use crate::waiting::{WAIT_MAX, is_transient, wait_for};
use client::TopicPartition;
use client::records::Record;
use rustix::event::PollFlags;
use rustix::pipe::PIPE_BUF;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

const BUFFER_BYTES: usize = 64 << 10;
const BUFFER_RECORDS: usize = 8192;

/// A record of which at least one byte is not written.
struct Unwritten {
    topic: Arc<str>,
    partition: i32,
    offset: i64,
    /// Its place in the buffer.
    start: usize,
    end: usize,
}

pub(super) struct Printer {
    format: OutputFormat,
    out: File,
    is_terminal: bool,
    is_file: bool,
    buffer: Vec<u8>,
    written: usize,
    unwritten: VecDeque<Unwritten>,
    /// The records that are written or in the buffer.
    count: u64,
}

impl Printer {
    pub fn new(format: OutputFormat) -> io::Result<Printer> {
        let out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        Ok(Printer {
            format,
            is_terminal: out.is_terminal(),
            is_file: out.metadata()?.is_file(),
            out,
            buffer: Vec::new(),
            written: 0,
            unwritten: VecDeque::new(),
            count: 0,
        })
    }

    pub fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    pub fn is_file(&self) -> bool {
        self.is_file
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.unwritten.is_empty()
    }

    pub fn is_full(&self) -> bool {
        !self.is_empty() && (self.buffer.len() >= BUFFER_BYTES || self.unwritten.len() >= BUFFER_RECORDS)
    }

    pub fn push(&mut self, record: Record, decoded: &DecodedRecord) {
        if self.is_empty() {
            self.buffer.clear();
            self.written = 0;
        }
        let start = self.buffer.len();
        self.format.write(&record, decoded, self.is_terminal, &mut self.buffer);
        let Record { topic, partition, offset, .. } = record;
        self.unwritten.push_back(Unwritten { topic, partition, offset, start, end: self.buffer.len() });
        self.count += 1;
    }

    /// Writes once, if the output has room within `WAIT_MAX`.
    pub fn write_some(&mut self) -> io::Result<()> {
        if wait_for(&self.out, PollFlags::OUT, WAIT_MAX)?.is_empty() {
            return Ok(());
        }
        // A pipe with room takes PIPE_BUF bytes at once. The piece ends with a whole record if one fits.
        let limit = if self.is_file { self.buffer.len() } else { self.buffer.len().min(self.written + PIPE_BUF) };
        let end = self.unwritten.iter().map(|record| record.end).take_while(|end| *end <= limit).last();
        match self.out.write(&self.buffer[self.written..end.unwrap_or(limit)]) {
            Err(error) if is_transient(&error) => {}
            count => self.written += count?,
        }
        let complete = self.unwritten.partition_point(|record| record.end <= self.written);
        self.unwritten.drain(..complete);
        Ok(())
    }

    /// Notices a closed pipe while there is nothing to write.
    pub fn ensure_open(&self) -> io::Result<()> {
        let events = wait_for(&self.out, PollFlags::OUT, Duration::ZERO)?;
        if events.intersects(PollFlags::ERR | PollFlags::HUP) { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
    }

    pub fn is_inside_record(&self) -> bool {
        self.unwritten.front().is_some_and(|record| record.start < self.written)
    }

    /// The offsets of the records that are not written.
    pub fn unwritten(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        self.unwritten.iter().map(|record| (TopicPartition::new(&record.topic, record.partition), record.offset))
    }

    /// Drops the records of which no byte is written.
    pub fn discard(&mut self) {
        let kept = usize::from(self.is_inside_record());
        self.count -= (self.unwritten.len() - kept) as u64;
        self.unwritten.truncate(kept);
        self.buffer.truncate(self.unwritten.front().map_or(self.written, |record| record.end));
        if let Some(begun) = self.unwritten.front_mut() {
            // Its reader has ended, so it must not hold back the commits of the next one.
            begun.offset = i64::MAX;
        }
    }
}
