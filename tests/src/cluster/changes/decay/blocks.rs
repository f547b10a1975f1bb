//! Chooses and damages blocks in the file of a node, which may run.

use crate::Result;
use base::{BLOCK_SIZE, BlockRange, Random, SortedMap, TopicId};
use harness::cluster::eventually;
use nvme_plan::{DeviceError, Geometry};
use nvme_tools::{BlockKind, BlockSource, StoredBlock, stored_blocks};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

const BLOCK: u64 = BLOCK_SIZE as u64;

pub struct NamespaceFile(File);

impl BlockSource for NamespaceFile {
    fn geometry(&self) -> Geometry {
        Geometry::of_file(self.0.metadata().map_or(0, |file| file.len() / BLOCK))
    }

    fn read_blocks(&mut self, range: BlockRange) -> std::result::Result<Vec<u8>, DeviceError> {
        let mut bytes = vec![0; range.bytes() as usize];
        self.0.read_exact_at(&mut bytes, range.start.0 * BLOCK).map_err(|_| DeviceError::Gone)?;
        Ok(bytes)
    }
}

/// Removes a random item.
fn draw<T>(items: &mut Vec<T>, random: &mut Random) -> Option<T> {
    (!items.is_empty()).then(|| items.swap_remove(random.below(items.len() as u64) as usize))
}

impl NamespaceFile {
    pub fn open(path: &Path) -> Result<NamespaceFile> {
        Ok(NamespaceFile(File::options().read(true).write(true).open(path)?))
    }

    fn blocks(&self, kind: BlockKind) -> Result<Vec<StoredBlock>> {
        // A running node may replace its checkpoints while they are read.
        eventually(|| {
            let mut blocks = stored_blocks(NamespaceFile(self.0.try_clone()?))?;
            blocks.retain(|stored| stored.kind == kind);
            if blocks.is_empty() { Err(format!("no block is of the kind {kind:?}").into()) } else { Ok(blocks) }
        })
    }

    pub fn checkpoint_blocks(&self) -> Result<Vec<StoredBlock>> {
        self.blocks(BlockKind::Checkpoint)
    }

    /// Up to a fifth of the result are indexes, and as many belong to checkpoints. It has at most half of all indexes,
    /// and one in `checkpoint_part` of the checkpoints' blocks. The topics take turns to give blocks with records.
    pub fn choose(&self, count: usize, checkpoint_part: usize, random: &mut Random) -> Result<Vec<StoredBlock>> {
        let mut topics = SortedMap::<_, Vec<_>>::new();
        for stored in self.blocks(BlockKind::Records)? {
            topics.entry(stored.partition.map(|id| id.topic)).or_default().push(stored);
        }
        let mut chosen = Vec::new();
        for (kind, part) in [(BlockKind::Index, 2), (BlockKind::Checkpoint, checkpoint_part)] {
            let mut blocks = self.blocks(kind)?;
            let wanted = count.div_ceil(5).min(blocks.len().div_ceil(part));
            chosen.extend((0..wanted).filter_map(|_| draw(&mut blocks, random)));
        }
        for _ in 0..count {
            chosen.extend(topics.values_mut().filter_map(|blocks| draw(blocks, random)));
        }
        Ok(chosen.get(..count).ok_or("the node has too few blocks")?.to_vec())
    }

    /// Each block gets zeroes, random bytes, or one wrong bit.
    pub fn damage(&self, chosen: &[StoredBlock], random: &mut Random) -> Result<()> {
        for stored in chosen {
            let mut bytes = [0; BLOCK_SIZE];
            match random.below(3) {
                0 => {}
                1 => random.fill(&mut bytes),
                _ => {
                    self.0.read_exact_at(&mut bytes, stored.block.0 * BLOCK)?;
                    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
                    bytes[random.below(used as u64) as usize] ^= 1 << random.below(8);
                }
            }
            self.0.write_all_at(&bytes, stored.block.0 * BLOCK)?;
        }
        Ok(self.0.sync_data()?)
    }
}

/// Counts the blocks by what they hold.
pub fn describe(chosen: &[StoredBlock], names: &SortedMap<TopicId, String>) -> String {
    let mut counts = SortedMap::<_, u32>::new();
    for stored in chosen {
        let owner = match stored.kind {
            BlockKind::Records => {
                stored.partition.and_then(|id| names.get(&id.topic)).map_or("a topic", String::as_str)
            }
            BlockKind::Index => "indexes",
            BlockKind::Checkpoint => "checkpoints",
        };
        *counts.entry((stored.kind, owner)).or_default() += 1;
    }
    counts.iter().map(|((_, owner), count)| format!("{count} of {owner}")).collect::<Vec<_>>().join(", ")
}
