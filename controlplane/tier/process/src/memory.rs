//! The memory of one buffer. Large buffers lie in transparent hugepages where the system has them. Those take one page
//! fault instead of 512, and a direct write passes them to the device in one piece.

use memmap2::MmapMut;
use std::ops::{Deref, DerefMut, Range};

const HUGEPAGE_BYTES: usize = 2 << 20;
/// The heap would keep the memory of such buffers after they are freed.
const MAPPED_BYTES_MIN: usize = 64 << 10;

pub(crate) enum Memory {
    Heap(Vec<u8>),
    /// Only the range is ever touched.
    Mapped(MmapMut, Range<usize>),
}

impl Memory {
    pub fn zeroed(length: usize) -> Memory {
        let mapped = match length {
            ..MAPPED_BYTES_MIN => None,
            MAPPED_BYTES_MIN..HUGEPAGE_BYTES => Memory::in_pages(length),
            HUGEPAGE_BYTES.. => Memory::in_hugepages(length),
        };
        mapped.unwrap_or_else(|| Memory::Heap(vec![0; length]))
    }

    fn in_pages(length: usize) -> Option<Memory> {
        Some(Memory::Mapped(MmapMut::map_anon(length).ok()?, 0..length))
    }

    fn in_hugepages(length: usize) -> Option<Memory> {
        let mapping = MmapMut::map_anon(length + HUGEPAGE_BYTES).ok()?;
        let start = mapping.as_ptr().align_offset(HUGEPAGE_BYTES);
        // Ordinary pages are only slower.
        #[cfg(target_os = "linux")]
        let _refused = mapping.advise_range(memmap2::Advice::HugePage, start, length);
        Some(Memory::Mapped(mapping, start..start + length))
    }
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::Heap(Vec::new())
    }
}

impl Deref for Memory {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Memory::Heap(bytes) => bytes,
            Memory::Mapped(mapping, range) => &mapping[range.clone()],
        }
    }
}

impl DerefMut for Memory {
    fn deref_mut(&mut self) -> &mut [u8] {
        match self {
            Memory::Heap(bytes) => bytes,
            Memory::Mapped(mapping, range) => &mut mapping[range.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn even_the_smallest_chunk_stays_off_the_heap() {
        assert!(matches!(Memory::zeroed(tier_format::BLOCK_BYTES as usize), Memory::Mapped(..)));
    }

    #[test]
    fn large_memory_begins_at_a_hugepage() {
        for length in [HUGEPAGE_BYTES, 2 * HUGEPAGE_BYTES + 1] {
            let mut memory = Memory::zeroed(length);
            memory[length - 1] = 7;
            assert_eq!(memory.last(), Some(&7));
            assert_eq!(memory.as_ptr().addr() % HUGEPAGE_BYTES, 0);
        }
    }
}
