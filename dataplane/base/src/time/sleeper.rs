//! Lets a thread sleep without missing a message, and saves senders the system call that wakes a thread which is awake.
//! A thread announces its sleep, looks for messages once more, and only then sleeps. Senders wake only threads that
//! have announced it.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering, fence};

/// The sleep of one thread. Only this thread calls `announce` and `retract`, and any thread can call `notify`.
pub struct Sleeper {
    asleep: AtomicBool,
    wake: Box<dyn Fn() + Send + Sync>,
}

impl Sleeper {
    /// `wake` must end the current sleep, or the next one if the thread is awake, like `unpark`.
    pub fn new(wake: impl Fn() + Send + Sync + 'static) -> Sleeper {
        Sleeper { asleep: AtomicBool::new(false), wake: Box::new(wake) }
    }

    /// From now on, senders wake this thread. It must look for messages once more before it sleeps.
    #[inline]
    pub fn announce(&self) {
        self.asleep.store(true, Ordering::Relaxed);
        // Together with the fence in `notify`: this thread sees the message when it looks again, or the sender sees
        // `asleep`.
        fence(Ordering::SeqCst);
    }

    /// Ends the announcement, after the sleep or instead of it. False if a sender has called `wake`. If several threads
    /// share their work and this one is busy, it must then wake another one.
    pub fn retract(&self) -> bool {
        self.asleep.swap(false, Ordering::Relaxed)
    }

    /// Wakes the thread if it has announced its sleep. Call it after the message is visible. Returns whether it has
    /// called `wake`: only one of several senders does.
    pub fn notify(&self) -> bool {
        fence(Ordering::SeqCst);
        if self.asleep.load(Ordering::Relaxed) && self.asleep.swap(false, Ordering::Relaxed) {
            (self.wake)();
            return true;
        }
        false
    }
}

impl fmt::Debug for Sleeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sleeper(asleep: {})", self.asleep.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    #[test]
    fn a_thread_is_woken_once_and_only_if_it_has_announced_its_sleep() {
        let wakes = Arc::new(AtomicU64::new(0));
        let seen = wakes.clone();
        let sleeper = Sleeper::new(move || {
            seen.fetch_add(1, Ordering::Relaxed);
        });
        assert!(!sleeper.notify());
        sleeper.announce();
        assert!(sleeper.notify());
        assert!(!sleeper.notify());
        assert!(!sleeper.retract());
        sleeper.announce();
        assert!(sleeper.retract());
        assert!(!sleeper.notify());
        assert_eq!(wakes.load(Ordering::Relaxed), 1);
    }

    /// The receiver parks without a timeout: a lost wake hangs the test.
    #[test]
    fn no_message_is_missed() {
        let messages = 50_000u64;
        let sent = Arc::new(AtomicU64::new(0));
        let receiver = std::thread::current();
        let sleeper = Arc::new(Sleeper::new(move || receiver.unpark()));
        let sender = std::thread::spawn({
            let (sent, sleeper) = (sent.clone(), sleeper.clone());
            move || {
                for i in 1..=messages {
                    sent.store(i, Ordering::Release);
                    sleeper.notify();
                    if i % 64 == 0 {
                        std::thread::yield_now();
                    }
                }
            }
        });
        let mut seen = 0;
        while seen < messages {
            sleeper.announce();
            if sent.load(Ordering::Acquire) == seen {
                std::thread::park();
            }
            sleeper.retract();
            seen = sent.load(Ordering::Acquire);
        }
        sender.join().unwrap();
    }
}
