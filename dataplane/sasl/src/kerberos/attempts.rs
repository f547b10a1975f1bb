//! Bounds the wait for the library, which has no time limit that a caller could set.

use crate::SaslError;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Runs each attempt on a thread of its own, for which nobody waits at the end of the process.
#[derive(Debug)]
pub(super) struct Attempts {
    time_max: Duration,
    /// The host and the beginning of each attempt that runs.
    running: Arc<Mutex<Vec<(String, Instant)>>>,
}

/// Removes an attempt from the list, also after a panic.
struct Listed {
    running: Arc<Mutex<Vec<(String, Instant)>>>,
    entry: (String, Instant),
}

impl Attempts {
    pub fn new(time_max: Duration) -> Attempts {
        Attempts { time_max, running: Arc::default() }
    }

    /// Fails at once while an attempt for the same host is overdue, so a silent KDC cannot collect threads.
    pub fn run<T: Send + 'static>(
        &self,
        host: &str,
        attempt: impl FnOnce() -> Result<T, SaslError> + Send + 'static,
    ) -> Result<T, SaslError> {
        let late =
            || SaslError::new(format!("Kerberos has not given a ticket for {host} in time; check the KDC and DNS"));
        if lock(&self.running).iter().any(|(other, began)| other == host && began.elapsed() >= self.time_max) {
            return Err(late());
        }
        let listed = Listed { running: Arc::clone(&self.running), entry: (host.to_owned(), Instant::now()) };
        lock(&self.running).push(listed.entry.clone());
        let (sender, result) = mpsc::channel();
        let work = move || {
            let outcome = attempt();
            drop(listed);
            drop(sender.send(outcome));
        };
        let thread = std::thread::Builder::new().name("kerberos".to_owned()).spawn(work);
        thread.map_err(|error| SaslError::new(format!("the system refuses a thread: {error}")))?;
        match result.recv_timeout(self.time_max) {
            Ok(outcome) => outcome,
            Err(RecvTimeoutError::Timeout) => Err(late()),
            Err(RecvTimeoutError::Disconnected) => Err(SaslError::new("the thread of the login has panicked")),
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut running = lock(&self.running);
        if let Some(index) = running.iter().position(|entry| *entry == self.entry) {
            running.swap_remove(index);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Repeats an attempt that a busy machine may make late.
    fn succeeds(attempts: &Attempts, host: &str) -> bool {
        let began = Instant::now();
        std::iter::repeat_with(|| attempts.run(host, || Ok(())))
            .take_while(|_| began.elapsed() < Duration::from_secs(30))
            .any(|outcome| outcome.is_ok())
    }

    #[test]
    fn an_overdue_attempt_blocks_only_its_host_and_only_until_it_ends() {
        let attempts = Attempts::new(Duration::from_millis(50));
        let (release, gate) = mpsc::channel::<()>();
        let error = attempts.run("a", move || Ok(gate.recv().is_ok())).unwrap_err();
        assert!(error.to_string().contains("a ticket for a in time"), "{error}");
        let (note, notes) = mpsc::channel();
        assert_eq!(attempts.run("a", move || Ok(note.send(()).is_ok())), Err(error));
        assert!(notes.recv().is_err(), "the second attempt never runs");
        assert!(succeeds(&attempts, "b"));
        drop(release);
        assert!(succeeds(&attempts, "a"));
    }
}
