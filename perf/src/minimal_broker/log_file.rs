//! The file of the minimal broker. All partitions share it, and nothing reads it.

use crate::floor::{FLUSH_INTERVAL, SPACE, SequentialFile};
use base::Durability;
use harness::Result;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use std::fs::File;
use std::io::{self, IoSlice, Seek, Write};
use std::num::NonZeroU64;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Instant;

/// Flushed bytes leave the page cache in pieces of this size, as in Pollux.
const EVICTED_AT_ONCE: u64 = 4 << 20;

pub(super) enum LogFile {
    Cached {
        file: File,
        len: u64,
        flush_wanted: SyncSender<()>,
    },
    /// A ring of blocks that were written before, which makes a flush cheapest. Only the length of the bytes matters.
    Flushed(SequentialFile),
}

/// Flushes a cached file until the broker ends. It sleeps while nothing is written.
pub(super) struct Flusher {
    /// Shares its position with the writer.
    file: File,
    wanted: Receiver<()>,
}

impl LogFile {
    pub fn create(durability: Durability) -> io::Result<(LogFile, Option<Flusher>)> {
        if durability == Durability::Flush {
            return Ok((LogFile::Flushed(SequentialFile::create_ring(&std::env::temp_dir())?), None));
        }
        let file = tempfile::tempfile()?;
        let (flush_wanted, wanted) = sync_channel(1);
        let flusher = Flusher { file: file.try_clone()?, wanted };
        Ok((LogFile::Cached { file, len: 0, flush_wanted }, Some(flusher)))
    }

    /// Returns when the bytes may be acknowledged.
    pub fn append(&mut self, pieces: &mut [IoSlice<'_>]) -> io::Result<()> {
        let added: usize = pieces.iter().map(|piece| piece.len()).sum();
        match self {
            _ if added == 0 => Ok(()),
            LogFile::Flushed(ring) => ring.commit_to_ring(added),
            LogFile::Cached { file, len, flush_wanted } => {
                let allocated = len.next_multiple_of(SPACE);
                *len += added as u64;
                if *len > allocated {
                    fallocate(&*file, FallocateFlags::empty(), allocated, SPACE)?;
                }
                write_pieces(file, pieces)?;
                // If the channel is full, a flush is already requested. A flusher that has failed reports its own error.
                let _ = flush_wanted.try_send(());
                Ok(())
            }
        }
    }
}

impl Flusher {
    pub fn run(mut self) -> Result<()> {
        let mut flushed = 0;
        for () in self.wanted {
            let began = Instant::now();
            let len = self.file.stream_position()?;
            self.file.sync_data()?;
            if len / EVICTED_AT_ONCE > flushed / EVICTED_AT_ONCE {
                fadvise(&self.file, 0, NonZeroU64::new(len - len % EVICTED_AT_ONCE), Advice::DontNeed)?;
            }
            flushed = len;
            std::thread::sleep(FLUSH_INTERVAL.saturating_sub(began.elapsed()));
        }
        Ok(())
    }
}

/// Writes all pieces, usually with one system call. They must have at least one byte.
pub(super) fn write_pieces(mut to: impl Write, mut pieces: &mut [IoSlice<'_>]) -> io::Result<()> {
    while !pieces.is_empty() {
        match to.write_vectored(pieces)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut pieces, written),
        }
    }
    Ok(())
}
