//! How `StoredRange` names bytes of a log. Only the core that owns the partition can read its words. The last word
//! counts the bytes that the reader has taken from the front of the range.

use crate::remote::read_ahead::RemoteRange;
use base::{CoreId, PartitionId, Uuid};
use handoff::StoredRange;
use nvme_log::{LogPosition, Stretch};
use tier_link::SegmentId;

/// Marks a range that is named by its position in the log. Its place is the second word, which otherwise holds a
/// number of 32 bits.
const BY_POSITION: u64 = u64::MAX;
/// Marks a range of a remote segment in the same way.
const REMOTE: u64 = u64::MAX - 1;

#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeSource {
    /// A stretch of an extent. So many of its first bytes are not wanted.
    Extent(Stretch, usize),
    /// Bytes of the log from this position on. The store has to locate them.
    Log(LogPlace),
}

/// A position, and the number of cuts of its log. After a further cut, other records may lie there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogPlace {
    pub position: LogPosition,
    pub cuts: u64,
}

impl LogPlace {
    pub(crate) fn after(self, bytes: usize) -> LogPlace {
        LogPlace { position: LogPosition(self.position.0 + bytes as u64), ..self }
    }
}

pub(crate) fn range_of_stretch(owner: CoreId, partition: PartitionId, stretch: Stretch) -> StoredRange {
    let [a, b, c, d, e] = stretch.to_words();
    StoredRange { owner, partition, length: stretch.len() as u32, location: [a, b, c, d, e, 0] }
}

/// Names bytes that are in memory now. A reader that cannot take them gives the memory back, and asks for them again.
pub(crate) fn range_of_log(owner: CoreId, partition: PartitionId, from: LogPlace, length: u32) -> StoredRange {
    StoredRange { owner, partition, length, location: [from.position.0, BY_POSITION, from.cuts, 0, 0, 0] }
}

pub(crate) fn range_of_remote(owner: CoreId, range: RemoteRange) -> StoredRange {
    let RemoteRange { partition, segment: SegmentId(Uuid(id)), position, length } = range;
    StoredRange { owner, partition, length, location: [position.into(), REMOTE, (id >> 64) as u64, id as u64, 0, 0] }
}

/// None if the range is local.
#[inline]
pub(crate) fn remote_source_of(range: &StoredRange) -> Option<RemoteRange> {
    let [position, REMOTE, high, low, _, skip] = range.location else { return None };
    let segment = SegmentId(Uuid(u128::from(high) << 64 | u128::from(low)));
    Some(RemoteRange { partition: range.partition, segment, position: (position + skip) as u32, length: range.length })
}

/// None if the range is not named by its position in the log.
pub(crate) fn log_place_of(range: &StoredRange) -> Option<LogPlace> {
    let [position, BY_POSITION, cuts, _, _, skip] = range.location else { return None };
    Some(LogPlace { position: LogPosition(position.checked_add(skip)?), cuts })
}

/// For a local range. None if the words of the range contradict each other.
pub(crate) fn source_of(range: &StoredRange) -> Option<RangeSource> {
    let [a, b, c, d, e, skip] = range.location;
    if b == BY_POSITION {
        return log_place_of(range).map(RangeSource::Log);
    }
    let stretch = Stretch::from_words([a, b, c, d, e])?;
    let skip = usize::try_from(skip).ok()?;
    (skip + range.length as usize <= stretch.len()).then_some(RangeSource::Extent(stretch, skip))
}
