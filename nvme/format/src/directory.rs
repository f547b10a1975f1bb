//! The directory of a shard's checkpoint: where the blob of each partition is. The root that names a directory contains
//! its CRC.

use crate::codec::{FieldReader, Malformed, Stored, stored};
use crate::older;
use crate::place::{BlobPlace, PagePlace};
use base::{Offset, PartitionId, ShardId, WallMillis};

const MAGIC: u64 = u64::from_le_bytes(*b"POLLUXDI");
const VERSION: u32 = 2;
/// The version up to media format 3.
const OLDER_VERSION: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    pub shard: ShardId,
    /// Each of these parts is a list of entries.
    pub parts: Vec<BlobPlace>,
    /// The entries that are in no part.
    pub entries: Vec<DirectoryEntry>,
    /// Only shard 0 has a saved view.
    pub view: Option<ViewPlace>,
    pub scrub: Option<ScrubPlace>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    pub id: PartitionId,
    /// One or two copies of the blob. A blob that the checkpoint before has too exists twice
    /// (nvme/RECOVERY.md#checkpoints).
    pub copies: Vec<BlobPlace>,
}

/// Place of the saved view of the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewPlace {
    pub metadata_offset: i64,
    /// Bytes at the start of the first page that do not belong to the view.
    pub skipped: u8,
    pub pages: Vec<PagePlace>,
}

/// Where the scrub goes on. It reads the partitions in the order of their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubPlace {
    pub cycle_began: WallMillis,
    /// The partition and the offset that the scrub reads next. `None` if the cycle is complete.
    pub next: Option<(PartitionId, Offset)>,
}

stored! {
    DirectoryEntry { id, copies } if |entry| (1..=2).contains(&entry.copies.len());
    ViewPlace { metadata_offset, skipped, pages };
    ScrubPlace { cycle_began, next };
    Directory { shard, parts, entries, view, scrub };
}

impl Directory {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        (MAGIC, VERSION).encode(&mut bytes);
        Stored::encode(self, &mut bytes);
        bytes
    }

    pub fn decode(bytes: &[u8], shard: ShardId) -> Result<Directory, Malformed> {
        let mut reader = FieldReader::new(bytes);
        let directory: Directory = match reader.read()? {
            (MAGIC, VERSION) => reader.read()?,
            (MAGIC, OLDER_VERSION) => older_directory(&mut reader)?,
            _ => return Err(Malformed),
        };
        reader.end()?;
        if directory.shard == shard { Ok(directory) } else { Err(Malformed) }
    }
}

/// An older directory also lists the slabs of its shard and the extents of its checkpoint. Nobody needs them any more.
fn older_directory(reader: &mut FieldReader<'_>) -> Result<Directory, Malformed> {
    let shard = reader.read()?;
    let _slabs: Vec<u32> = reader.read()?;
    for _ in 0..reader.read::<u32>()? {
        older::extent_blocks(reader)?;
    }
    let mut directory = Directory { shard, ..Directory::default() };
    for _ in 0..reader.read::<u32>()? {
        directory.entries.push(DirectoryEntry { id: reader.read()?, copies: vec![older::blob_place(reader)?] });
    }
    if reader.read()? {
        // The only copy of the view begins with its offset.
        let metadata_offset = reader.read()?;
        let place = older::blob_place(reader)?;
        let pages = vec![PagePlace { copies: [place.clone(), place] }];
        directory.view = Some(ViewPlace { metadata_offset, skipped: size_of::<i64>() as u8, pages });
    }
    Ok(directory)
}
