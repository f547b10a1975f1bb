//! Bounded rings between two cores, without locks: one core sends, one receives. A full ring gives the message back to
//! the sender.
//!
//! A push wakes nobody. After a batch of pushes the sender calls `base::Sleeper::notify` for the receiving core, which
//! wakes that core only if it has announced its sleep. The receiver announces its sleep, looks for messages once more,
//! and only then sleeps.
#![allow(unsafe_code)]

use std::cell::{Cell, UnsafeCell};
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Aligned so that the two cores do not write to the same cache lines. Processors fetch pairs of 64-byte lines.
#[repr(align(128))]
struct CacheAligned<T>(T);

struct Shared<T> {
    /// Messages taken so far. Only the receiver writes it. Both counts wrap, and select a place modulo the length of
    /// `places`, which is a power of two.
    taken: CacheAligned<AtomicUsize>,
    /// Messages pushed so far. Only the sender writes it.
    pushed: CacheAligned<AtomicUsize>,
    capacity: usize,
    places: Box<[UnsafeCell<MaybeUninit<T>>]>,
}

// SAFETY: a place belongs to the receiver while `pushed` covers it and `taken` does not, and to the sender otherwise.
// The release stores and acquire loads of the two counts hand it over. So the two ends never use one place at the same
// time. Messages only move between threads, for which `T: Send` is enough.
unsafe impl<T: Send> Sync for Shared<T> {}
// SAFETY: as above. The ring owns its messages.
unsafe impl<T: Send> Send for Shared<T> {}

impl<T> Shared<T> {
    fn place(&self, count: usize) -> *mut MaybeUninit<T> {
        self.places[count & (self.places.len() - 1)].get()
    }
}

/// The sending end.
pub struct Sender<T> {
    ring: Arc<Shared<T>>,
    /// A copy of the own count, and the last known count of the receiver. The receiver's cache line is read only when
    /// the ring seems full.
    pushed: usize,
    taken_seen: usize,
}

/// The receiving end.
pub struct Receiver<T> {
    ring: Arc<Shared<T>>,
    taken: usize,
    /// The last known count of the sender. A cell, so that `is_empty` can take `&self`.
    pushed_seen: Cell<usize>,
}

/// A ring for at most `capacity` messages.
pub fn ring<T: Send>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    assert!(capacity > 0, "a ring holds at least one message");
    let places = (0..capacity.next_power_of_two()).map(|_| UnsafeCell::new(MaybeUninit::uninit())).collect();
    let ring = Arc::new(Shared {
        taken: CacheAligned(AtomicUsize::new(0)),
        pushed: CacheAligned(AtomicUsize::new(0)),
        capacity,
        places,
    });
    let sender = Sender { ring: ring.clone(), pushed: 0, taken_seen: 0 };
    (sender, Receiver { ring, taken: 0, pushed_seen: Cell::new(0) })
}

impl<T: Send> Sender<T> {
    /// Puts the message into the ring, or returns it if the ring is full.
    pub fn push(&mut self, message: T) -> Result<(), T> {
        if self.room() == 0 {
            return Err(message);
        }
        // SAFETY: fewer than `capacity` messages are between `taken` and `pushed`, so this place is empty, and the
        // receiver does not use it before the store below. There is only one sender (`&mut self`, not `Clone`).
        unsafe { (*self.ring.place(self.pushed)).write(message) };
        self.pushed = self.pushed.wrapping_add(1);
        self.ring.pushed.0.store(self.pushed, Ordering::Release);
        Ok(())
    }

    /// How many messages fit at least.
    pub fn room(&mut self) -> usize {
        let in_ring = self.pushed.wrapping_sub(self.taken_seen);
        if in_ring < self.ring.capacity {
            return self.ring.capacity - in_ring;
        }
        // Acquire: the receiver has moved the messages out of the places that are filled next.
        self.taken_seen = self.ring.taken.0.load(Ordering::Acquire);
        self.ring.capacity - self.pushed.wrapping_sub(self.taken_seen)
    }
}

impl<T: Send> Receiver<T> {
    pub fn pop(&mut self) -> Option<T> {
        if self.is_empty() {
            return None;
        }
        // SAFETY: `is_empty` has loaded a `pushed` that covers this place, with acquire. So the sender has written the
        // place, and does not use it before the store below. There is only one receiver, which moves each message out
        // once.
        let message = unsafe { (*self.ring.place(self.taken)).assume_init_read() };
        self.taken = self.taken.wrapping_add(1);
        self.ring.taken.0.store(self.taken, Ordering::Release);
        Some(message)
    }

    /// Whether there is no message. The last check before a sleep.
    pub fn is_empty(&self) -> bool {
        if self.taken != self.pushed_seen.get() {
            return false;
        }
        // Acquire: all messages that the count covers are written.
        self.pushed_seen.set(self.ring.pushed.0.load(Ordering::Acquire));
        self.taken == self.pushed_seen.get()
    }
}

impl<T> Drop for Shared<T> {
    fn drop(&mut self) {
        let (mut taken, pushed) = (*self.taken.0.get_mut(), *self.pushed.0.get_mut());
        while taken != pushed {
            // SAFETY: both ends are dropped, and exactly the places between the counts hold messages.
            unsafe { (*self.place(taken)).assume_init_drop() };
            taken = taken.wrapping_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Random, Sleeper};
    use std::thread;

    #[test]
    fn a_full_ring_gives_the_message_back() {
        let (mut sender, mut receiver) = ring(3);
        for i in 0..3 {
            assert_eq!((sender.room(), sender.push(i)), (3 - i, Ok(())));
        }
        assert_eq!((sender.room(), sender.push(9)), (0, Err(9)));
        assert_eq!((receiver.pop(), sender.push(3)), (Some(0), Ok(())));
        for i in 1..4 {
            assert!(!receiver.is_empty());
            assert_eq!(receiver.pop(), Some(i));
        }
        assert_eq!(receiver.pop(), None);
        assert!(receiver.is_empty());
    }

    #[test]
    fn messages_left_in_a_ring_are_dropped_once() {
        let message = Arc::new(());
        for taken in 0..=5 {
            let (mut sender, mut receiver) = ring(6);
            for _ in 0..5 {
                assert!(sender.push(message.clone()).is_ok());
            }
            for _ in 0..taken {
                drop(receiver.pop());
            }
            drop(sender);
            assert_eq!(Arc::strong_count(&message), 1 + 5 - taken);
            drop(receiver);
            assert_eq!(Arc::strong_count(&message), 1);
        }
    }

    #[test]
    fn the_counts_can_wrap() {
        let (mut sender, mut receiver) = ring(4);
        let start = usize::MAX - 5;
        sender.ring.pushed.0.store(start, Ordering::Relaxed);
        sender.ring.taken.0.store(start, Ordering::Relaxed);
        (sender.pushed, sender.taken_seen, receiver.taken) = (start, start, start);
        receiver.pushed_seen.set(start);
        for i in 0..20 {
            assert_eq!(sender.push(i), Ok(()));
            assert_eq!(sender.push(i + 100), Ok(()));
            assert_eq!((receiver.pop(), receiver.pop(), receiver.pop()), (Some(i), Some(i + 100), None));
        }
    }

    #[test]
    fn two_threads_keep_order_and_lose_nothing() {
        let usual = if cfg!(miri) { 200 } else { 50_000u64 };
        let messages = std::env::var("POLLUX_RING_MESSAGES").map_or(usual, |text| text.parse().unwrap());
        for capacity in [1, 3, 64] {
            let (mut sender, mut receiver) = ring(capacity);
            let thread = thread::spawn(move || {
                for i in 0..messages {
                    let mut message = Box::new(i);
                    while let Err(back) = sender.push(message) {
                        message = back;
                        thread::yield_now();
                    }
                }
            });
            let mut expected = 0;
            while expected < messages {
                match receiver.pop() {
                    Some(message) => {
                        assert_eq!(*message, expected);
                        expected += 1;
                    }
                    None => thread::yield_now(),
                }
            }
            assert!(receiver.is_empty());
            thread.join().unwrap();
        }
    }

    /// Two cores send each other messages, and sleep without a timeout when there is none. A lost wake would hang the
    /// test.
    #[test]
    fn two_sleeping_cores_never_miss_a_message() {
        struct Core {
            outbox: Sender<u64>,
            inbox: Receiver<u64>,
            own: Arc<Sleeper>,
            peer: Arc<Sleeper>,
        }
        impl Core {
            fn wait(&mut self) -> u64 {
                loop {
                    if let Some(message) = self.inbox.pop() {
                        return message;
                    }
                    self.own.announce();
                    if self.inbox.is_empty() {
                        thread::park();
                    }
                    self.own.retract();
                }
            }
            fn send(&mut self, message: u64) {
                assert!(self.outbox.push(message).is_ok(), "one message is out at a time");
                self.peer.notify();
            }
        }
        let rounds = if cfg!(miri) { 20 } else { 20_000 };
        let (to_b, from_a) = ring(1);
        let (to_a, from_b) = ring(1);
        let main = thread::current();
        let sleeper_a = Arc::new(Sleeper::new(move || main.unpark()));
        let (hand_over, start) = std::sync::mpsc::channel::<Arc<Sleeper>>();
        let peer = sleeper_a.clone();
        let thread = thread::spawn(move || {
            let own = start.recv().unwrap();
            let mut core = Core { outbox: to_a, inbox: from_a, own, peer };
            let mut random = Random::from_seed(5);
            for _ in 0..rounds {
                let message = core.wait();
                if random.chance(1, 4) {
                    thread::yield_now();
                }
                core.send(message + 1);
            }
        });
        let other = thread.thread().clone();
        let sleeper_b = Arc::new(Sleeper::new(move || other.unpark()));
        hand_over.send(sleeper_b.clone()).unwrap();
        let mut core = Core { outbox: to_b, inbox: from_b, own: sleeper_a, peer: sleeper_b };
        for round in 0..rounds {
            core.send(round * 10);
            assert_eq!(core.wait(), round * 10 + 1);
        }
        thread.join().unwrap();
    }
}
