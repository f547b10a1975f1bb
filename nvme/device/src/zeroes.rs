//! Blocks of zeroes, for writing.

use std::io::IoSlice;

#[repr(align(4096))]
struct Zeroes([u8; 64 << 10]);

const _: () =
    assert!(size_of::<Zeroes>() >= nvme_plan::FOLIO_BLOCKS as usize * base::BLOCK_SIZE, "padding is one piece");

/// Returns block-aligned zeroes.
pub(crate) fn zeroes() -> &'static [u8] {
    static ZEROES: Zeroes = Zeroes([0; 64 << 10]);
    &ZEROES.0
}

/// Returns the pieces of one write that consists of zeroes. Written zeroes make later writes fast. In holes and merely
/// allocated space, a small write with a flush takes up to six times as long.
pub(crate) fn zero_pieces(bytes: u64) -> Vec<IoSlice<'static>> {
    let zeroes = zeroes();
    let mut pieces = vec![IoSlice::new(zeroes); (bytes / zeroes.len() as u64) as usize];
    let rest = (bytes % zeroes.len() as u64) as usize;
    if rest > 0 {
        pieces.push(IoSlice::new(&zeroes[..rest]));
    }
    pieces
}
