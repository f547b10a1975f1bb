//! Splits the located records for the answer of a fetch: some are read at once, and the others are only named, so
//! that the session reads them while the client takes the response.

use nvme_log::{Part, Store, Stretch};
use std::ops::Range;

#[derive(Debug, Default)]
pub(crate) struct AnswerParts {
    /// Read at once, and sent with the answer.
    pub ready: Vec<Part>,
    /// Named in the answer, and read later.
    pub rest: Vec<NamedPart>,
}

/// Records that an answer names. They keep no memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamedPart {
    Device(Stretch),
    /// Records that are in memory now, or for whose stretches the answer has no room. They begin `at` bytes after the
    /// first record of the answer, and are found again by their position in the log.
    Log {
        at: usize,
        length: usize,
    },
}

impl NamedPart {
    pub(crate) fn len(&self) -> usize {
        match self {
            NamedPart::Device(stretch) => stretch.len(),
            NamedPart::Log { length, .. } => *length,
        }
    }

    /// The store keeps the place of these records on the device for the reader.
    pub(crate) fn release(self, store: &mut Store) {
        if let NamedPart::Device(stretch) = self {
            store.release(stretch);
        }
    }
}

/// Splits what was located. The first `window` bytes are read at once, and all others are named in at most `ranges_max`
/// ranges. One range is always allowed.
pub(crate) fn split_answer(store: &mut Store, parts: Vec<Part>, window: usize, ranges_max: usize) -> AnswerParts {
    let (answer, unnamed) = split(parts, window, ranges_max);
    for stretch in unnamed {
        store.release(stretch);
    }
    answer
}

/// The number of the first parts that `split_answer` would read at once, and their bytes.
pub(crate) fn ready_parts(parts: &[Part], window: usize) -> (usize, usize) {
    let mut bytes = 0;
    for (count, part) in parts.iter().enumerate() {
        if !is_ready(bytes..bytes + part.len(), window) {
            return (count, bytes);
        }
        bytes += part.len();
    }
    (parts.len(), bytes)
}

/// The first part may exceed the window, so that a large batch in memory needs no second command.
fn is_ready(part: Range<usize>, window: usize) -> bool {
    part.end <= window || (part.start == 0 && window > 0)
}

/// Also returns the stretches that the answer names only by their position.
fn split(parts: Vec<Part>, window: usize, ranges_max: usize) -> (AnswerParts, Vec<Stretch>) {
    let mut answer = AnswerParts::default();
    let mut unnamed = Vec::new();
    let mut end = 0;
    for part in parts {
        let at = end;
        let length = part.len();
        end += length;
        if is_ready(at..end, window) {
            answer.ready.push(part);
            continue;
        }
        match part {
            // The last range is kept for all that follows.
            Part::Device(stretch) if answer.rest.len() + 1 < ranges_max => {
                answer.rest.push(NamedPart::Device(stretch));
                continue;
            }
            Part::Device(stretch) => unnamed.push(stretch),
            Part::Memory(_) => {}
        }
        match answer.rest.last_mut() {
            Some(NamedPart::Log { length: before, .. }) => *before += length,
            _ => answer.rest.push(NamedPart::Log { at, length }),
        }
    }
    (answer, unnamed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::BufferRef;
    use base::WallMillis;
    use batch::BatchBuilder;

    /// A batch of exactly `size` bytes, which have to be at least 8 KiB.
    fn batch(size: usize) -> BufferRef {
        let build = |value: usize| {
            let mut builder = BatchBuilder::new();
            builder.append(WallMillis(1), None, Some(&vec![0; value]), &[]);
            builder.build()
        };
        let over = build(size).len() - size;
        build(size - over).into()
    }

    fn stretch(length: u32) -> Part {
        Part::Device(Stretch::from_words([1, 1, 1, u64::from(length), 0]).expect("a stretch"))
    }

    fn lengths(answer: &AnswerParts) -> (Vec<usize>, Vec<usize>) {
        (answer.ready.iter().map(Part::len).collect(), answer.rest.iter().map(NamedPart::len).collect())
    }

    const K: usize = 1024;

    fn device() -> Vec<Part> {
        (0..8).map(|_| stretch(64 * K as u32)).collect()
    }

    #[test]
    fn the_window_is_ready_and_records_on_the_device_after_it_are_named() {
        let (answer, unnamed) = split(device(), 256 * K, 100);
        assert_eq!(lengths(&answer), (vec![64 * K; 4], vec![64 * K; 4]));
        assert!(unnamed.is_empty());
        assert_eq!(lengths(&split(device(), K, 100).0), (vec![64 * K], vec![64 * K; 7]));
        assert_eq!(lengths(&split(device(), 0, 100).0), (vec![], vec![64 * K; 8]));
    }

    #[test]
    fn the_last_range_names_all_records_that_follow() {
        let (answer, unnamed) = split(device(), 64 * K, 3);
        assert_eq!(lengths(&answer), (vec![64 * K], vec![64 * K, 64 * K, 320 * K]));
        assert_eq!(answer.rest[2], NamedPart::Log { at: 192 * K, length: 320 * K });
        assert_eq!(unnamed.len(), 5);
        assert_eq!(split(device(), 0, 0).0.rest, [NamedPart::Log { at: 0, length: 512 * K }]);
    }

    #[test]
    fn records_in_memory_after_the_window_are_named_by_their_position() {
        let memory = |size: usize| Part::Memory(batch(size));
        let parts = vec![memory(10 * K), memory(10 * K), memory(10 * K), memory(20 * K)];
        let (answer, _) = split(parts, 20 * K, 100);
        assert_eq!(lengths(&answer), (vec![10 * K, 10 * K], vec![30 * K]), "neighbours are one range");
        assert_eq!(answer.rest, [NamedPart::Log { at: 20 * K, length: 30 * K }]);
        // The first batch is ready whatever its length.
        let parts = vec![memory(500 * K), memory(10 * K)];
        assert_eq!(lengths(&split(parts, 20 * K, 100).0), (vec![500 * K], vec![10 * K]));
        let parts = vec![stretch(64 * K as u32), stretch(64 * K as u32), memory(10 * K), stretch(9000)];
        let (answer, unnamed) = split(parts, 64 * K, 100);
        assert_eq!(lengths(&answer), (vec![64 * K], vec![64 * K, 10 * K, 9000]));
        assert!(unnamed.is_empty());
    }
}
