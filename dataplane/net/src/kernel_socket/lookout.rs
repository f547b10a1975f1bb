//! Tells loops that poll ports when one of their kernel sockets is ready, so that they need no system call to find out.

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

const END: Token = Token(usize::MAX);
/// After a ready socket, a loop goes on asking the system until so many answers in a row were empty. So a busy socket
/// does not wait for the lookout's thread.
const EAGER_POLLS: u8 = 20;

/// A thread that sleeps until a socket of any core is ready. It ends with this value.
pub struct Lookout {
    waker: mio::Waker,
    thread: Option<JoinHandle<()>>,
}

/// What one core knows of its lookout.
pub(super) struct Alarm {
    is_raised: Arc<AtomicBool>,
    eager_polls: u8,
}

impl Lookout {
    /// Returns an alarm for each of these epoll instances.
    pub(super) fn start(cores: &[RawFd], place: impl FnOnce() + Send + 'static) -> io::Result<(Lookout, Vec<Alarm>)> {
        let poll = Poll::new()?;
        let waker = mio::Waker::new(poll.registry(), END)?;
        for (index, core) in cores.iter().enumerate() {
            poll.registry().register(&mut SourceFd(core), Token(index), Interest::READABLE)?;
        }
        let flags = Vec::from_iter(cores.iter().map(|_| Arc::new(AtomicBool::new(true))));
        let alarms = flags.iter().map(|flag| Alarm { is_raised: Arc::clone(flag), eager_polls: 0 }).collect();
        let thread = thread::Builder::new().name("lookout".into()).spawn(move || {
            place();
            raise_alarms(poll, &flags);
        })?;
        Ok((Lookout { waker, thread: Some(thread) }, alarms))
    }
}

fn raise_alarms(mut poll: Poll, alarms: &[Arc<AtomicBool>]) {
    let mut events = Events::with_capacity(alarms.len() + 1);
    loop {
        if let Err(error) = poll.poll(&mut events, None) {
            assert!(error.kind() == io::ErrorKind::Interrupted, "cannot ask the system for ready sockets: {error}");
        }
        for event in &events {
            if event.token() == END {
                return;
            }
            alarms[event.token().0].store(true, Ordering::Release);
        }
    }
}

impl Drop for Lookout {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.take().filter(|_| self.waker.wake().is_ok()) {
            // A panic of the thread has been reported already.
            let _ = thread.join();
        }
    }
}

impl Alarm {
    /// Whether the loop has to ask the system now. `had_news` says whether the last answer named a socket.
    #[inline]
    pub(super) fn take(&mut self, had_news: bool) -> bool {
        let is_raised = self.is_raised.load(Ordering::Relaxed) && self.is_raised.swap(false, Ordering::AcqRel);
        self.eager_polls = if had_news { EAGER_POLLS } else { self.eager_polls.saturating_sub(1) };
        is_raised || self.eager_polls > 0
    }

    pub(super) fn raise(&self) {
        self.is_raised.store(true, Ordering::Relaxed);
    }
}
