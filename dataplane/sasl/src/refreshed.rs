//! A value that a thread fetches again and again. While fetching fails, the last good value stays.

use crate::SaslError;
use crate::durations::millis;
use settings::SecurityProperties;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Strangers can ask for a fetch by naming an unknown key, and a server by refusing a ticket. They get one in this time.
const ASKED_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// The shortest pause between two planned fetches, whatever the settings say.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// While fetching fails, withdrawn keys stay valid. So the log repeats its warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
const NO_PANIC: &str = "no holder of the lock panics";

/// What is fetched, for the log and for errors.
#[derive(Clone, Copy)]
pub(crate) struct Subject {
    pub what: &'static str,
    pub mechanism: &'static str,
    pub source: &'static str,
}

pub(crate) struct Fetched<T> {
    pub value: T,
    pub refresh_after: Duration,
}

/// The pause after a failure. It doubles with each further one.
#[derive(Clone, Copy)]
pub(crate) struct Backoff {
    pub first: Duration,
    pub max: Duration,
}

impl Backoff {
    pub fn new(properties: &SecurityProperties, prefix: &str) -> Backoff {
        let read = |name| millis(properties, &format!("{prefix}.{name}")).unwrap_or(PAUSE_MIN);
        Backoff { first: read("retry.backoff.ms"), max: read("retry.backoff.max.ms") }
    }
}

/// The thread begins at the first use, and ends after the drop. Every method takes a lock.
pub(crate) struct Refreshed<T>(Arc<Shared<T>>);

struct Shared<T> {
    subject: Subject,
    backoff: Backoff,
    fetch: Box<dyn Fn() -> Result<Fetched<T>, SaslError> + Send + Sync>,
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    value: Option<Arc<T>>,
    /// Of the last fetch.
    error: Option<SaslError>,
    has_thread: bool,
    is_dropped: bool,
    /// When a fetch was last asked for, and when the last finished one began.
    asked_at: Option<Instant>,
    fetched_at: Option<Instant>,
}

impl<T> State<T> {
    fn owes_fetch(&self) -> bool {
        self.asked_at > self.fetched_at
    }
}

impl<T: Send + Sync + 'static> Refreshed<T> {
    pub fn new(
        subject: Subject,
        backoff: Backoff,
        fetch: impl Fn() -> Result<Fetched<T>, SaslError> + Send + Sync + 'static,
    ) -> Refreshed<T> {
        let state =
            State { value: None, error: None, has_thread: false, is_dropped: false, asked_at: None, fetched_at: None };
        let shared = Shared { subject, backoff, fetch: Box::new(fetch), state: state.into(), changed: Condvar::new() };
        Refreshed(Arc::new(shared))
    }

    fn started(&self) -> MutexGuard<'_, State<T>> {
        let mut state = self.0.lock();
        if !state.has_thread {
            let shared = Arc::clone(&self.0);
            match std::thread::Builder::new().name(self.0.subject.mechanism.to_lowercase()).spawn(move || shared.run())
            {
                Ok(_) => state.has_thread = true,
                Err(error) => state.error = Some(SaslError::new(format!("the system refuses a thread: {error}"))),
            }
        }
        state
    }

    pub fn current(&self) -> Option<Arc<T>> {
        self.started().value.clone()
    }

    /// For a loop: `None` also while another thread has the lock.
    pub fn try_current(&self) -> Option<Arc<T>> {
        self.0.state.try_lock().ok()?.value.clone()
    }

    /// Waits for a usable value, unless the last fetch has failed.
    pub fn wait_for(&self, time_max: Duration, is_usable: impl Fn(&T) -> bool) -> Result<Arc<T>, SaslError> {
        let usable = |state: &State<T>| state.value.clone().filter(|value| is_usable(value));
        let is_open = |state: &mut State<T>| usable(state).is_none() && state.error.is_none();
        let (state, _) = self.0.changed.wait_timeout_while(self.started(), time_max, is_open).expect(NO_PANIC);
        let Subject { what, source, .. } = self.0.subject;
        let late = || SaslError::new(format!("{what} has not come in time; check {source}"));
        usable(&state).ok_or_else(|| state.error.clone().unwrap_or_else(late))
    }

    /// Returns whether a newer value than `known` is there, or is being fetched.
    pub fn ask_for_newer(&self, known: &Arc<T>) -> bool {
        let mut state = self.started();
        if state.asked_at.is_none_or(|at| at.elapsed() >= ASKED_INTERVAL_MIN) {
            state.asked_at = Some(Instant::now());
            self.0.changed.notify_all();
        }
        state.owes_fetch() || state.value.as_ref().is_some_and(|value| !Arc::ptr_eq(value, known))
    }
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().expect(NO_PANIC)
    }

    fn run(&self) {
        let Subject { what, mechanism, .. } = self.subject;
        let mut pause = Duration::ZERO;
        let mut warned_at = Instant::now();
        loop {
            let began = Instant::now();
            let result = (self.fetch)();
            let mut state = self.lock();
            let had_failed = std::mem::replace(&mut state.error, result.as_ref().err().cloned()).is_some();
            match result {
                Ok(fetched) => {
                    if had_failed {
                        tracing::info!("fetching {what} of {mechanism} works again");
                    }
                    state.value = Some(Arc::new(fetched.value));
                    pause = fetched.refresh_after;
                }
                Err(_) if had_failed && warned_at.elapsed() < WARNING_INTERVAL => {
                    pause = (pause * 2).min(self.backoff.max)
                }
                Err(error) => {
                    tracing::warn!("cannot fetch {what} of {mechanism}; trying again: {error}");
                    warned_at = began;
                    pause = self.backoff.first;
                }
            }
            state.fetched_at = Some(began);
            self.changed.notify_all();
            let rests = |state: &mut State<T>| !state.is_dropped && !state.owes_fetch();
            if self.changed.wait_timeout_while(state, pause.max(PAUSE_MIN), rests).expect(NO_PANIC).0.is_dropped {
                return;
            }
        }
    }
}

impl<T> Drop for Refreshed<T> {
    fn drop(&mut self) {
        self.0.lock().is_dropped = true;
        self.0.changed.notify_all();
    }
}

impl<T> fmt::Debug for Refreshed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.subject.what)
    }
}
