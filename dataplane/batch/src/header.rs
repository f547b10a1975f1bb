//! The header of a batch, which is the 61 bytes before its records (KIP-98): layout, a borrowed view, an owned struct,
//! and changes in place.
//!
//! The CRC covers everything from the attributes on. Base offset and leader epoch come before them, so they can be
//! changed without a new CRC.

use crate::compression::{Codec, UnknownCodec};
use crate::record::Records;
use base::crc32c::{append_crc, crc32c};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampType, WallMillis};

/// The position of each field. All numbers are big-endian.
mod at {
    pub const BASE_OFFSET: usize = 0;
    pub const LENGTH: usize = BASE_OFFSET + 8;
    pub const PARTITION_LEADER_EPOCH: usize = LENGTH + 4;
    pub const MAGIC: usize = PARTITION_LEADER_EPOCH + 4;
    pub const CRC: usize = MAGIC + 1;
    pub const ATTRIBUTES: usize = CRC + 4;
    pub const LAST_OFFSET_DELTA: usize = ATTRIBUTES + 2;
    pub const BASE_TIMESTAMP: usize = LAST_OFFSET_DELTA + 4;
    pub const MAX_TIMESTAMP: usize = BASE_TIMESTAMP + 8;
    pub const PRODUCER_ID: usize = MAX_TIMESTAMP + 8;
    pub const PRODUCER_EPOCH: usize = PRODUCER_ID + 8;
    pub const BASE_SEQUENCE: usize = PRODUCER_EPOCH + 2;
    pub const RECORDS_COUNT: usize = BASE_SEQUENCE + 4;
    pub const RECORDS: usize = RECORDS_COUNT + 4;
}

/// The size of a batch without records.
pub const BATCH_HEADER_SIZE: usize = at::RECORDS;
/// The first byte that the CRC of a batch covers.
pub const CRC_COVERS_FROM: usize = at::ATTRIBUTES;
/// Bytes up to and with the length field. The length does not count them.
pub(crate) const BEFORE_LENGTH: usize = at::PARTITION_LEADER_EPOCH;
/// The only version of batches that is stored. Versions 0 and 1 are message sets, which Kafka 4 refuses.
pub const MAGIC: i8 = 2;
/// Stands for a missing timestamp. It is no `Option`, because clients may send any negative timestamp.
pub const NO_TIMESTAMP: WallMillis = WallMillis(-1);
/// The smallest length of a message in any version. Shorter bytes are no batch.
const SMALLEST_LENGTH: i32 = 14;

const _: () = assert!(BATCH_HEADER_SIZE == 61);

/// Why bytes are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the batch has {need} bytes, but only {have} were received")]
    Incomplete { have: usize, need: usize },
    #[error("the length {0} is too small for a batch")]
    Length(i32),
    #[error("magic {0} is unknown")]
    UnknownMagic(i8),
    #[error("magic {0} is an old message format")]
    OldMagic(i8),
    #[error("{0} unexpected bytes follow the batch")]
    Trailing(usize),
    #[error("the batch claims the CRC {stored:#010x}, but has {computed:#010x}")]
    Crc { stored: u32, computed: u32 },
    #[error("the batch cannot have {count} records and a last offset delta of {last_offset_delta}")]
    Count { count: i32, last_offset_delta: i32 },
}

/// The attribute bits of a batch. Unknown bits are kept, so that a header is written as it was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attributes(pub u16);

impl Attributes {
    const CODEC: u16 = 0x07;
    const LOG_APPEND_TIME: u16 = 0x08;
    const TRANSACTIONAL: u16 = 0x10;
    const CONTROL: u16 = 0x20;
    const DELETE_HORIZON: u16 = 0x40;

    #[inline]
    pub fn codec(self) -> Result<Codec, UnknownCodec> {
        Codec::from_id((self.0 & Self::CODEC) as u8)
    }

    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 { TimestampType::CreateTime } else { TimestampType::LogAppendTime }
    }

    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// True if the base timestamp is the delete horizon: the time after which tombstones and transaction markers may be
    /// deleted (KIP-534).
    pub fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    fn with(self, bit: u16, on: bool) -> Attributes {
        Attributes(if on { self.0 | bit } else { self.0 & !bit })
    }

    pub fn with_codec(self, codec: Codec) -> Attributes {
        Attributes((self.0 & !Self::CODEC) | u16::from(codec.id()))
    }

    pub fn with_timestamp_type(self, kind: TimestampType) -> Attributes {
        self.with(Self::LOG_APPEND_TIME, kind == TimestampType::LogAppendTime)
    }

    pub fn with_transactional(self, on: bool) -> Attributes {
        self.with(Self::TRANSACTIONAL, on)
    }

    pub fn with_control(self, on: bool) -> Attributes {
        self.with(Self::CONTROL, on)
    }

    pub fn with_delete_horizon(self, on: bool) -> Attributes {
        self.with(Self::DELETE_HORIZON, on)
    }

    /// Without unknown bits. Kafka drops them too when it writes new attributes.
    pub fn known(self) -> Attributes {
        Attributes(self.0 & 0x7F)
    }
}

/// The fields of a header. A missing producer or epoch is -1, as in the bytes, so that the header can be written back
/// unchanged. `producer` returns an `Option` instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: Offset,
    /// The size of the whole batch in bytes, with header and length field.
    pub size: u32,
    pub partition_leader_epoch: LeaderEpoch,
    pub crc: u32,
    pub attributes: Attributes,
    pub last_offset_delta: i32,
    pub base_timestamp: WallMillis,
    pub max_timestamp: WallMillis,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: Sequence,
    pub records_count: i32,
}

/// The producer of a batch, its epoch, and the sequences of the first and the last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub base_sequence: Sequence,
    pub last_sequence: Sequence,
}

impl BatchHeader {
    /// Reads a header without records, as it is stored in the journal. The CRC cannot be checked without the records.
    pub fn from_bytes(bytes: &[u8; BATCH_HEADER_SIZE]) -> Result<BatchHeader, BatchError> {
        let size = claimed_size(bytes)?;
        let header = BatchHeader {
            base_offset: Offset(be_i64(bytes, at::BASE_OFFSET)),
            size: u32::try_from(size).expect("an i32 and twelve is below 2^32"),
            partition_leader_epoch: LeaderEpoch(be_i32(bytes, at::PARTITION_LEADER_EPOCH)),
            crc: be_i32(bytes, at::CRC) as u32,
            attributes: Attributes(be_i16(bytes, at::ATTRIBUTES) as u16),
            last_offset_delta: be_i32(bytes, at::LAST_OFFSET_DELTA),
            base_timestamp: WallMillis(be_i64(bytes, at::BASE_TIMESTAMP)),
            max_timestamp: WallMillis(be_i64(bytes, at::MAX_TIMESTAMP)),
            producer_id: ProducerId(be_i64(bytes, at::PRODUCER_ID)),
            producer_epoch: ProducerEpoch(be_i16(bytes, at::PRODUCER_EPOCH)),
            base_sequence: Sequence(be_i32(bytes, at::BASE_SEQUENCE)),
            records_count: be_i32(bytes, at::RECORDS_COUNT),
        };
        Ok(header)
    }

    pub fn to_bytes(&self) -> [u8; BATCH_HEADER_SIZE] {
        let mut bytes = [0u8; BATCH_HEADER_SIZE];
        let length = i32::try_from(self.size - BEFORE_LENGTH as u32).expect("a length has 31 bits");
        put(&mut bytes, at::BASE_OFFSET, self.base_offset.0.to_be_bytes());
        put(&mut bytes, at::LENGTH, length.to_be_bytes());
        put(&mut bytes, at::PARTITION_LEADER_EPOCH, self.partition_leader_epoch.0.to_be_bytes());
        put(&mut bytes, at::MAGIC, MAGIC.to_be_bytes());
        put(&mut bytes, at::CRC, self.crc.to_be_bytes());
        put(&mut bytes, at::ATTRIBUTES, self.attributes.0.to_be_bytes());
        put(&mut bytes, at::LAST_OFFSET_DELTA, self.last_offset_delta.to_be_bytes());
        put(&mut bytes, at::BASE_TIMESTAMP, self.base_timestamp.0.to_be_bytes());
        put(&mut bytes, at::MAX_TIMESTAMP, self.max_timestamp.0.to_be_bytes());
        put(&mut bytes, at::PRODUCER_ID, self.producer_id.0.to_be_bytes());
        put(&mut bytes, at::PRODUCER_EPOCH, self.producer_epoch.0.to_be_bytes());
        put(&mut bytes, at::BASE_SEQUENCE, self.base_sequence.0.to_be_bytes());
        put(&mut bytes, at::RECORDS_COUNT, self.records_count.to_be_bytes());
        bytes
    }

    /// The offset of the last record that the batch had when it was written. Compaction may have removed that record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.wrapping_add(i64::from(self.last_offset_delta)))
    }

    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.wrapping_add(1))
    }

    /// The idempotent producer. None if the id is negative. Transaction markers have a producer and the sequence -1.
    pub fn producer(&self) -> Option<ProducerStamp> {
        (self.producer_id.0 >= 0).then(|| ProducerStamp {
            id: self.producer_id,
            epoch: self.producer_epoch,
            base_sequence: self.base_sequence,
            last_sequence: last_sequence(self.base_sequence, self.last_offset_delta),
        })
    }

    /// The time after which tombstones and transaction markers may be deleted. The first compaction sets it (KIP-534).
    pub fn delete_horizon(&self) -> Option<WallMillis> {
        self.attributes.has_delete_horizon().then_some(self.base_timestamp)
    }

    /// The timestamp of a record of this batch.
    pub fn timestamp_at(&self, timestamp_delta: i64) -> WallMillis {
        match self.attributes.timestamp_type() {
            TimestampType::CreateTime => WallMillis(self.base_timestamp.0.wrapping_add(timestamp_delta)),
            TimestampType::LogAppendTime => self.max_timestamp,
        }
    }

    /// The offset of a record of this batch.
    pub fn offset_at(&self, offset_delta: i32) -> Offset {
        Offset(self.base_offset.0.wrapping_add(i64::from(offset_delta)))
    }
}

fn last_sequence(base: Sequence, last_offset_delta: i32) -> Sequence {
    if base.0 < 0 { base } else { base.plus(last_offset_delta.max(0) as u32) }
}

/// One batch whose length and version are right, and whose bytes are complete. `check` checks the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchView<'a> {
    bytes: &'a [u8],
}

impl<'a> BatchView<'a> {
    /// Returns the first batch of `bytes`, and the bytes after it.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Result<(BatchView<'a>, &'a [u8]), BatchError> {
        let size = claimed_size(bytes)?;
        let (batch, rest) =
            bytes.split_at_checked(size).ok_or(BatchError::Incomplete { have: bytes.len(), need: size })?;
        Ok((BatchView { bytes: batch }, rest))
    }

    /// Reads exactly one batch, and checks its CRC and its counts. Every stored or fetched batch has to pass.
    pub fn parse_whole(bytes: &'a [u8]) -> Result<BatchView<'a>, BatchError> {
        let (view, rest) = BatchView::parse(bytes)?;
        if !rest.is_empty() {
            return Err(BatchError::Trailing(rest.len()));
        }
        view.check()?;
        Ok(view)
    }

    /// Checks the CRC and the counts.
    #[inline]
    pub fn check(&self) -> Result<(), BatchError> {
        self.check_crc()?;
        self.check_counts()
    }

    #[inline]
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let (stored, computed) = (self.crc(), self.computed_crc());
        if stored == computed { Ok(()) } else { Err(BatchError::Crc { stored, computed }) }
    }

    /// Checks that offsets can be computed from the header. A compacted batch may have fewer records than offsets, but
    /// never more. Offsets are below 2^63.
    #[inline]
    pub fn check_counts(&self) -> Result<(), BatchError> {
        let (count, last_offset_delta) = (self.records_count(), self.last_offset_delta());
        let range = i64::from(last_offset_delta) + 1;
        let offsets_fit = self.base_offset().0 >= 0 && self.base_offset().0.checked_add(range).is_some();
        if last_offset_delta >= 0 && (0..=range).contains(&i64::from(count)) && offsets_fit {
            Ok(())
        } else {
            Err(BatchError::Count { count, last_offset_delta })
        }
    }

    #[inline(always)]
    pub fn computed_crc(&self) -> u32 {
        crc32c(&self.bytes[at::ATTRIBUTES..])
    }

    /// All bytes of the batch.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The header, as it is stored in the journal.
    #[inline]
    pub fn header_bytes(&self) -> &'a [u8; BATCH_HEADER_SIZE] {
        self.bytes.first_chunk().expect("a view holds a whole header")
    }

    /// The records, or their compressed bytes.
    #[inline]
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[BATCH_HEADER_SIZE..]
    }

    /// The records. None if the batch is compressed.
    pub fn records(&self) -> Option<Records<'a>> {
        (self.codec() == Ok(Codec::None)).then(|| Records::new(self.body(), self.records_count()))
    }

    #[inline]
    pub fn header(&self) -> BatchHeader {
        BatchHeader::from_bytes(self.header_bytes()).expect("the view was checked when it was made")
    }

    pub fn base_offset(&self) -> Offset {
        Offset(be_i64(self.bytes, at::BASE_OFFSET))
    }

    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset().0.wrapping_add(i64::from(self.last_offset_delta())))
    }

    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.wrapping_add(1))
    }

    /// -1 until a leader has appended the batch.
    pub fn partition_leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(be_i32(self.bytes, at::PARTITION_LEADER_EPOCH))
    }

    #[inline]
    pub fn crc(&self) -> u32 {
        be_i32(self.bytes, at::CRC) as u32
    }

    #[inline]
    pub fn attributes(&self) -> Attributes {
        Attributes(be_i16(self.bytes, at::ATTRIBUTES) as u16)
    }

    #[inline]
    pub fn codec(&self) -> Result<Codec, UnknownCodec> {
        self.attributes().codec()
    }

    pub fn timestamp_type(&self) -> TimestampType {
        self.attributes().timestamp_type()
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes().is_transactional()
    }

    pub fn is_control(&self) -> bool {
        self.attributes().is_control()
    }

    pub fn last_offset_delta(&self) -> i32 {
        be_i32(self.bytes, at::LAST_OFFSET_DELTA)
    }

    pub fn base_timestamp(&self) -> WallMillis {
        WallMillis(be_i64(self.bytes, at::BASE_TIMESTAMP))
    }

    pub fn max_timestamp(&self) -> WallMillis {
        WallMillis(be_i64(self.bytes, at::MAX_TIMESTAMP))
    }

    pub fn producer_id(&self) -> ProducerId {
        ProducerId(be_i64(self.bytes, at::PRODUCER_ID))
    }

    pub fn base_sequence(&self) -> Sequence {
        Sequence(be_i32(self.bytes, at::BASE_SEQUENCE))
    }

    pub fn producer(&self) -> Option<ProducerStamp> {
        self.header().producer()
    }

    #[inline]
    pub fn records_count(&self) -> i32 {
        be_i32(self.bytes, at::RECORDS_COUNT)
    }
}

/// Whether the bytes have the attribute of a transactional batch in its place. Nothing else is checked.
#[inline]
pub fn looks_transactional(bytes: &[u8]) -> bool {
    bytes.get(at::ATTRIBUTES + 1).is_some_and(|low| Attributes(u16::from(*low)).is_transactional())
}

/// Reads the size of a batch. The checks run in Kafka's order: the smallest length of any version, the version, missing
/// bytes, and the smallest length of this version.
#[inline]
fn claimed_size(bytes: &[u8]) -> Result<usize, BatchError> {
    if bytes.len() < BEFORE_LENGTH {
        return Err(BatchError::Incomplete { have: bytes.len(), need: BATCH_HEADER_SIZE });
    }
    let length = be_i32(bytes, at::LENGTH);
    if length < SMALLEST_LENGTH {
        return Err(BatchError::Length(length));
    }
    match bytes.get(at::MAGIC).map(|magic| *magic as i8) {
        None => return Err(BatchError::Incomplete { have: bytes.len(), need: BATCH_HEADER_SIZE }),
        Some(MAGIC) => {}
        Some(magic @ (0 | 1)) => return Err(BatchError::OldMagic(magic)),
        Some(magic) => return Err(BatchError::UnknownMagic(magic)),
    }
    let size = length as usize + BEFORE_LENGTH;
    if size < BATCH_HEADER_SIZE { Err(BatchError::Length(length)) } else { Ok(size) }
}

/// Iterates over the batches in the bytes of a fetch. An incomplete last batch is skipped, because a response is cut at
/// its limit of bytes, and the next fetch returns that batch whole. Other bytes that are no batch are an error, which
/// is the last item.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
}

impl<'a> Batches<'a> {
    pub fn new(bytes: &'a [u8]) -> Batches<'a> {
        Batches { rest: bytes }
    }

    /// The bytes after the last item. At the end, this is the incomplete batch.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        match BatchView::parse(self.rest) {
            Ok((view, rest)) => {
                self.rest = rest;
                Some(Ok(view))
            }
            Err(BatchError::Incomplete { .. }) => None,
            Err(error) => {
                self.rest = &[];
                Some(Err(error))
            }
        }
    }
}

/// Writes the base offset and the leader epoch, which the CRC does not cover. `batch` starts with a complete header.
#[inline]
pub fn stamp_offset(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    assert!(batch.len() >= BATCH_HEADER_SIZE, "only a checked batch is stamped");
    put(batch, at::BASE_OFFSET, base_offset.0.to_be_bytes());
    put(batch, at::PARTITION_LEADER_EPOCH, leader_epoch.0.to_be_bytes());
}

/// Writes the timestamp type and the largest timestamp, and the new CRC. `batch` is exactly one batch that was checked.
///
/// The new CRC follows from the old one and the change of the header, so the records are not read again.
pub(crate) fn restamp_timestamp(batch: &mut [u8], kind: TimestampType, max_timestamp: WallMillis) {
    assert!(batch.len() >= BATCH_HEADER_SIZE, "only a checked batch is stamped");
    const CHANGED: std::ops::Range<usize> = at::ATTRIBUTES..at::PRODUCER_ID;
    let before = crc32c(&batch[CHANGED]);
    let attributes = Attributes(be_i16(batch, at::ATTRIBUTES) as u16).known().with_timestamp_type(kind);
    put(batch, at::ATTRIBUTES, attributes.0.to_be_bytes());
    put(batch, at::MAX_TIMESTAMP, max_timestamp.0.to_be_bytes());
    let difference = append_crc(before ^ crc32c(&batch[CHANGED]), 0, batch.len() - CHANGED.end);
    let crc = be_i32(batch, at::CRC) as u32 ^ difference;
    put(batch, at::CRC, crc.to_be_bytes());
}

/// Computes the CRC and writes it. All other bytes of the batch are final.
pub fn update_crc(batch: &mut [u8]) {
    let crc = crc32c(&batch[at::ATTRIBUTES..]);
    put(batch, at::CRC, crc.to_be_bytes());
}

fn be_i64(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[inline]
fn be_i32(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn be_i16(bytes: &[u8], at: usize) -> i16 {
    i16::from_be_bytes(bytes[at..at + 2].try_into().expect("two bytes"))
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&value);
}

#[cfg(test)]
mod tests;
