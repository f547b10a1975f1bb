//! The contents of a simulated or recorded device. Blocks of zeroes take no memory. Copies share their blocks, so a
//! thousand crash images of one run are cheap.

use base::{BLOCK_SIZE, Block, BlockRange, SortedMap};
#[cfg(feature = "sim")]
use nvme_plan::Operation;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

pub(crate) type BlockBytes = [u8; BLOCK_SIZE];
/// The contents of a block. `None` is a block of zeroes.
pub(crate) type Contents = Option<Arc<BlockBytes>>;

/// Returns the contents of one block.
pub(crate) fn contents_of(bytes: &[u8]) -> Contents {
    let block: &BlockBytes = bytes.try_into().expect("contents are one block");
    if block.iter().all(|byte| *byte == 0) { None } else { Some(Arc::new(*block)) }
}

/// Returns the blocks that an operation writes. A trim writes zeroes.
#[cfg(feature = "sim")]
pub(crate) fn written(operation: &Operation) -> Vec<Contents> {
    match operation {
        Operation::Write { bytes, .. } => {
            let mut blocks: Vec<Contents> =
                bytes.as_chunks::<BLOCK_SIZE>().0.iter().map(|block| contents_of(block)).collect();
            let with_padding = crate::check::range_of(operation).expect("a write has a range");
            blocks.resize(with_padding.count as usize, None);
            blocks
        }
        Operation::WriteZeroes { range } | Operation::Trim { range } => vec![None; range.count as usize],
        Operation::Read { .. } | Operation::Flush | Operation::Evict { .. } | Operation::Grow { .. } => Vec::new(),
    }
}

#[derive(Clone, PartialEq)]
pub struct Medium {
    blocks: u64,
    written: SortedMap<u64, Arc<BlockBytes>>,
}

impl Medium {
    pub fn new(blocks: u64) -> Medium {
        Medium { blocks, written: SortedMap::new() }
    }

    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// Returns the number of blocks that are not all zeroes.
    pub fn used(&self) -> usize {
        self.written.len()
    }

    /// Returns the blocks that differ from `earlier`, unless they are all zeroes now.
    pub fn changed_since(&self, earlier: &Medium) -> Vec<Block> {
        let changed = self.written.iter().filter(|(block, bytes)| earlier.get(**block) != Some(bytes));
        changed.map(|(block, _)| Block(*block)).collect()
    }

    pub fn grow_to(&mut self, blocks: u64) {
        self.blocks = self.blocks.max(blocks);
    }

    pub(crate) fn get(&self, block: u64) -> Option<&Arc<BlockBytes>> {
        self.written.get(&block)
    }

    pub(crate) fn set(&mut self, block: u64, contents: Contents) {
        assert!(block < self.blocks, "block {block} is past the end of the medium");
        match contents {
            Some(bytes) => self.written.insert(block, bytes),
            None => self.written.remove(&block),
        };
    }

    /// Reads blocks from `start` on. Blocks that were never written are zeroes.
    pub fn read(&self, start: Block, into: &mut [u8]) {
        for (index, chunk) in into.chunks_mut(BLOCK_SIZE).enumerate() {
            match self.get(start.0 + index as u64) {
                Some(bytes) => chunk.copy_from_slice(&bytes[..chunk.len()]),
                None => chunk.fill(0),
            }
        }
    }

    pub fn read_range(&self, range: BlockRange) -> Vec<u8> {
        let mut bytes = vec![0; range.bytes() as usize];
        self.read(range.start, &mut bytes);
        bytes
    }

    /// Writes whole blocks from `start` on.
    pub fn write(&mut self, start: Block, bytes: &[u8]) {
        for (index, chunk) in bytes.as_chunks::<BLOCK_SIZE>().0.iter().enumerate() {
            self.set(start.0 + index as u64, contents_of(chunk));
        }
    }

    /// Returns the numbers of the blocks in the range that are not all zeroes.
    #[cfg(feature = "sim")]
    pub(crate) fn used_in(&self, range: BlockRange) -> impl Iterator<Item = u64> + '_ {
        self.written.range(range.start.0..range.end().0).map(|(block, _)| *block)
    }

    /// Reads a namespace file into memory.
    pub fn load(file: &File) -> io::Result<Medium> {
        let mut medium = Medium::new(file.metadata()?.len() / BLOCK_SIZE as u64);
        let mut buffer = vec![0u8; 256 * BLOCK_SIZE];
        let mut at = 0;
        while at < medium.blocks {
            let count = (medium.blocks - at).min(256) as usize;
            let bytes = &mut buffer[..count * BLOCK_SIZE];
            file.read_exact_at(bytes, at * BLOCK_SIZE as u64)?;
            medium.write(Block(at), bytes);
            at += count as u64;
        }
        Ok(medium)
    }

    /// Writes the contents to a file, so that the node can be started on a crash image. Blocks of zeroes become holes.
    pub fn store(&self, file: &File) -> io::Result<()> {
        file.set_len(0)?;
        file.set_len(self.blocks * BLOCK_SIZE as u64)?;
        for (block, bytes) in &self.written {
            file.write_all_at(&bytes[..], block * BLOCK_SIZE as u64)?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for Medium {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Medium({} blocks, {} used)", self.blocks, self.used())
    }
}
