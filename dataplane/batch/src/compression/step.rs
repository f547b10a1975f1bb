//! One short step of decompression, as the readers of all codecs report it.

/// The result of one step of decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// So many bytes were written. There may be none, although the stream goes on.
    Wrote(usize),
    /// Nothing was written. The next step decompresses a block that is larger than the output, and may take long.
    BeforeLongBlock,
    End,
}

/// Copies the bytes from `position` on into `out`, and moves the position. `None` if no bytes are left.
pub(super) fn copy_next(bytes: &[u8], position: &mut usize, out: &mut [u8]) -> Option<Step> {
    let count = (bytes.len() - *position).min(out.len());
    out[..count].copy_from_slice(&bytes[*position..*position + count]);
    *position += count;
    (count > 0).then_some(Step::Wrote(count))
}

/// How a reader treats a flaw that hides no record, but stops Java's consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Refuses it. This is for a batch that is to be appended.
    Strict,
    /// Passes over it, so that a log with such a batch can be searched, compacted and read.
    Lenient,
}
