//! A plain reader of a file with O_DIRECT. It shows how fast the device delivers the data of that file.

use base::BLOCK_SIZE;
use harness::Result;
use rustix::fs::{Mode, OFlags, open};
use std::fs::File;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

pub struct DirectReader {
    file: File,
    read_bytes: usize,
    /// Where the reads begin, in ascending order.
    positions: Vec<u64>,
}

impl DirectReader {
    /// Reads the file once, to find the pieces of `read_bytes` in which every block has data. A file system or a
    /// virtual disk may return zeroes without reading anything, so they would make the reader seem faster.
    pub fn open(path: &Path, read_bytes: usize) -> Result<DirectReader> {
        if read_bytes == 0 || !read_bytes.is_multiple_of(BLOCK_SIZE) {
            return Err(format!("the size of a direct read must be a multiple of {BLOCK_SIZE} bytes").into());
        }
        let file = open(path, OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())
            .map_err(|error| format!("{} cannot be opened with O_DIRECT: {error}", path.display()))?;
        let file = File::from(file);
        let positions = pieces_with_data(&file, read_bytes)?;
        if positions.is_empty() {
            return Err(format!("{} has no {read_bytes} bytes of data in a row", path.display()).into());
        }
        Ok(DirectReader { file, read_bytes, positions })
    }

    /// The bytes that `read_all` reads.
    pub fn bytes(&self) -> u64 {
        (self.positions.len() * self.read_bytes) as u64
    }

    /// Reads the pieces in the order of the file, with `depth` reads in flight. Each of them has a thread.
    pub fn read_all(&self, depth: NonZeroUsize) -> Result<Duration> {
        let next = AtomicUsize::new(0);
        let read = || -> io::Result<()> {
            let mut memory = Vec::new();
            let buffer = aligned(&mut memory, self.read_bytes);
            while let Some(position) = self.positions.get(next.fetch_add(1, Ordering::Relaxed)) {
                self.file.read_exact_at(buffer, *position)?;
            }
            Ok(())
        };
        let began = Instant::now();
        thread::scope(|scope| -> Result<Duration> {
            for reader in (0..depth.get()).map(|_| scope.spawn(read)).collect::<Vec<_>>() {
                reader.join().map_err(|_| "a thread of the direct reader panicked")??;
            }
            Ok(began.elapsed())
        })
    }
}

fn pieces_with_data(file: &File, piece_bytes: usize) -> io::Result<Vec<u64>> {
    let mut memory = Vec::new();
    let buffer = aligned(&mut memory, piece_bytes);
    let mut positions = Vec::new();
    for piece in 0..file.metadata()?.len() / piece_bytes as u64 {
        let position = piece * piece_bytes as u64;
        file.read_exact_at(buffer, position)?;
        if buffer.chunks(BLOCK_SIZE).all(|block| block != [0; BLOCK_SIZE]) {
            positions.push(position);
        }
    }
    Ok(positions)
}

/// Makes a buffer of zeroes in `memory` that begins at a block boundary.
pub fn aligned(memory: &mut Vec<u8>, bytes: usize) -> &mut [u8] {
    *memory = vec![0; bytes + BLOCK_SIZE];
    let start = memory.as_ptr().align_offset(BLOCK_SIZE);
    &mut memory[start..start + bytes]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_zeroes_and_a_short_end_are_left_out() {
        let file = tempfile::tempfile().expect("a file");
        // A piece has two blocks. Block 2 is a hole, block 5 has zeroes, and block 8 is half a piece.
        for (block, byte) in [(0, 1), (1, 1), (3, 1), (4, 1), (5, 0), (6, 1), (7, 1), (8, 1)] {
            file.write_all_at(&[byte; BLOCK_SIZE], block * BLOCK_SIZE as u64).expect("it is written");
        }
        let positions = pieces_with_data(&file, 2 * BLOCK_SIZE).expect("it is read");
        assert_eq!(positions, [0, 6 * BLOCK_SIZE as u64]);
        let reader = DirectReader { file, read_bytes: 2 * BLOCK_SIZE, positions };
        assert_eq!(reader.bytes(), 4 * BLOCK_SIZE as u64);
        assert!(reader.read_all(NonZeroUsize::new(3).expect("not zero")).is_ok());
    }
}
