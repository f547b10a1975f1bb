//! Splits the bytes of a log into batches, and checks each one.

use base::{LeaderEpoch, Offset, WallMillis};
use batch::{BatchError, BatchView};

/// The longest batch that a request can carry.
const BATCH_MAX: usize = i32::MAX as usize;

/// A checked batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSummary {
    /// Position in the partition's log.
    pub position: u64,
    pub end: u64,
    pub base: Offset,
    pub largest: WallMillis,
    pub epoch: LeaderEpoch,
}

/// Called with the position of each intact batch.
pub(crate) type VisitBatch<'a> = &'a mut dyn FnMut(u64, &BatchView<'_>);

pub(crate) struct BatchStream {
    /// Position of the first byte in `rest`.
    at: u64,
    rest: Vec<u8>,
    /// Lowest possible offset of the next batch.
    next: Offset,
}

impl BatchStream {
    pub fn new(at: u64, next: Offset) -> BatchStream {
        BatchStream { at, rest: Vec::new(), next }
    }

    /// Returns the lowest possible offset of the next batch.
    pub fn next(&self) -> Offset {
        self.next
    }

    /// Returns whether the next byte begins a batch.
    pub fn is_between_batches(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn position(&self) -> u64 {
        self.at + self.rest.len() as u64
    }

    /// Continues at another position, where a batch begins.
    pub fn restart(&mut self, at: u64, next: Offset) {
        self.at = at;
        self.rest.clear();
        self.next = self.next.max(next);
    }

    /// Takes the next bytes. After an error, the stream has to be restarted.
    pub fn feed(&mut self, bytes: &[u8], visit: VisitBatch<'_>) -> Result<Vec<BatchSummary>, String> {
        let end = self.position() + bytes.len() as u64;
        self.rest.extend_from_slice(bytes);
        let mut batches = Vec::new();
        let mut used = 0;
        let result = loop {
            match BatchView::parse(&self.rest[used..]) {
                Ok((view, _)) => {
                    let position = self.at + used as u64;
                    if let Err(why) = check(&view, self.next) {
                        break Err(format!("the batch at position {position}: {why}"));
                    }
                    visit(position, &view);
                    batches.push(BatchSummary {
                        position,
                        end: position + view.size() as u64,
                        base: view.base_offset(),
                        largest: view.max_timestamp(),
                        epoch: view.partition_leader_epoch(),
                    });
                    self.next = view.next_offset();
                    used += view.size();
                }
                Err(BatchError::Incomplete { .. }) if self.rest.len() - used < BATCH_MAX => break Ok(()),
                Err(error) => break Err(format!("there is no batch at position {}: {error}", self.at + used as u64)),
            }
        };
        match result {
            Ok(()) => {
                self.rest.drain(..used);
                self.at += used as u64;
                Ok(batches)
            }
            Err(why) => {
                self.rest.clear();
                self.at = end;
                Err(why)
            }
        }
    }
}

fn check(view: &BatchView<'_>, next: Offset) -> Result<(), String> {
    view.check_crc().map_err(|error| error.to_string())?;
    let (base, last) = (view.base_offset(), view.last_offset());
    if base < next || last < base {
        return Err(format!("it has offsets {base} to {last}, but the log has reached {next} already"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use batch::BatchBuilder;

    fn batch(base: i64, len: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.append(WallMillis(7), None, Some(&vec![base as u8; len]), &[]);
        let mut bytes = builder.build();
        batch::stamp_offset(&mut bytes, Offset(base), LeaderEpoch(1));
        bytes
    }

    #[test]
    fn batches_cut_anywhere_come_whole_and_in_order() {
        let whole: Vec<u8> = (0..5).flat_map(|n| batch(n, 10 + 300 * n as usize)).collect();
        for step in [1, 60, 61, 62, 1000, whole.len()] {
            let mut stream = BatchStream::new(100, Offset(0));
            let (mut bytes, mut bases) = (Vec::new(), Vec::new());
            for chunk in whole.chunks(step) {
                let seen = stream.feed(chunk, &mut |_, view| bytes.extend_from_slice(view.bytes())).expect("good");
                bases.extend(seen.iter().map(|seen| seen.base.0));
            }
            assert_eq!(bytes, whole);
            assert_eq!(bases, [0, 1, 2, 3, 4]);
            assert!(stream.is_between_batches());
            assert_eq!(stream.position(), 100 + whole.len() as u64);
        }
    }

    #[test]
    fn the_first_513_mib_of_a_longer_batch_are_no_damage() {
        const LENGTH_FIELD: std::ops::Range<usize> = 8..12;
        let mut start = batch(0, 10);
        start[LENGTH_FIELD].copy_from_slice(&(1i32 << 30).to_be_bytes());
        let mib = vec![0; 1 << 20];
        let mut stream = BatchStream::new(0, Offset(0));
        for bytes in std::iter::once(&start).chain(std::iter::repeat_n(&mib, 513)) {
            assert_eq!(stream.feed(bytes, &mut |_, _| {}).map(|seen| seen.len()), Ok(0));
        }
        assert!(!stream.is_between_batches());
    }

    #[test]
    fn a_repeated_or_damaged_batch_is_reported() {
        let mut stream = BatchStream::new(0, Offset(0));
        let mut good = batch(3, 10);
        assert_eq!(stream.feed(&good, &mut |_, _| {}).map(|seen| seen.len()), Ok(1));
        assert!(stream.feed(&good, &mut |_, _| {}).unwrap_err().contains("has reached 4"));
        good = batch(9, 10);
        *good.last_mut().expect("not empty") ^= 1;
        stream.restart(500, Offset(9));
        assert!(stream.feed(&good, &mut |_, _| {}).unwrap_err().contains("position 500"));
    }
}
