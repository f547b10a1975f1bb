//! Where the parts of a checkpoint lie. The structure that names a part contains its CRC.

use crate::block_map::BlockMap;
use crate::codec::{FieldReader, Malformed, Sink, Stored, stored};
use crate::crc;
use base::BLOCK_SIZE;

/// Place, length and CRC of some bytes. Their first and last blocks may also hold others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobPlace {
    pub blocks: BlockMap,
    /// The position of the first byte in the first block.
    pub at: u16,
    pub len: u32,
    pub crc: u32,
}

/// A page exists twice, and each copy has blocks of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PagePlace {
    pub copies: [BlobPlace; 2],
}

stored! { BlobPlace { blocks, at, len, crc } if BlobPlace::is_sound; }

impl BlobPlace {
    /// Returns the bytes from the contents of their blocks, if their checksum is right.
    pub fn find_in<'a>(&self, blocks: &'a [u8]) -> Option<&'a [u8]> {
        let at = usize::from(self.at);
        blocks.get(at..at + self.len as usize).filter(|bytes| crc::crc32c(bytes) == self.crc)
    }

    fn is_sound(&self) -> bool {
        let end = u64::from(self.at) + u64::from(self.len);
        usize::from(self.at) < BLOCK_SIZE
            && self.len > 0
            && end.next_multiple_of(BLOCK_SIZE as u64) == self.blocks.bytes()
    }
}

impl Stored<'_> for PagePlace {
    fn encode(&self, sink: &mut impl Sink) {
        let [first, second] = &self.copies;
        (first.len, first.crc).encode(sink);
        first.blocks.encode(sink);
        second.blocks.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<PagePlace, Malformed> {
        let (len, crc) = reader.read()?;
        let copies = [reader.read()?, reader.read()?].map(|blocks| BlobPlace { blocks, at: 0, len, crc });
        if copies.iter().all(BlobPlace::is_sound) { Ok(PagePlace { copies }) } else { Err(Malformed) }
    }
}
