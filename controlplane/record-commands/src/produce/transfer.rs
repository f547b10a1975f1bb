//! Moves the lines of the input to the producer, and decides when it flushes.

use super::binary::{self, BinaryWatch};
use super::encoding::Encoders;
use super::format::InputFormat;
use super::input::Input;
use super::lines::Lines;
use super::receipt::Receipt;
use crate::waiting::WAIT_MAX;
use bytes::Bytes;
use client::records::{Producer, SendOutcome};
use client::{Cluster, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use terminal::{Progress, note};

/// Records leave when the input pauses for so long, and after `WAIT_MAX` at the latest.
const LINGER: Duration = Duration::from_millis(5);
/// The terminal driver of Linux drops the rest of a longer line (termios(3)).
const TYPED_LINE_BYTES: usize = 4095;

pub(super) struct Transfer<'a> {
    cluster: Cluster,
    producer: Producer,
    format: &'a InputFormat,
    encoders: Encoders,
    input: Input,
    receipt: &'a mut Receipt,
    /// The numbers of the lines that wait in the producer.
    waiting: Vec<u64>,
    last_flush: Instant,
}

impl<'a> Transfer<'a> {
    pub fn new(
        cluster: Cluster,
        producer: Producer,
        format: &'a InputFormat,
        encoders: Encoders,
        input: Input,
        receipt: &'a mut Receipt,
    ) -> Self {
        Transfer {
            cluster,
            producer,
            format,
            encoders,
            input,
            receipt,
            waiting: Vec::new(),
            last_flush: Instant::now(),
        }
    }

    /// Stops at the first bad line, and sends all lines before it.
    pub fn run(mut self, lines: Lines, first_line: u64, stop: &AtomicBool) -> Result<(), String> {
        let progress = (!self.input.is_typed()).then(|| Progress::bytes("Sending"));
        if let Some((progress, size)) = progress.as_ref().zip(self.input.size()) {
            progress.set(0, size);
        }
        let read = self.read_all(lines, first_line, stop, progress.as_ref());
        self.flush().and(read)
    }

    fn read_all(
        &mut self,
        mut lines: Lines,
        first_line: u64,
        stop: &AtomicBool,
        progress: Option<&Progress>,
    ) -> Result<(), String> {
        let mut number = 1;
        let mut watch = (self.format.assumes_text() && !self.input.is_typed()).then(BinaryWatch::default);
        while !lines.has_ended() {
            let wait = if self.waiting.is_empty() { WAIT_MAX } else { LINGER };
            let read = self.input.read(wait).map_err(|error| format!("cannot read line {number}: {error}"))?;
            // Ctrl-C also ends the program that writes to the pipe, so the last line may be cut short.
            if stop.load(Ordering::Relaxed) {
                return Err("a signal has stopped the command before the end of its input".to_owned());
            }
            let is_idle = read.is_none();
            if let Some(bytes) = read {
                if watch.as_mut().is_some_and(|watch| watch.notices(bytes)) {
                    note(binary::WARNING);
                }
                progress.inspect(|progress| progress.advance(bytes.len() as u64));
                lines.feed(bytes);
            }
            while let Some(line) = lines.take().map_err(|reason| format!("line {number}: {reason}"))? {
                if number == first_line && self.format.is_unexpected_json(&line) {
                    let advice = "add --input json to copy the records, or --input text to send each line as a value";
                    return Err(format!("line {number} looks like the output of `pollux consume --json`; {advice}"));
                }
                if number >= first_line {
                    self.push(number, line)?;
                }
                number += 1;
            }
            if is_idle || self.input.is_typed() || self.last_flush.elapsed() >= WAIT_MAX {
                self.flush()?;
            }
        }
        Ok(())
    }

    fn push(&mut self, number: u64, line: Bytes) -> Result<(), String> {
        if self.input.is_typed() && line.len() == TYPED_LINE_BYTES {
            return Err(format!("line {number}: the terminal cuts a line at {TYPED_LINE_BYTES} bytes; use --file"));
        }
        let record = self.format.record(line, &self.encoders).map_err(|reason| format!("line {number}: {reason}"))?;
        let Some(record) = record else { return Ok(()) };
        if !self.producer.has_room_for(&record) {
            self.flush()?;
        }
        self.producer.push(record).map_err(|error| match error.kind() {
            ErrorKind::NotFound if self.format.takes_partitions() => {
                format!("line {number}: {error}, or add --repartition")
            }
            _ => format!("line {number}: {error}"),
        })?;
        self.waiting.push(number);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), String> {
        let outcomes = self.producer.flush(&mut self.cluster);
        self.last_flush = Instant::now();
        for outcome in outcomes.iter().filter(|_| self.input.is_typed()) {
            if let SendOutcome::Stored(delivery) = outcome {
                note(&format!("  sent to partition {}, offset {}", delivery.partition, delivery.offset));
            }
        }
        self.receipt.add(&std::mem::take(&mut self.waiting), &outcomes)
    }
}
