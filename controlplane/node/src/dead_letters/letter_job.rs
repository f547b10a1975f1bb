//! Builds one batch of dead letters, with Kafka's headers. This runs on a job thread, because it decompresses records.

use super::problem::Misconfiguration;
use super::route::{LetterRoute, LetterSource};
use base::{Offset, WallMillis};
use batch::{
    BATCH_HEADER_SIZE, BatchBuilder, BatchView, Batches, HeaderView, InflateLimits, RecordView, Walk, walk_records,
};
use bytes::Bytes;
use link::{DeadLetterCause, DeadLetterRange};
use std::collections::VecDeque;

/// The most offsets that one job handles.
pub(super) const LETTERS_MAX: usize = 8192;
/// A letter is at most this much longer in a full batch than alone: one byte each for its offset delta and its length.
const GROWTH_BYTES_MAX: usize = 2;
/// A job decompresses at most this much of one source batch, and begins no further batch after this much in all.
const INFLATED_BYTES_MAX: usize = 64 << 20;

/// What is known of the source partition, from the first offset of a job on.
#[derive(Clone, Debug)]
pub(super) struct SourceRecords {
    pub batches: Bytes,
    /// An offset before this one has its record in `batches`, or has none.
    pub end: Offset,
}

impl SourceRecords {
    pub const NONE: SourceRecords = SourceRecords::missing_before(Offset(i64::MAX));

    pub const fn missing_before(end: Offset) -> SourceRecords {
        SourceRecords { batches: Bytes::new(), end }
    }
}

/// Both sizes include the header of the batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct LetterLimits {
    /// For a batch of several letters.
    pub batch_bytes: usize,
    /// For a batch of one letter.
    pub letter_bytes: usize,
}

#[derive(Clone, Debug)]
pub struct LetterJob {
    pub(super) round: u64,
    pub(super) source: LetterSource,
    pub(super) route: LetterRoute,
    pub(super) ranges: VecDeque<DeadLetterRange>,
    pub(super) records: SourceRecords,
    pub(super) limits: LetterLimits,
    pub(super) timestamp: WallMillis,
}

#[derive(Clone, Debug)]
pub struct BuiltLetters {
    pub(super) round: u64,
    pub(super) batch: Bytes,
    pub(super) summary: LetterSummary,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LetterSummary {
    /// The job has handled all its offsets before this one, and at least one.
    pub end: Offset,
    pub bytes: usize,
    pub letters: u64,
    /// Letters with the key and the value of their record.
    pub copies: u64,
    /// Offsets whose letter the topic would refuse, and the last reason for that.
    pub dropped: u64,
    pub drop_reason: Option<Misconfiguration>,
}

impl LetterJob {
    pub(crate) fn run(self) -> BuiltLetters {
        let SourceRecords { batches, end } = self.records.clone();
        let mut builder = LetterBuilder {
            job: self,
            batch: BatchBuilder::new(),
            single: BatchBuilder::new(),
            summary: LetterSummary::default(),
            inflated_bytes: 0,
            is_full: false,
        };
        for batch in Batches::new(&batches).map_while(Result::ok) {
            builder.add_missing_before(batch.base_offset());
            if !batch.is_control() && builder.next_offset().is_some_and(|next| next <= batch.last_offset()) {
                builder.add_from(&batch);
            }
        }
        builder.add_missing_before(end);
        let LetterBuilder { job, batch, summary, .. } = builder;
        assert!(summary.letters + summary.dropped > 0, "each job makes progress");
        let summary = LetterSummary { bytes: batch.size(), ..summary };
        BuiltLetters { round: job.round, batch: batch.build().into(), summary }
    }
}

struct LetterBuilder {
    /// Its ranges have the offsets that are not handled yet.
    job: LetterJob,
    batch: BatchBuilder,
    /// Measures a letter.
    single: BatchBuilder,
    summary: LetterSummary,
    inflated_bytes: usize,
    is_full: bool,
}

impl LetterBuilder {
    fn next_offset(&self) -> Option<Offset> {
        self.job.ranges.front().filter(|_| !self.is_full).map(|range| range.first)
    }

    fn add_missing_before(&mut self, end: Offset) {
        while self.next_offset().is_some_and(|next| next < end) {
            self.add(None);
        }
    }

    /// A record that cannot be read gets a letter without key and value.
    fn add_from(&mut self, batch: &BatchView<'_>) {
        let header = batch.header();
        let limits = InflateLimits { batch_bytes_max: INFLATED_BYTES_MAX, record_bytes_max: INFLATED_BYTES_MAX as u32 };
        let walked = walk_records(batch, limits, |_, record| {
            self.inflated_bytes += record.size;
            let offset = header.offset_at(record.offset_delta);
            self.add_missing_before(offset);
            if self.next_offset() == Some(offset) {
                self.add(Some(record));
            }
            if self.next_offset().is_some_and(|next| next <= header.last_offset()) {
                Walk::Continue
            } else {
                Walk::Stop
            }
        });
        self.add_missing_before(header.next_offset());
        self.is_full |= walked.is_err() || self.inflated_bytes >= INFLATED_BYTES_MAX;
    }

    /// Handles the next offset, or finds that the batch is full.
    fn add(&mut self, record: Option<&RecordView<'_>>) {
        let LetterJob { source, route, ranges, limits, timestamp, .. } = &self.job;
        let range = ranges[0];
        let partition = source.partition.index.0.to_string();
        let offset = range.first.0.to_string();
        let delivery_count = range.delivery_count.to_string();
        let headers = [
            header("__dlq.errors.topic", &route.source_topic),
            header("__dlq.errors.partition", &partition),
            header("__dlq.errors.offset", &offset),
            header("__dlq.errors.group", &source.group),
            header("__dlq.errors.delivery.count", &delivery_count),
            header("__dlq.errors.message", cause_text(range.cause)),
        ];
        let key = record.and_then(|record| record.key);
        let value = record.and_then(|record| record.value);
        self.single.clear();
        let size = self.single.append(*timestamp, key, value, &headers).size();
        let size_together = self.batch.size() + size - BATCH_HEADER_SIZE + GROWTH_BYTES_MAX;
        if size > limits.letter_bytes && record.is_some() {
            self.add(None);
        } else if size > limits.letter_bytes {
            self.drop_letter(Misconfiguration::TooLarge);
        } else if route.needs_keys && key.is_none() {
            self.drop_letter(Misconfiguration::NoKey);
        } else if size_together > limits.batch_bytes && !self.batch.is_empty() {
            self.is_full = true;
        } else {
            self.batch.append(*timestamp, key, value, &headers);
            debug_assert!(self.batch.size() <= size_together.min(limits.letter_bytes));
            self.summary.letters += 1;
            self.summary.copies += u64::from(record.is_some());
            self.finish_offset();
        }
    }

    fn drop_letter(&mut self, reason: Misconfiguration) {
        self.summary.dropped += 1;
        self.summary.drop_reason = Some(reason);
        self.finish_offset();
    }

    fn finish_offset(&mut self) {
        let range = &mut self.job.ranges[0];
        range.first = range.first.plus(1);
        self.summary.end = range.first;
        self.job.ranges.pop_front_if(|range| range.first > range.last);
        self.is_full = self.summary.letters + self.summary.dropped == LETTERS_MAX as u64;
    }
}

fn header<'a>(key: &'a str, value: &'a str) -> HeaderView<'a> {
    HeaderView { key: key.as_bytes(), value: Some(value.as_bytes()) }
}

/// Applications compare these texts, so they are Kafka's.
fn cause_text(cause: DeadLetterCause) -> &'static str {
    match cause {
        DeadLetterCause::Rejected => "Offset rejected by client.",
        DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    }
}
