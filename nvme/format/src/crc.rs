//! The checksums of stored structures.

use crate::codec::{FieldReader, Malformed, Stored};
use base::{BLOCK_SIZE, Block, PartitionId, Tenancy};
pub use checksum::{append_bytes, append_crc, crc32c, remove_end};

/// Returns the start value for the CRC of a stretch. It depends on the partition, the extent and the tenancy. So the
/// check of a stretch also fails if a write was lost or went to the wrong place.
pub fn stretch_seed(partition: PartitionId, extent: Block, tenancy: Tenancy) -> u32 {
    let mut bytes = Vec::with_capacity(36);
    partition.encode(&mut bytes);
    (extent, tenancy).encode(&mut bytes);
    crc32c(&bytes)
}

/// Writes the CRC of a block into its last four bytes.
pub fn seal_block(block: &mut [u8]) {
    let at = block.len() - 4;
    let crc = crc32c(&block[..at]);
    block[at..].copy_from_slice(&crc.to_le_bytes());
}

/// Returns whether the last four bytes of a block are the CRC of the others.
pub(crate) fn block_is_sealed(block: &[u8]) -> bool {
    match block.split_last_chunk::<4>() {
        Some((body, stored)) => crc32c(body) == u32::from_le_bytes(*stored),
        None => false,
    }
}

/// Encodes a whole block, which ends with its CRC.
pub(crate) fn encode_block<'a>(head: impl Stored<'a>, contents: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut block = Vec::with_capacity(BLOCK_SIZE);
    head.encode(&mut block);
    contents(&mut block);
    assert!(block.len() + 4 <= BLOCK_SIZE, "{} bytes do not fit into a block", block.len());
    block.resize(BLOCK_SIZE, 0);
    seal_block(&mut block);
    block
}

/// Returns a reader for the contents of a whole block. Fails if its CRC is wrong.
pub(crate) fn open_block(block: &[u8]) -> Result<FieldReader<'_>, Malformed> {
    let is_intact = block.len() == BLOCK_SIZE && block_is_sealed(block);
    if is_intact { Ok(FieldReader::new(&block[..BLOCK_SIZE - 4])) } else { Err(Malformed) }
}
