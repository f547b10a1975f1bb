//! Tasks and timers.

use base::{Monotonic, SortedMap};
use futures_channel::oneshot;
use futures_util::future::{AbortHandle, Either, LocalBoxFuture, abortable, select};
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, StreamExt};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// After so many passes over the ready tasks, the caller gets to serve its sockets.
const PASSES_MAX: usize = 8;

type Task = LocalBoxFuture<'static, ()>;

/// What tasks see of the executor.
#[derive(Default)]
pub(crate) struct Runtime {
    now: Cell<Monotonic>,
    timers: RefCell<SortedMap<(Monotonic, u64), oneshot::Sender<()>>>,
    last_timer: Cell<u64>,
    spawned: RefCell<Vec<Task>>,
}

struct Timer<'a> {
    runtime: &'a Runtime,
    key: (Monotonic, u64),
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.runtime.timers.borrow_mut().remove(&self.key);
    }
}

impl Runtime {
    pub fn now(&self) -> Monotonic {
        self.now.get()
    }

    /// The task runs until it ends or is aborted. Dropping the handle does not abort it.
    pub fn spawn(&self, task: Task) -> AbortHandle {
        let (task, handle) = abortable(task);
        self.spawned.borrow_mut().push(Box::pin(task.map(drop)));
        handle
    }

    async fn sleep(&self, time: Duration) {
        self.last_timer.set(self.last_timer.get() + 1);
        let timer = Timer { runtime: self, key: (self.now() + time, self.last_timer.get()) };
        let (sender, expiry) = oneshot::channel();
        self.timers.borrow_mut().insert(timer.key, sender);
        let _ = expiry.await;
    }

    /// `None` if the work takes longer. Work that is ready at once sets no timer.
    pub async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), pin!(self.sleep(time))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        }
    }
}

/// Lets the other tasks run.
pub(crate) async fn give_turn() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[derive(Default)]
struct Signal {
    is_raised: AtomicBool,
    caller: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_raised.store(true, Ordering::SeqCst);
        self.caller.wake();
    }
}

#[derive(Default)]
pub(crate) struct Executor {
    runtime: Rc<Runtime>,
    tasks: FuturesUnordered<Task>,
    signal: Arc<Signal>,
}

impl Executor {
    pub fn runtime(&self) -> &Rc<Runtime> {
        &self.runtime
    }

    pub fn poll(&mut self, now: Monotonic, caller: &Context<'_>) {
        // While the tasks wake each other, the caller needs no further turn.
        self.signal.caller.take();
        self.runtime.now.set(now);
        while let Some(timer) = self.runtime.timers.borrow_mut().first_entry().filter(|timer| timer.key().0 <= now) {
            let _ = timer.remove().send(());
        }
        let waker = Waker::from(self.signal.clone());
        let mut context = Context::from_waker(&waker);
        for _ in 0..PASSES_MAX {
            self.signal.is_raised.store(false, Ordering::SeqCst);
            self.tasks.extend(self.runtime.spawned.take());
            while let Poll::Ready(Some(())) = self.tasks.poll_next_unpin(&mut context) {}
            if !self.has_work() {
                break;
            }
        }
        self.signal.caller.register(caller.waker());
        if self.has_work() {
            caller.waker().wake_by_ref();
        }
    }

    fn has_work(&self) -> bool {
        self.signal.is_raised.load(Ordering::SeqCst) || !self.runtime.spawned.borrow().is_empty()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.has_work() {
            return Some(self.runtime.now());
        }
        self.runtime.timers.borrow().first_key_value().map(|((at, _), _)| *at)
    }
}

impl Drop for Executor {
    /// Tasks that have not begun refer to the runtime that holds them.
    fn drop(&mut self) {
        self.runtime.spawned.take();
    }
}
