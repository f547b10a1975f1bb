//! Splits the located records for the answer of a fetch: some are read at once, some are only named, so that the
//! session reads them while the client takes the response, and some are left to the next fetch.

use crate::read::pieces::header_at;
use nvme_log::{Part, Store, Stretch};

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
    /// Records that are in memory now. They begin `at` bytes behind the first record of the answer, and are found again
    /// by their position in the log.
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

/// Splits what was located. The first `window` bytes are read at once, and all others are named. The first batch is
/// always complete. Without a window the answer is empty.
pub(crate) fn split_answer(
    store: &mut Store,
    parts: Vec<Part>,
    window: Option<usize>,
    first_batch: Option<usize>,
) -> AnswerParts {
    let (answer, dropped) = split(parts, window, first_batch);
    for stretch in dropped {
        store.release(stretch);
    }
    answer
}

fn split(parts: Vec<Part>, window: Option<usize>, first_batch: Option<usize>) -> (AnswerParts, Vec<Stretch>) {
    let (mut answer, mut dropped, is_wanted) = (AnswerParts::default(), Vec::new(), window.is_some());
    let window = window.unwrap_or(0);
    let first_batch = first_batch.or_else(|| match parts.first()? {
        Part::Memory(bytes) => header_at(std::slice::from_ref(bytes), 0).map(|header| header.size as usize),
        Part::Device(_) => None,
    });
    let first_batch = first_batch.unwrap_or_else(|| parts.first().map_or(0, Part::len));
    // A part of the first batch may be in memory only. Then everything up to that part is read at once.
    let mut ready_until = 0;
    let mut at = 0;
    for part in &parts {
        if at < first_batch && (matches!(part, Part::Memory(_)) || at == 0) {
            ready_until = at + part.len();
        }
        at += part.len();
    }
    at = 0;
    for part in parts {
        let fits = at < ready_until || at + part.len() <= window;
        let ready = is_wanted && answer.rest.is_empty() && fits;
        at += part.len();
        match part {
            part if ready => answer.ready.push(part),
            Part::Device(stretch) if is_wanted => answer.rest.push(NamedPart::Device(stretch)),
            Part::Device(stretch) => dropped.push(stretch),
            Part::Memory(bytes) if is_wanted => match answer.rest.last_mut() {
                Some(NamedPart::Log { length, .. }) => *length += bytes.len(),
                _ => answer.rest.push(NamedPart::Log { at: at - bytes.len(), length: bytes.len() }),
            },
            Part::Memory(_) => {}
        }
    }
    (answer, dropped)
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

    #[test]
    fn the_window_is_ready_and_records_on_the_device_behind_it_are_named() {
        let device = || (0..8).map(|_| stretch(64 * K as u32)).collect::<Vec<_>>();
        let (answer, dropped) = split(device(), Some(256 * K), None);
        assert_eq!(lengths(&answer), (vec![64 * K; 4], vec![64 * K; 4]));
        assert!(dropped.is_empty());
        // The first part is always read, because it contains the length of the first batch.
        assert_eq!(lengths(&split(device(), Some(K), None).0), (vec![64 * K], vec![64 * K; 7]));
        let (answer, dropped) = split(device(), None, None);
        assert_eq!((lengths(&answer), dropped.len()), ((vec![], vec![]), 8));
    }

    #[test]
    fn records_in_memory_behind_the_window_are_named_by_their_position() {
        let memory = |size: usize| Part::Memory(batch(size));
        let parts = vec![memory(10 * K), memory(10 * K), memory(10 * K), memory(20 * K)];
        let (answer, _) = split(parts, Some(20 * K), None);
        assert_eq!(lengths(&answer), (vec![10 * K, 10 * K], vec![30 * K]), "neighbours are one range");
        assert_eq!(answer.rest, [NamedPart::Log { at: 20 * K, length: 30 * K }]);
        // The first batch is ready whatever its length.
        let parts = vec![memory(500 * K), memory(10 * K)];
        assert_eq!(lengths(&split(parts, Some(20 * K), None).0), (vec![500 * K], vec![10 * K]));
        let parts = vec![stretch(64 * K as u32), stretch(64 * K as u32), memory(10 * K), stretch(9000)];
        let (answer, dropped) = split(parts, Some(64 * K), None);
        assert_eq!(lengths(&answer), (vec![64 * K], vec![64 * K, 10 * K, 9000]));
        assert!(dropped.is_empty());
    }

    #[test]
    fn a_first_batch_that_ends_in_memory_is_completely_ready() {
        let parts = || vec![stretch(64 * K as u32), stretch(64 * K as u32), Part::Memory(batch(10 * K)), stretch(8192)];
        let (answer, dropped) = split(parts(), Some(64 * K), Some(138 * K));
        assert_eq!(lengths(&answer), (vec![64 * K, 64 * K, 10 * K], vec![8192]));
        assert!(dropped.is_empty());
    }
}
