//! The checks of Kafka's log before it appends a batch. The result depends only on the bytes, the settings of the
//! topic, and the time.
//!
//! The order of the checks is Kafka's, because the first error decides the answer: framing and version, codec, number
//! of batches, base offset, size, CRC, the counts in the header, then each record. There is one difference. Kafka
//! accepts a batch whose records are not numbered 0, 1, 2 and so on: uncompressed ones are stored with gaps or repeated
//! offsets, and compressed ones are renumbered. Both are refused here.
//!
//! A compressed batch that passes is stored as it was sent. The leader writes only into the header.

use crate::builder::{BatchBuilder, BatchProducer};
use crate::checked_batch::CheckedBatch;
use crate::compression::{Codec, Compression, InflateError, Strictness};
use crate::header::{BatchError, BatchHeader, BatchView, NO_TIMESTAMP, restamp_timestamp};
use crate::record::RecordError;
use crate::record_summary::{RecordSummary, walk_record_summaries};
use crate::stream::{InflateLimits, StreamError, Walk, walk_plain, walk_records};
use base::limits::INFLATE_BYTES_MAX;
use base::{Offset, ProducerId, Sequence, TimestampType, WallMillis};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A Produce request of a client. Everything is checked.
    Client,
    /// A coordinator of this cluster. It may write control batches. Its records are not checked for their numbers.
    Coordinator,
    /// The fetch of a follower. The leader has checked the records, so offsets may have gaps.
    Replica,
}

/// The limits and settings that a batch has to obey. They follow from the settings of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendRules {
    pub origin: AppendOrigin,
    /// `max.message.bytes`, for the whole batch as it is stored.
    pub batch_bytes_max: u32,
    /// `segment.bytes`. A batch has to fit into one segment.
    pub segment_bytes: u32,
    pub inflate: InflateLimits,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`. The largest number, which is Kafka's
    /// default, means no limit.
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    /// True if `cleanup.policy` contains `compact`.
    pub compacted: bool,
    /// `compression.type`. None stands for `producer`.
    pub compression: Option<Compression>,
    /// False for versions of Produce below 7.
    pub zstd_allowed: bool,
}

/// A batch may inflate to this many times `max.message.bytes`, and always to `INFLATED_BYTES_ALLOWED`. Kafka has no limit,
/// but a small batch must not occupy a helper thread for long, nor the cleaner's memory.
const INFLATE_RATIO_MAX: usize = 256;
const INFLATED_BYTES_ALLOWED: usize = 256 << 20;

/// A refusal names so many records, and the next one with a wrong timestamp. A large batch may have millions.
const NAMED_RECORDS_MAX: usize = 4096;

impl AppendRules {
    /// The limits for a batch that is to be appended. `inflate` also covers batches that earlier settings have let in.
    pub(crate) fn inflate_on_append(&self) -> InflateLimits {
        let of_topic = (self.batch_bytes_max as usize).saturating_mul(INFLATE_RATIO_MAX).max(INFLATED_BYTES_ALLOWED);
        InflateLimits { batch_bytes_max: self.inflate.batch_bytes_max.min(of_topic), ..self.inflate }
    }
}

/// What the leader writes into the timestamp fields of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampStamp {
    /// Nothing. The fields are right.
    AsSent,
    /// The largest timestamp of the records, and the type CreateTime.
    Max(WallMillis),
    /// The time of the append, and the type LogAppendTime.
    AppendTime,
}

impl TimestampStamp {
    /// Writes into the batch that was checked.
    pub fn write(self, batch: &mut [u8], append_time: WallMillis) {
        match self {
            TimestampStamp::AsSent => {}
            TimestampStamp::Max(max) => restamp_timestamp(batch, TimestampType::CreateTime, max),
            TimestampStamp::AppendTime => restamp_timestamp(batch, TimestampType::LogAppendTime, append_time),
        }
    }
}

/// The result for a batch that may be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidationResult {
    pub header: BatchHeader,
    /// The largest timestamp of the records, or -1 if there is none. With `LogAppendTime`, the time of the append
    /// replaces it.
    pub max_timestamp: WallMillis,
    pub timestamp: TimestampStamp,
    /// The batch has to be compressed with this codec, because the topic demands another one than the batch has.
    /// `check_and_rebuild` does that.
    pub rebuild: Option<Compression>,
    /// The batch was sent with another codec.
    pub is_recompressed: bool,
}

impl ValidationResult {
    /// The size of the batch in bytes. The input may contain more bytes, which are not appended.
    pub fn size(&self) -> usize {
        self.header.size as usize
    }

    /// Whether the leader changes neither the codec nor the timestamps of the batch.
    pub fn is_stored_as_sent(&self) -> bool {
        self.rebuild.is_none() && self.timestamp == TimestampStamp::AsSent
    }

    /// Returns the batch at the start of `bytes`, which are those that were checked. None if the leader has to change
    /// its timestamps first: `stamp` does that in a copy.
    #[inline]
    pub fn as_sent<'a>(&self, bytes: &'a [u8]) -> Option<CheckedBatch<'a>> {
        (self.timestamp == TimestampStamp::AsSent).then(|| CheckedBatch::new(self.header, &bytes[..self.size()]))
    }

    /// Writes the timestamps that the leader has to set. `batch` is exactly the batch that was checked.
    pub fn stamp<'a>(&self, batch: &'a mut [u8], append_time: WallMillis) -> CheckedBatch<'a> {
        self.timestamp.write(batch, append_time);
        let (view, _) = BatchView::parse(batch).expect("the batch was checked");
        CheckedBatch::new(view.header(), view.bytes())
    }
}

/// Why a whole batch is refused with INVALID_RECORD.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatch {
    #[error("the request has no record batch")]
    None,
    #[error("the request has more than one record batch")]
    Several,
    #[error("magic {0} is an old message format; only magic 2 is accepted")]
    OldMagic(i8),
    #[error("the base offset is {0}, but has to be 0")]
    BaseOffset(i64),
    #[error("the header counts {count} records, but its last offset delta is {last_offset_delta}")]
    Count { count: i32, last_offset_delta: i32 },
    #[error("clients cannot write control records")]
    Control,
    #[error("sequence {} of producer {} is negative", .sequence.0, .producer.0)]
    Sequence { producer: ProducerId, sequence: Sequence },
    #[error("record {index}: {error}")]
    Record { index: u32, error: RecordError },
    /// `max.decompressed.message.bytes`. Kafka checks it only in compressed batches.
    #[error("record {index} has {size} bytes, more than the limit of {most}")]
    RecordTooLarge { index: u32, size: u32, most: u32 },
    #[error("record {index} has the offset delta {offset_delta}")]
    OffsetDelta { index: u32, offset_delta: i32 },
}

/// A record that is refused. The answer to the client lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRefusal {
    /// The index of the record in its batch.
    pub index: u32,
    pub reason: RecordReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordReason {
    #[error("a compacted topic needs records with a key")]
    NoKey,
    #[error("timestamp {} is not between {} and {}", .timestamp.0, .earliest.0, .latest.0)]
    Timestamp { timestamp: WallMillis, earliest: WallMillis, latest: WallMillis },
    #[error("only the broker can set timestamps of the type LogAppendTime")]
    AppendTime,
}

impl RecordReason {
    /// True if the error code is INVALID_TIMESTAMP. All others have INVALID_RECORD.
    pub fn is_timestamp(self) -> bool {
        self != RecordReason::NoKey
    }
}

/// Why a batch is not appended. Each comment names the error code that the client gets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchRefusal {
    /// CORRUPT_MESSAGE.
    #[error(transparent)]
    Corrupt(BatchError),
    /// INVALID_RECORD.
    #[error(transparent)]
    Invalid(InvalidBatch),
    /// INVALID_TIMESTAMP if any of these records has a wrong timestamp, else INVALID_RECORD.
    #[error("{} records are invalid, the first one because: {}", count_of(.0), .0[0].reason)]
    Records(Vec<RecordRefusal>),
    /// MESSAGE_TOO_LARGE.
    #[error("the batch has {size} bytes, more than the limit of {most}")]
    TooLarge { size: usize, most: u32 },
    /// RECORD_LIST_TOO_LARGE.
    #[error("the batch has {size} bytes, more than a segment, which has {most}")]
    LargerThanSegment { size: usize, most: u32 },
    /// UNSUPPORTED_COMPRESSION_TYPE.
    #[error("zstd needs a newer version of the Produce request")]
    ZstdNotAllowed,
    /// UNKNOWN_SERVER_ERROR, because Kafka has no error code for an unknown codec.
    #[error("codec {0} does not exist")]
    UnknownCodec(u8),
    /// UNKNOWN_SERVER_ERROR. The CRC is right, but the compressed bytes are damaged.
    #[error(transparent)]
    Undecodable(InflateError),
    /// MESSAGE_TOO_LARGE, which makes the Java client split the batch. Kafka has no such limit.
    #[error("the batch inflates to more than {most} bytes")]
    InflatesTooFar { most: usize },
}

impl BatchRefusal {
    /// True if the error code is INVALID_TIMESTAMP.
    pub fn is_timestamp(&self) -> bool {
        matches!(self, BatchRefusal::Records(records) if records.iter().any(|record| record.reason.is_timestamp()))
    }
}

impl From<StreamError> for BatchRefusal {
    fn from(error: StreamError) -> BatchRefusal {
        match error {
            StreamError::UnknownCodec(id) => BatchRefusal::UnknownCodec(id),
            StreamError::Record { index, error } => BatchRefusal::Invalid(InvalidBatch::Record { index, error }),
            StreamError::RecordTooLarge { index, size, most } => {
                BatchRefusal::Invalid(InvalidBatch::RecordTooLarge { index, size, most })
            }
            StreamError::Inflate(InflateError::TooLarge { cap }) => BatchRefusal::InflatesTooFar { most: cap },
            StreamError::Inflate(error) => BatchRefusal::Undecodable(error),
        }
    }
}

/// All checks that do not read the records. Returns the codec.
#[inline(always)]
pub(crate) fn check_head(
    view: &BatchView<'_>,
    header: &BatchHeader,
    rules: &AppendRules,
) -> Result<Codec, BatchRefusal> {
    if rules.origin == AppendOrigin::Client && header.base_offset != Offset::ZERO {
        return Err(BatchRefusal::Invalid(InvalidBatch::BaseOffset(header.base_offset.0)));
    }
    check_size(view.size(), rules)?;
    view.check_crc().map_err(BatchRefusal::Corrupt)?;
    let codec = header.attributes.codec().map_err(|unknown| BatchRefusal::UnknownCodec(unknown.0))?;
    check_numbers(view, header, rules)?;
    Ok(codec)
}

fn check_size(size: usize, rules: &AppendRules) -> Result<(), BatchRefusal> {
    if rules.origin != AppendOrigin::Replica && size > rules.batch_bytes_max as usize {
        return Err(BatchRefusal::TooLarge { size, most: rules.batch_bytes_max });
    }
    Ok(())
}

/// Checks the size of the batch that is stored. This is the last check, because a rebuilt batch may be smaller or
/// larger.
fn check_stored_size(size: usize, rules: &AppendRules) -> Result<(), BatchRefusal> {
    check_size(size, rules)?;
    if size > rules.segment_bytes as usize {
        return Err(BatchRefusal::LargerThanSegment { size, most: rules.segment_bytes });
    }
    Ok(())
}

/// Finds the end of the batch, and checks that no other batch follows. As in Kafka, an incomplete batch behind it is
/// ignored.
#[inline(always)]
pub(crate) fn only_batch<'a>(bytes: &'a [u8], rules: &AppendRules) -> Result<BatchView<'a>, BatchRefusal> {
    let (view, rest) = BatchView::parse(bytes).map_err(framing)?;
    if view.codec() == Ok(Codec::Zstd) && !rules.zstd_allowed {
        return Err(BatchRefusal::ZstdNotAllowed);
    }
    if rest.is_empty() {
        return Ok(view);
    }
    match BatchView::parse(rest) {
        Err(BatchError::Incomplete { .. }) => Ok(view),
        Err(error @ (BatchError::UnknownMagic(_) | BatchError::Length(_))) => Err(framing(error)),
        _ => Err(BatchRefusal::Invalid(InvalidBatch::Several)),
    }
}

fn framing(error: BatchError) -> BatchRefusal {
    match error {
        BatchError::Incomplete { .. } => BatchRefusal::Invalid(InvalidBatch::None),
        BatchError::OldMagic(magic) => BatchRefusal::Invalid(InvalidBatch::OldMagic(magic)),
        error => BatchRefusal::Corrupt(error),
    }
}

/// Checks the number of records in the header. Kafka checks it only for clients. Here coordinators have to send a right
/// number too, because the partition assigns as many offsets.
#[inline(always)]
fn check_numbers(view: &BatchView<'_>, header: &BatchHeader, rules: &AppendRules) -> Result<(), BatchRefusal> {
    let (count, last_offset_delta) = (header.records_count, header.last_offset_delta);
    let wrong_count = || BatchRefusal::Invalid(InvalidBatch::Count { count, last_offset_delta });
    if rules.origin == AppendOrigin::Replica {
        return view.check_counts().map_err(|_| wrong_count());
    }
    if last_offset_delta < 0 || count <= 0 || i64::from(count) != i64::from(last_offset_delta) + 1 {
        return Err(wrong_count());
    }
    if rules.origin == AppendOrigin::Coordinator {
        return Ok(());
    }
    if header.attributes.is_control() {
        return Err(BatchRefusal::Invalid(InvalidBatch::Control));
    }
    let (producer, sequence) = (header.producer_id, header.base_sequence);
    if producer.0 >= 0 && sequence.0 < 0 {
        return Err(BatchRefusal::Invalid(InvalidBatch::Sequence { producer, sequence }));
    }
    Ok(())
}

/// Checks one batch with its records. An uncompressed batch that passes causes no allocation.
///
/// A loop calls `check_inline` instead, which leaves long checks to `LongCheck`.
pub fn check_batch(bytes: &[u8], rules: &AppendRules, now: WallMillis) -> Result<ValidationResult, BatchRefusal> {
    let view = only_batch(bytes, rules)?;
    check_framed(&view, &view.header(), rules, now)
}

fn check_framed(
    view: &BatchView<'_>,
    header: &BatchHeader,
    rules: &AppendRules,
    now: WallMillis,
) -> Result<ValidationResult, BatchRefusal> {
    check_walked(view, header, rules, now, |records| {
        if rules.origin == AppendOrigin::Replica {
            return Ok(());
        }
        let visit = |index, record| records.visit(header, rules, index, record);
        walk_record_summaries(view, rules.inflate_on_append(), Strictness::Strict, visit)
    })
}

/// Checks a batch whose records `walk` visits.
#[inline(always)]
fn check_walked(
    view: &BatchView<'_>,
    header: &BatchHeader,
    rules: &AppendRules,
    now: WallMillis,
    walk: impl FnOnce(&mut RecordsCheck) -> Result<(), StreamError>,
) -> Result<ValidationResult, BatchRefusal> {
    let codec = check_head(view, header, rules)?;
    let mut records = RecordsCheck::new(now);
    walk(&mut records)?;
    conclude(header, codec, rules, records)
}

/// The result for a batch whose records were all visited.
#[inline(always)]
pub(crate) fn conclude(
    header: &BatchHeader,
    codec: Codec,
    rules: &AppendRules,
    records: RecordsCheck,
) -> Result<ValidationResult, BatchRefusal> {
    let mut checked = ValidationResult {
        header: *header,
        max_timestamp: header.max_timestamp,
        timestamp: TimestampStamp::AsSent,
        rebuild: None,
        is_recompressed: false,
    };
    if rules.origin != AppendOrigin::Replica {
        checked.max_timestamp = records.finish()?;
        let is_as_sent = header.attributes.timestamp_type() == TimestampType::CreateTime
            && header.max_timestamp == checked.max_timestamp;
        checked.timestamp = match rules.timestamp_type {
            TimestampType::LogAppendTime => TimestampStamp::AppendTime,
            TimestampType::CreateTime if is_as_sent => TimestampStamp::AsSent,
            TimestampType::CreateTime => TimestampStamp::Max(checked.max_timestamp),
        };
        // Control batches are never compressed, whatever the topic demands.
        let is_control = header.attributes.is_control();
        checked.rebuild = rules.compression.filter(|target| target.codec != codec && !is_control);
    }
    if checked.rebuild.is_none() {
        check_stored_size(header.size as usize, rules)?;
    }
    Ok(checked)
}

/// What the records of a batch have shown so far.
pub(crate) struct RecordsCheck {
    now: WallMillis,
    max_timestamp: WallMillis,
    refused: Vec<RecordRefusal>,
    misnumbered: Option<InvalidBatch>,
}

impl RecordsCheck {
    pub(crate) fn new(now: WallMillis) -> RecordsCheck {
        RecordsCheck { now, max_timestamp: NO_TIMESTAMP, refused: Vec::new(), misnumbered: None }
    }

    #[inline]
    pub(crate) fn visit(
        &mut self,
        header: &BatchHeader,
        rules: &AppendRules,
        index: u32,
        record: RecordSummary,
    ) -> Walk {
        if i64::from(record.offset_delta) != i64::from(index) {
            self.misnumbered = Some(InvalidBatch::OffsetDelta { index, offset_delta: record.offset_delta });
            return Walk::Stop;
        }
        let timestamp = header.timestamp_at(record.timestamp_delta);
        if rules.compacted && !record.has_key {
            name_record(&mut self.refused, RecordRefusal { index, reason: RecordReason::NoKey });
        } else if let Some(reason) = refuse_timestamp(timestamp, header.attributes.timestamp_type(), rules, self.now) {
            name_record(&mut self.refused, RecordRefusal { index, reason });
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        Walk::Continue
    }

    /// Returns the largest timestamp of the records.
    #[inline(always)]
    fn finish(self) -> Result<WallMillis, BatchRefusal> {
        if let Some(misnumbered) = self.misnumbered {
            return Err(BatchRefusal::Invalid(misnumbered));
        }
        if self.refused.is_empty() { Ok(self.max_timestamp) } else { Err(BatchRefusal::Records(self.refused)) }
    }
}

/// A wrong timestamp decides the error code, so the first one is named wherever it is.
#[cold]
fn name_record(refused: &mut Vec<RecordRefusal>, record: RecordRefusal) {
    let may_decide_code = refused.len() == NAMED_RECORDS_MAX && record.reason.is_timestamp();
    if refused.len() < NAMED_RECORDS_MAX || may_decide_code {
        refused.push(record);
    }
}

fn count_of(refused: &[RecordRefusal]) -> String {
    format!("{}{}", if refused.len() < NAMED_RECORDS_MAX { "" } else { "at least " }, refused.len())
}

/// Checks a timestamp against the limits of the topic. A record without a timestamp (-1) always passes. As in Kafka, a
/// batch that claims the type LogAppendTime passes in a topic with CreateTime, and gets that type.
fn refuse_timestamp(
    timestamp: WallMillis,
    claimed: TimestampType,
    rules: &AppendRules,
    now: WallMillis,
) -> Option<RecordReason> {
    if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        let (before, after) = (rules.timestamp_before_max_ms, rules.timestamp_after_max_ms);
        // Near the smallest and largest numbers, Kafka's subtraction overflows. This one gives the same result.
        let age = now.0.wrapping_sub(timestamp.0);
        let outside = age > before || age.wrapping_neg() > after;
        return outside.then(|| RecordReason::Timestamp {
            timestamp,
            earliest: WallMillis(now.0.saturating_sub(before)),
            latest: WallMillis(now.0.saturating_add(after)),
        });
    }
    (claimed == TimestampType::LogAppendTime).then_some(RecordReason::AppendTime)
}

/// The largest uncompressed batch that a loop checks itself. 4,096 records in 256 KiB take 100 us: 20 ns for each
/// record, and 33 us for each MiB of large records. 1 KiB takes 80 to 200 ns.
const INLINE_RECORDS_MAX: i32 = 4096;
pub(crate) const INLINE_BYTES_MAX: usize = 256 * 1024;
/// The largest compressed batch that a loop checks at once. That takes 1 to 25 us in any codec.
const INLINE_PACKED_BYTES_MAX: usize = 2 * 1024;
const INLINE_INFLATED_BYTES_MAX: usize = 16 * 1024;

/// Checks a batch if that is quick enough for a loop. None if `LongCheck` has to do it.
#[inline]
pub fn check_inline(
    bytes: &[u8],
    rules: &AppendRules,
    now: WallMillis,
) -> Option<Result<ValidationResult, BatchRefusal>> {
    let view = match only_batch(bytes, rules) {
        Ok(view) => view,
        Err(refusal) => return Some(Err(refusal)),
    };
    let header = view.header();
    let is_compressed = header.attributes.codec() != Ok(Codec::None);
    if rules.origin == AppendOrigin::Replica {
        return Some(check_framed(&view, &header, rules, now));
    }
    if !is_compressed && fits_loop(&header) {
        // Uncompressed batches are the most frequent ones. Walking them directly saves the choice of a decoder.
        return Some(check_walked(&view, &header, rules, now, |records| {
            walk_plain(&view, |index, record| records.visit(&header, rules, index, record.into()))
        }));
    }
    let budget = INLINE_INFLATED_BYTES_MAX.min(rules.inflate.batch_bytes_max);
    if !is_compressed || view.size() > INLINE_PACKED_BYTES_MAX {
        return None;
    }
    let bounded = AppendRules { inflate: InflateLimits { batch_bytes_max: budget, ..rules.inflate }, ..*rules };
    match check_framed(&view, &header, &bounded, now) {
        Err(BatchRefusal::InflatesTooFar { .. }) if budget < rules.inflate.batch_bytes_max => None,
        result => Some(result),
    }
}

fn fits_loop(header: &BatchHeader) -> bool {
    header.size as usize <= INLINE_BYTES_MAX && header.records_count <= INLINE_RECORDS_MAX
}

/// Checks a batch, unless `checked` has the result, and rebuilds it if the topic demands another codec. This may take
/// too long for a loop. Returns exactly one batch, with its own check result.
pub fn check_and_rebuild(
    bytes: &[u8],
    checked: Option<ValidationResult>,
    rules: &AppendRules,
    now: WallMillis,
) -> Result<(Vec<u8>, ValidationResult), BatchRefusal> {
    let checked = checked.map_or_else(|| check_batch(bytes, rules, now), Ok)?;
    let batch = &bytes[..checked.size()];
    let Some(target) = checked.rebuild else { return Ok((batch.to_vec(), checked)) };
    let (view, _) = BatchView::parse(batch).expect("the batch was checked");
    rebuild(&view, &checked, target, rules)
}

/// Writes the records of a batch into a new one with another codec, for topics that set `compression.type`. Offset,
/// leader epoch and append time are set later, as in any batch.
///
/// Returns the new batch with its own check result.
pub fn rebuild(
    batch: &BatchView<'_>,
    checked: &ValidationResult,
    target: Compression,
    rules: &AppendRules,
) -> Result<(Vec<u8>, ValidationResult), BatchRefusal> {
    let header = batch.header();
    let mut builder = BatchBuilder::new();
    builder.compression(target).transactional(header.attributes.is_transactional());
    if let Some(producer) = header.producer() {
        let base_sequence = Some(producer.base_sequence);
        builder.producer(BatchProducer { id: producer.id, epoch: producer.epoch, base_sequence });
    }
    let limits = rules.inflate_on_append();
    // The records may grow, because their timestamps get another base.
    let is_too_large = |builder: &BatchBuilder| builder.size() > INFLATE_BYTES_MAX;
    walk_records(batch, limits, |_, record| {
        builder.append_view(header.timestamp_at(record.timestamp_delta), record);
        if is_too_large(&builder) { Walk::Stop } else { Walk::Continue }
    })?;
    if is_too_large(&builder) {
        return Err(BatchRefusal::InflatesTooFar { most: INFLATE_BYTES_MAX });
    }
    let bytes = builder.build();
    check_stored_size(bytes.len(), rules)?;
    let timestamp = match checked.timestamp {
        TimestampStamp::AppendTime => TimestampStamp::AppendTime,
        TimestampStamp::AsSent | TimestampStamp::Max(_) => TimestampStamp::AsSent,
    };
    let (view, _) = BatchView::parse(&bytes).expect("it was just built");
    let checked =
        ValidationResult { header: view.header(), rebuild: None, is_recompressed: true, timestamp, ..*checked };
    Ok((bytes, checked))
}

#[cfg(test)]
pub(crate) mod tests;
