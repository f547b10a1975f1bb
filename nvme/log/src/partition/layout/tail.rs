//! The newest bytes of a partition, in memory: those that cannot be read from the device yet, and those that the tail
//! cache still keeps. Positions count from the start of the log.

use arena::BufferRef;
use base::Offset;
use nvme_format::blob::TailPart;
use std::collections::VecDeque;
use std::ops::Range;

/// A partition keeps so many batches that the device has too. Retention or a truncation may drop them all in one turn.
const PIECES_MAX: usize = 32 * 1024;
/// A search looks at so many of the last pieces first.
const NEWEST_PIECES: usize = 3;

#[derive(Clone, Debug)]
pub enum TailBytes {
    /// In the buffer of the commit that is being built, from this index on.
    Staged { at: usize },
    /// In a buffer that does not change any more.
    Ready(BufferRef),
}

/// A batch, or the rest of one whose beginning is on the device.
#[derive(Clone, Debug)]
pub struct TailPiece {
    pub position: u64,
    pub base: Offset,
    pub last: Offset,
    pub is_rest: bool,
    pub len: u32,
    pub bytes: TailBytes,
}

impl TailPiece {
    pub fn end(&self) -> u64 {
        self.position + u64::from(self.len)
    }

    pub fn ready(&self) -> Option<&BufferRef> {
        match &self.bytes {
            TailBytes::Ready(bytes) => Some(bytes),
            TailBytes::Staged { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Tail {
    pieces: VecDeque<TailPiece>,
    /// Number of pieces in the commit that is being built.
    staged: usize,
}

impl Tail {
    /// The tail that a checkpoint describes. `bytes` are those of all parts.
    pub fn from_parts(parts: &[TailPart], bytes: Vec<u8>) -> Tail {
        let (bytes, mut at) = (BufferRef::from_vec(bytes), 0);
        let piece = |part: &TailPart| {
            let from = at;
            at += part.len as usize;
            TailPiece {
                position: part.position.0,
                base: part.base,
                last: part.last,
                is_rest: part.is_rest,
                len: part.len,
                bytes: TailBytes::Ready(bytes.slice(from..at)),
            }
        };
        Tail { pieces: parts.iter().map(piece).collect(), staged: 0 }
    }

    #[inline]
    pub fn push(&mut self, piece: TailPiece) {
        debug_assert!(self.pieces.back().is_none_or(|last| last.end() <= piece.position));
        self.staged += usize::from(piece.ready().is_none());
        self.pieces.push_back(piece);
    }

    pub fn first(&self) -> Option<&TailPiece> {
        self.pieces.front()
    }

    /// The pieces from this index on.
    pub fn pieces_from(&self, index: usize) -> impl Iterator<Item = &TailPiece> {
        self.pieces.range(index.min(self.pieces.len())..)
    }

    /// As `VecDeque::partition_point`. Appends and most consumers look for one of the last pieces, and find it without a
    /// search through all the others.
    fn count_earlier(&self, is_earlier: impl Fn(&TailPiece) -> bool) -> usize {
        let from_end = self.pieces.iter().rev().take(NEWEST_PIECES).position(&is_earlier);
        from_end.map_or_else(|| self.pieces.partition_point(&is_earlier), |later| self.pieces.len() - later)
    }

    /// The index of the first piece that ends behind `position`.
    pub fn index_behind(&self, position: u64) -> usize {
        self.count_earlier(|piece| piece.end() <= position)
    }

    /// The index of the piece that holds the byte at `position`.
    pub fn index_at(&self, position: u64) -> Option<usize> {
        let index = self.index_behind(position);
        self.pieces.get(index).filter(|piece| piece.position <= position).map(|_| index)
    }

    /// The piece that holds the byte at `position`.
    pub fn at_position(&self, position: u64) -> Option<&TailPiece> {
        self.index_at(position).map(|index| &self.pieces[index])
    }

    /// The index of the first piece that ends behind `offset`. It may be the rest of a batch.
    pub fn index_of(&self, offset: Offset) -> Option<usize> {
        let index = self.count_earlier(|piece| piece.last < offset);
        (index < self.pieces.len()).then_some(index)
    }

    /// The base offset of the first batch in the commit that is being built.
    pub fn first_staged(&self) -> Option<Offset> {
        let later = self.staged.checked_sub(1)?;
        self.pieces.iter().rev().filter(|piece| piece.ready().is_none()).nth(later).map(|piece| piece.base)
    }

    /// The commit that was being built is closed. `bytes_at` returns the bytes of a range of it.
    #[inline]
    pub fn on_commit_closed(&mut self, mut bytes_at: impl FnMut(Range<usize>) -> BufferRef) {
        let mut index = self.pieces.len();
        while self.staged > 0 {
            index -= 1;
            let piece = &mut self.pieces[index];
            if let TailBytes::Staged { at } = piece.bytes {
                piece.bytes = TailBytes::Ready(bytes_at(at..at + piece.len as usize));
                self.staged -= 1;
            }
        }
    }

    /// The end of the contiguous ready bytes from `position` on, or `position` if there are none. The search may end at
    /// `enough`.
    pub fn ready_until(&self, position: u64, enough: u64) -> u64 {
        let Some(index) = self.index_at(position) else { return position };
        let mut end = position;
        for piece in self.pieces_from(index) {
            if end >= enough || piece.ready().is_none() || piece.position > end {
                break;
            }
            end = piece.end();
        }
        end
    }

    /// Copies the bytes from position `from` on into `into`. `staged` is the buffer of the commit that is being built.
    /// Returns false if not all bytes are in memory.
    pub fn copy(&self, from: u64, into: &mut [u8], staged: &[u8]) -> bool {
        let Some(index) = self.index_at(from) else { return into.is_empty() };
        let mut filled = 0;
        for piece in self.pieces_from(index) {
            let at = from + filled as u64;
            if filled == into.len() || piece.position > at {
                break;
            }
            let skip = (at - piece.position) as usize;
            let count = (piece.len as usize - skip).min(into.len() - filled);
            let bytes: &[u8] = match &piece.bytes {
                TailBytes::Ready(bytes) => bytes,
                TailBytes::Staged { at } => match staged.get(*at..*at + piece.len as usize) {
                    Some(bytes) => bytes,
                    None => return false,
                },
            };
            into[filled..filled + count].copy_from_slice(&bytes[skip..skip + count]);
            filled += count;
        }
        filled == into.len()
    }

    /// Drops everything from `position` on, which is the start of a batch.
    pub fn truncate(&mut self, position: u64) {
        while let Some(piece) = self.pieces.pop_back_if(|piece| piece.end() > position) {
            self.staged -= usize::from(piece.ready().is_none());
        }
    }

    /// Drops the pieces that end at or below `position`.
    #[inline]
    pub fn drop_below(&mut self, position: u64) {
        while let Some(piece) = self.pieces.front().filter(|piece| piece.end() <= position) {
            self.staged -= usize::from(piece.ready().is_none());
            self.pieces.pop_front();
        }
    }

    /// The position of the first piece that is worth keeping, if there are too many.
    pub fn surplus_until(&self) -> Option<u64> {
        self.pieces.len().checked_sub(PIECES_MAX).map(|first| self.pieces[first].position)
    }

    /// Drops all bytes below `position`. The rest of a piece moves to the heap.
    pub fn start_at(&mut self, position: u64) {
        self.drop_below(position);
        let Some(piece) = self.pieces.front_mut().filter(|piece| piece.position < position) else { return };
        let Some(rest) = piece.ready().map(|bytes| bytes[(position - piece.position) as usize..].to_vec()) else {
            return;
        };
        (piece.position, piece.len, piece.is_rest) = (position, rest.len() as u32, true);
        piece.bytes = TailBytes::Ready(BufferRef::from_vec(rest));
    }

    /// Moves the piece with this position to the heap, so that it keeps no buffer of the arena. Returns false if it is in
    /// the commit that is being built.
    pub fn move_to_heap(&mut self, position: u64) -> bool {
        let Some(index) = self.index_at(position) else { return true };
        let TailBytes::Ready(bytes) = &mut self.pieces[index].bytes else { return false };
        if bytes.is_in_arena() {
            *bytes = BufferRef::from_vec(bytes.to_vec());
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_found_by_position_and_copied_across_pieces() {
        let mut tail = Tail::default();
        for (n, (position, len)) in [(100u64, 10u32), (110, 5), (115, 20)].into_iter().enumerate() {
            let bytes = (position..position + u64::from(len)).map(|p| p as u8).collect();
            let offset = Offset(n as i64);
            tail.push(TailPiece {
                position,
                base: offset,
                last: offset,
                is_rest: false,
                len,
                bytes: TailBytes::Ready(BufferRef::from_vec(bytes)),
            });
        }
        let mut into = [0; 12];
        assert!(tail.copy(108, &mut into, &[]));
        assert_eq!(into[0], 108);
        assert_eq!(into[11], 119);
        assert!(!tail.copy(130, &mut into, &[]));
        assert_eq!(tail.ready_until(104, 200), 135);
        assert_eq!(tail.ready_until(104, 111), 115);
        assert_eq!(tail.ready_until(99, 200), 99);
        assert_eq!(tail.index_of(Offset(1)), Some(1));
        tail.truncate(115);
        assert_eq!(tail.pieces.len(), 2);
        tail.start_at(103);
        let first = tail.first().expect("there is one");
        assert_eq!((first.position, first.end(), first.is_rest), (103, 110, true));
        assert_eq!(first.ready().expect("a copy")[0], 103);
        tail.drop_below(112);
        assert_eq!(tail.first().map(|piece| piece.position), Some(110));
    }
}
