//! The root blocks of a shard. Each names a checkpoint, and the commit from which the shard's lane must be replayed.

use crate::codec::{FieldReader, Malformed, Sink, Stored};
use crate::crc;
use crate::older;
use crate::place::BlobPlace;
use crate::superblock::Generation;
use crate::zeroes::is_zeroes;
use base::{LaneId, ShardId, Uuid};

const MAGIC: u64 = u64::from_le_bytes(*b"POLLUXRT");
const VERSION: u32 = 2;
/// The version up to media format 3. Its directory has contiguous blocks.
const OLDER_VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    pub namespace: Uuid,
    pub shard: ShardId,
    /// The slot of the root, 0 or 1. Checkpoints use them in turn.
    pub slot: u8,
    /// Rises with every checkpoint of the shard.
    pub checkpoint: u64,
    pub generation: Generation,
    pub lane: LaneId,
    /// The checkpoint contains every commit below this sequence. The replay starts with this commit, which is at
    /// `position` of the ring.
    pub next_sequence: u64,
    pub position: u64,
    /// CRC of the header before the commit `next_sequence`. That commit repeats it.
    pub previous: u32,
    /// Versions and tenancies below these numbers may be in use.
    pub next_version: u64,
    pub next_tenancy: u64,
    /// `None` if the shard holds nothing.
    pub directory: Option<BlobPlace>,
}

/// Contents of a root block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RootReading {
    Empty,
    Present(Root),
    Unreadable,
}

impl Root {
    pub fn encode(&self) -> Vec<u8> {
        crc::encode_block((MAGIC, VERSION), |sink| self.encode_fields(sink))
    }

    fn encode_fields(&self, sink: &mut impl Sink) {
        self.namespace.encode(sink);
        self.shard.encode(sink);
        self.slot.encode(sink);
        self.checkpoint.encode(sink);
        self.generation.encode(sink);
        self.lane.encode(sink);
        self.next_sequence.encode(sink);
        self.position.encode(sink);
        self.previous.encode(sink);
        self.next_version.encode(sink);
        self.next_tenancy.encode(sink);
        self.directory.encode(sink);
    }

    fn decode(block: &[u8]) -> Result<Root, Malformed> {
        let mut reader = crc::open_block(block)?;
        let directory: fn(&mut FieldReader<'_>) -> Result<Option<BlobPlace>, Malformed> = match reader.read()? {
            (MAGIC, VERSION) => |reader| reader.read(),
            (MAGIC, OLDER_VERSION) => older::directory_place,
            _ => return Err(Malformed),
        };
        let root = Root {
            namespace: reader.read()?,
            shard: reader.read()?,
            slot: reader.read()?,
            checkpoint: reader.read()?,
            generation: reader.read()?,
            lane: reader.read()?,
            next_sequence: reader.read()?,
            position: reader.read()?,
            previous: reader.read()?,
            next_version: reader.read()?,
            next_tenancy: reader.read()?,
            directory: directory(&mut reader)?,
        };
        reader.end()?;
        Ok(root)
    }

    /// Reads the root block of a shard's slot. A root of another namespace, shard or slot is unreadable.
    pub fn read(block: &[u8], namespace: Uuid, shard: ShardId, slot: u8) -> RootReading {
        match Root::decode(block) {
            Ok(root) if (root.namespace, root.shard, root.slot) == (namespace, shard, slot) => {
                RootReading::Present(root)
            }
            Ok(_) => RootReading::Unreadable,
            Err(Malformed) if is_zeroes(block) => RootReading::Empty,
            Err(Malformed) => RootReading::Unreadable,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{BLOCK_SIZE, Block, BlockRange};

    #[test]
    fn a_root_is_read_only_where_it_belongs() {
        let root = Root {
            namespace: Uuid(1),
            shard: ShardId(2),
            slot: 1,
            checkpoint: 3,
            generation: Generation(4),
            lane: LaneId(0),
            next_sequence: 5,
            position: 6,
            previous: 7,
            next_version: 11,
            next_tenancy: 12,
            directory: Some(BlobPlace { blocks: BlockRange::new(Block(8), 1).into(), at: 0, len: 9, crc: 10 }),
        };
        let mut block = root.encode();
        assert_eq!(Root::read(&block, Uuid(1), ShardId(2), 1), RootReading::Present(root));
        assert_eq!(Root::read(&block, Uuid(1), ShardId(2), 0), RootReading::Unreadable);
        assert_eq!(Root::read(&block, Uuid(1), ShardId(3), 1), RootReading::Unreadable);
        assert_eq!(Root::read(&vec![0; BLOCK_SIZE], Uuid(1), ShardId(2), 1), RootReading::Empty);
        block[50] ^= 1;
        assert_eq!(Root::read(&block, Uuid(1), ShardId(2), 1), RootReading::Unreadable);
    }
}
