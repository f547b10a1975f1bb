//! References that other cores give back to the arena's owner: a lock-free stack of slots. Any thread can push, and
//! only the owner takes slots out.
//!
//! Each slot counts the references that came back since the owner last looked. The thread that raises this count from
//! zero also pushes the slot on the stack. The owner takes the whole stack at once, which avoids the ABA problem of
//! popping single entries. It reads a slot's link before it sets the count to zero, because the slot can be pushed
//! again from then on. Giving a reference back allocates nothing and cannot fail.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// Slots in the first chunk. Each further chunk is twice as long as the one before.
const FIRST_CHUNK: u32 = 256;
const CHUNKS: usize = 24;
/// The end of the stack.
const NONE: u32 = u32::MAX;

#[derive(Debug, Default)]
struct Node {
    /// References that came back since the owner last took the slot.
    returned: AtomicU32,
    /// The slot below this one. Valid only while this slot is on the stack.
    next: AtomicU32,
}

#[derive(Debug)]
pub(crate) struct Returns {
    /// Chunks never move, so other threads can use a slot while the owner adds more.
    chunks: [OnceLock<Box<[Node]>>; CHUNKS],
    head: AtomicU32,
}

impl Returns {
    pub(crate) fn new() -> Returns {
        Returns { chunks: [const { OnceLock::new() }; CHUNKS], head: AtomicU32::new(NONE) }
    }

    /// Makes sure that `slot` has a node. The owner calls this before it sends a reference to another core.
    #[inline]
    pub(crate) fn prepare(&self, slot: u32) {
        let (chunk, _) = locate(slot);
        self.chunks[chunk].get_or_init(|| (0..FIRST_CHUNK << chunk).map(|_| Node::default()).collect());
    }

    fn node(&self, slot: u32) -> &Node {
        let (chunk, index) = locate(slot);
        let nodes = self.chunks[chunk].get().expect("the owner has called `prepare` before it sent a reference");
        &nodes[index]
    }

    /// Gives one reference to `slot` back, from any thread. What the thread did with the bytes happens before the owner
    /// takes the slot.
    pub(crate) fn push(&self, slot: u32) {
        let node = self.node(slot);
        // Release: reads of the bytes by this thread stay before the increment. Each increment continues the release
        // sequence of the earlier ones, so the owner's acquiring exchange orders all of them. Acquire: the write of
        // `next` below stays after the owner's last read of it, which is before the owner sets the count to zero.
        if node.returned.fetch_add(1, Ordering::AcqRel) > 0 {
            return;
        }
        let mut head = self.head.load(Ordering::Relaxed);
        loop {
            node.next.store(head, Ordering::Relaxed);
            // Release publishes `next`. It does not matter if the stack was emptied and refilled meanwhile: `next`
            // names the slot that is on top now.
            match self.head.compare_exchange_weak(head, slot, Ordering::Release, Ordering::Relaxed) {
                Ok(_) => return,
                Err(now) => head = now,
            }
        }
    }

    /// Whether `pop` would find nothing.
    #[inline]
    pub(crate) fn is_empty(&self, taken: &Taken) -> bool {
        taken.0 == NONE && self.head.load(Ordering::Relaxed) == NONE
    }

    /// The next slot with references that came back, and their number. Only the owner calls this, and passes the same
    /// `taken` each time.
    pub(crate) fn pop(&self, taken: &mut Taken) -> Option<(u32, u32)> {
        if self.is_empty(taken) {
            return None;
        }
        if taken.0 == NONE {
            // Acquire: sees every `next` that was pushed, because the exchanges form one release sequence.
            taken.0 = self.head.swap(NONE, Ordering::Acquire);
        }
        let slot = taken.0;
        let node = self.node(slot);
        taken.0 = node.next.load(Ordering::Relaxed);
        Some((slot, node.returned.swap(0, Ordering::AcqRel)))
    }
}

/// Slots that the owner has taken from the stack and not handled yet.
#[derive(Debug)]
pub(crate) struct Taken(u32);

impl Taken {
    pub(crate) fn nothing() -> Taken {
        Taken(NONE)
    }
}

/// The chunk of a slot, and its index in the chunk.
fn locate(slot: u32) -> (usize, usize) {
    let shifted = slot + FIRST_CHUNK;
    let chunk = shifted.ilog2() - FIRST_CHUNK.ilog2();
    (chunk as usize, (shifted - (FIRST_CHUNK << chunk)) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;
    use std::sync::Arc;

    #[test]
    fn slots_fill_the_chunks_in_order() {
        assert_eq!(locate(0), (0, 0));
        assert_eq!(locate(255), (0, 255));
        assert_eq!(locate(256), (1, 0));
        assert_eq!(locate(767), (1, 511));
        assert_eq!(locate(768), (2, 0));
    }

    #[test]
    fn references_of_one_slot_are_counted_together() {
        let returns = Returns::new();
        returns.prepare(3);
        returns.prepare(300);
        for slot in [3, 300, 3, 3] {
            returns.push(slot);
        }
        let mut taken = Taken::nothing();
        let seen: HashMap<_, _> = std::iter::from_fn(|| returns.pop(&mut taken)).collect();
        assert_eq!(seen, HashMap::from([(3, 3), (300, 1)]));
        assert_eq!(returns.pop(&mut taken), None);
    }

    #[test]
    fn threads_lose_no_return() {
        let each = if cfg!(miri) { 50 } else { 100_000 };
        let slots = 7;
        let returns = Arc::new(Returns::new());
        returns.prepare(slots);
        let threads: Vec<_> = (0..3u32)
            .map(|thread| {
                let returns = returns.clone();
                std::thread::spawn(move || {
                    for i in 0..each {
                        returns.push((thread + i) % slots);
                    }
                })
            })
            .collect();
        let (mut total, mut taken) = (0, Taken::nothing());
        while threads.iter().any(|thread| !thread.is_finished()) {
            total += std::iter::from_fn(|| returns.pop(&mut taken)).map(|(_, count)| count).sum::<u32>();
            std::thread::yield_now();
        }
        for thread in threads {
            thread.join().unwrap();
        }
        total += std::iter::from_fn(|| returns.pop(&mut taken)).map(|(_, count)| count).sum::<u32>();
        assert_eq!(total, 3 * each);
    }
}
