//! Reads batches from a file in pieces. A piece may begin before the first wanted batch, and may end inside a batch.

use crate::ids::SnapshotId;
use crate::storage::disk::FileName;
use base::Offset;
use batch::{BatchError, BatchView};
use bytes::Bytes;

/// Bytes of one piece, unless a single batch is larger.
pub(crate) const PIECE: u32 = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) struct BatchReader {
    file: FileName,
    position: u64,
    length: u32,
    /// Batches that end before this offset are skipped.
    from: Offset,
    /// The generation of the log for which `position` is valid. Absent for a snapshot, which never changes.
    log_generation: Option<u64>,
}

impl BatchReader {
    pub(crate) fn of_snapshot(id: SnapshotId) -> BatchReader {
        let file = FileName::Snapshot(id);
        BatchReader { file, position: 0, length: PIECE, from: Offset::ZERO, log_generation: None }
    }

    /// Reads a segment from `position` on, first `length` bytes.
    pub(crate) fn of_log(file: FileName, position: u64, length: u32, from: Offset, generation: u64) -> BatchReader {
        BatchReader { file, position, length: length.max(1), from, log_generation: Some(generation) }
    }

    pub(crate) fn log_generation(&self) -> Option<u64> {
        self.log_generation
    }

    /// The next piece to read: file, position and length.
    pub(crate) fn next_piece(&self) -> (FileName, u64, u32) {
        (self.file, self.position, self.length)
    }

    /// Takes the bytes of the piece, and returns the whole wanted batches in it. If there are none, the next piece goes
    /// further. Returns an error text if the first wanted batch is invalid, or if the file ends inside it.
    pub(crate) fn absorb(&mut self, bytes: &Bytes) -> Result<Vec<Bytes>, String> {
        let mut found = Vec::new();
        let mut rest = &bytes[..];
        loop {
            match BatchView::parse(rest).and_then(|(view, after)| view.check().map(|()| (view, after))) {
                Ok((view, after)) => {
                    if view.last_offset() >= self.from {
                        found.push(bytes.slice_ref(view.bytes()));
                    }
                    self.position += view.size() as u64;
                    rest = after;
                }
                Err(BatchError::Incomplete { need, .. })
                    if !found.is_empty() || bytes.len() >= self.length as usize =>
                {
                    self.length = PIECE.max(need as u32);
                    return Ok(found);
                }
                Err(BatchError::Incomplete { .. }) => return Err("the file ends inside a batch".into()),
                // The next piece begins with the invalid batch.
                Err(_) if !found.is_empty() => return Ok(found),
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, WallMillis};

    #[test]
    fn pieces_of_any_size_return_every_wanted_batch_once() {
        let record = Bytes::from(vec![7u8; 300]);
        let batches: Vec<Bytes> = (0..20)
            .map(|i| crate::records::build(Offset(i), LeaderEpoch(1), WallMillis(i), std::slice::from_ref(&record)))
            .collect();
        let file: Bytes = batches.concat().into();
        let log = FileName::Log(Offset(0));
        for length in [1u32, 60, 61, 300, 1000, 5000, 100_000] {
            let mut reader = BatchReader::of_log(log, 0, length, Offset(5), 0);
            let mut found = Vec::new();
            while found.len() < 15 {
                let from = reader.position as usize;
                let piece = file.slice(from..(from + reader.length as usize).min(file.len()));
                found.extend(reader.absorb(&piece).unwrap());
            }
            assert_eq!(found, batches[5..], "pieces of {length}");
        }
        let mut reader = BatchReader::of_log(log, 0, 1000, Offset(0), 0);
        assert!(reader.absorb(&file.slice(..100)).is_err(), "a file that ends inside its first batch");
    }
}
