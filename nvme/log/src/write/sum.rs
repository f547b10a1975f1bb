//! Checksums that follow from those of smaller parts, so that a record's bytes are not read again. A client's checksum
//! then covers its records on the whole way to the device.

use batch::{BatchHeader, CRC_COVERS_FROM};
use nvme_format::crc;

/// The length of some bytes, and their CRC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    len: usize,
    crc: u32,
}

impl Sum {
    #[inline]
    pub fn of(bytes: &[u8]) -> Sum {
        Sum { len: bytes.len(), crc: crc::crc32c(bytes) }
    }

    pub fn len(self) -> usize {
        self.len
    }

    pub fn crc(self) -> u32 {
        self.crc
    }

    /// The sum of a batch with this header, whose CRC was checked. Reads only the bytes that this CRC does not cover.
    pub fn of_batch(bytes: &[u8], header: &BatchHeader) -> Sum {
        let sum = Sum::of(&bytes[..CRC_COVERS_FROM]).then(Sum::of_covered(header));
        debug_assert_eq!(sum, Sum::of(bytes), "only checked batches are appended");
        sum
    }

    /// The sum of the end of a checked batch that its CRC covers. It costs nothing.
    pub fn of_covered(header: &BatchHeader) -> Sum {
        Sum { len: header.size as usize - CRC_COVERS_FROM, crc: header.crc }
    }

    /// The sum of these bytes and the next ones.
    #[inline(always)]
    pub fn then(self, next: Sum) -> Sum {
        Sum { len: self.len + next.len, crc: next.crc_behind(self.crc) }
    }

    /// As `then`, for bytes without a known sum.
    #[inline(always)]
    pub fn then_bytes(self, next: &[u8]) -> Sum {
        Sum { len: self.len + next.len(), crc: crc::append_bytes(self.crc, next) }
    }

    /// The sum of these bytes without their last ones.
    pub fn without_end(self, end: Sum) -> Sum {
        Sum { len: self.len - end.len, crc: crc::remove_end(self.crc, end.crc, end.len) }
    }

    /// The CRC of bytes with the CRC `before`, followed by these.
    #[inline(always)]
    pub fn crc_behind(self, before: u32) -> u32 {
        crc::append_crc(before, self.crc, self.len)
    }

    /// The CRC of bytes with the CRC `before`, followed by `bytes`, whose end has this sum. Reads only their start.
    #[inline(always)]
    pub fn crc_as_end_of(self, bytes: &[u8], before: u32) -> u32 {
        let (start, end) = bytes.split_at(bytes.len() - self.len);
        debug_assert_eq!(self, Sum::of(end), "only checked batches are appended");
        self.crc_behind(if start.is_empty() { before } else { crc::append_bytes(before, start) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, Offset, WallMillis};
    use batch::{BatchBuilder, CheckedBatch};

    #[test]
    fn a_batch_has_the_sum_of_its_bytes_also_after_a_leader_has_changed_it() {
        let mut bytes = BatchBuilder::new().append(WallMillis(1), None, Some(&[7; 3000]), &[]).build();
        batch::stamp_offset(&mut bytes, Offset(1 << 40), LeaderEpoch(9));
        let (batch, _) = CheckedBatch::check(&bytes).expect("a good batch");
        let whole = Sum::of_batch(&bytes, batch.header());
        assert_eq!(whole, Sum::of(&bytes));
        for end in [whole, Sum::of_covered(batch.header())] {
            assert_eq!(end.crc_as_end_of(&bytes, 77), crc::append_bytes(77, &bytes));
        }
        let (first, last) = bytes.split_at(1000);
        assert_eq!(Sum::of(first).then(Sum::of(last)), whole);
        assert_eq!(Sum::of(first).then_bytes(last), whole);
        assert_eq!(whole.without_end(Sum::of(last)), Sum::of(first));
        assert_eq!(whole.without_end(whole), Sum::default());
    }
}
