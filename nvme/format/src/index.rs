//! The index of an extent: one entry per stretch, and the blocks that hold the entries once the extent is full.

use crate::codec::{FieldReader, Malformed, Sink, Stored, stored};
use crate::crc;
use base::{BLOCK_SIZE, Block, Tenancy};

const MAGIC: u32 = u32::from_le_bytes(*b"PXIX");
const VERSION: u16 = 1;
const HEAD: usize = 36;
const ENTRY: usize = 32;
/// Number of entries in a block. The last four bytes of the block are its CRC.
pub const ENTRIES_PER_BLOCK: usize = (BLOCK_SIZE - HEAD - 4) / ENTRY;

const _: () = assert!(HEAD + ENTRIES_PER_BLOCK * ENTRY + 4 <= BLOCK_SIZE);

/// A stretch: whole batches, or a piece of one large batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// Base offset of the first batch in the stretch, relative to the extent's base offset. For a piece, the base
    /// offset of its batch.
    pub offset: u32,
    /// Distance from the start of the extent in bytes.
    pub position: u32,
    pub length: u32,
    /// CRC-32C of the stretch, which starts from `crc::stretch_seed`.
    pub crc: u32,
    /// Largest timestamp between the start of the extent and the end of this stretch. It is -1 if no batch has one, as
    /// in Kafka.
    pub largest_timestamp: i64,
    /// Relative base offset of the first batch with this timestamp.
    pub offset_of_largest: u32,
}

impl IndexEntry {
    pub fn end(&self) -> u64 {
        u64::from(self.position) + u64::from(self.length)
    }
}

impl Stored<'_> for IndexEntry {
    fn encode(&self, sink: &mut impl Sink) {
        self.offset.encode(sink);
        self.position.encode(sink);
        self.length.encode(sink);
        self.crc.encode(sink);
        self.largest_timestamp.encode(sink);
        self.offset_of_largest.encode(sink);
        0u32.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<IndexEntry, Malformed> {
        let entry = IndexEntry {
            offset: reader.read()?,
            position: reader.read()?,
            length: reader.read()?,
            crc: reader.read()?,
            largest_timestamp: reader.read()?,
            offset_of_largest: reader.read()?,
        };
        if reader.read::<u32>()? != 0 || entry.length == 0 { Err(Malformed) } else { Ok(entry) }
    }
}

pub fn index_blocks(entries: usize) -> u64 {
    entries.div_ceil(ENTRIES_PER_BLOCK) as u64
}

/// The start of an index block.
#[derive(PartialEq)]
struct Head {
    magic: u32,
    version: u16,
    entries: u16,
    extent: Block,
    tenancy: Tenancy,
    /// Index of the block among those of its extent.
    number: u32,
    reserved: u64,
}

stored! { Head { magic, version, entries, extent, tenancy, number, reserved }; }

impl Head {
    fn new(extent: Block, tenancy: Tenancy, number: usize, entries: u16) -> Head {
        Head { magic: MAGIC, version: VERSION, entries, extent, tenancy, number: number as u32, reserved: 0 }
    }
}

/// Writes the index blocks of an extent into `blocks`.
pub fn encode_blocks(extent: Block, tenancy: Tenancy, entries: &[IndexEntry], blocks: &mut [u8]) {
    assert_eq!(blocks.len() as u64, index_blocks(entries.len()) * BLOCK_SIZE as u64);
    let chunks = entries.chunks(ENTRIES_PER_BLOCK).zip(blocks.as_chunks_mut::<BLOCK_SIZE>().0);
    for (number, (chunk, block)) in chunks.enumerate() {
        block.fill(0);
        let mut sink = block.as_mut_slice();
        Head::new(extent, tenancy, number, chunk.len() as u16).encode(&mut sink);
        chunk.iter().for_each(|entry| entry.encode(&mut sink));
        crc::seal_block(block);
    }
}

/// Reads the index blocks of an extent. Fails if they are damaged or belong to another extent or tenancy.
pub fn decode_blocks(extent: Block, tenancy: Tenancy, blocks: &[u8]) -> Result<Vec<IndexEntry>, Malformed> {
    let mut entries = Vec::new();
    for (number, block) in blocks.chunks(BLOCK_SIZE).enumerate() {
        let mut reader = crc::open_block(block)?;
        let head: Head = reader.read()?;
        if head != Head::new(extent, tenancy, number, head.entries) {
            return Err(Malformed);
        }
        for _ in 0..head.entries {
            entries.push(reader.read()?);
        }
        reader.end()?;
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_round_trip_and_know_their_place() {
        let entries: Vec<_> = (0..300)
            .map(|i| IndexEntry {
                offset: i * 3,
                position: i * 4096,
                length: 4096,
                crc: i.wrapping_mul(0x9E37_79B9),
                largest_timestamp: i64::from(i) - 1,
                offset_of_largest: i,
            })
            .collect();
        let mut blocks = vec![0; index_blocks(entries.len()) as usize * BLOCK_SIZE];
        encode_blocks(Block(5), Tenancy(6), &entries, &mut blocks);
        assert_eq!(decode_blocks(Block(5), Tenancy(6), &blocks), Ok(entries));
        assert_eq!(decode_blocks(Block(5), Tenancy(7), &blocks), Err(Malformed));
        assert_eq!(decode_blocks(Block(4), Tenancy(6), &blocks), Err(Malformed));
        assert_eq!(decode_blocks(Block(5), Tenancy(6), &blocks[BLOCK_SIZE..]), Err(Malformed));
        blocks[100] ^= 1;
        assert_eq!(decode_blocks(Block(5), Tenancy(6), &blocks), Err(Malformed));
    }
}
