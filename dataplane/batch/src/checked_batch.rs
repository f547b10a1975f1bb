//! A batch that was checked, with its header. Whoever gets one need not parse the bytes again, and can derive other
//! checksums from the batch's own.

use crate::header::{BatchError, BatchHeader, BatchView};

/// One batch whose CRC and counts are right.
#[derive(Clone, Copy, Debug)]
pub struct CheckedBatch<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> CheckedBatch<'a> {
    /// Checks the first batch of `bytes`. Returns it with the bytes after it.
    #[inline(always)]
    pub fn check(bytes: &'a [u8]) -> Result<(CheckedBatch<'a>, &'a [u8]), BatchError> {
        let (view, rest) = BatchView::parse(bytes)?;
        view.check()?;
        Ok((CheckedBatch::new(view.header(), view.bytes()), rest))
    }

    /// `bytes` are exactly one batch with this header, and were checked.
    pub(crate) fn new(header: BatchHeader, bytes: &'a [u8]) -> CheckedBatch<'a> {
        debug_assert_eq!(BatchView::parse_whole(bytes).map(|view| view.header()), Ok(header));
        CheckedBatch { header, bytes }
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BatchBuilder;
    use base::WallMillis;

    #[test]
    fn only_intact_batches_are_accepted() {
        let mut bytes = BatchBuilder::new().append(WallMillis(1), None, Some(b"value"), &[]).build();
        let size = bytes.len();
        bytes.extend_from_slice(b"more");
        let (batch, rest) = CheckedBatch::check(&bytes).expect("a good batch");
        assert_eq!((batch.header().size as usize, batch.bytes(), rest), (size, &bytes[..size], &b"more"[..]));
        bytes[size - 1] ^= 1;
        assert!(matches!(CheckedBatch::check(&bytes), Err(BatchError::Crc { .. })));
    }
}
