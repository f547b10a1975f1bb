//! How the server gives work to the cores and gets the results, without a lock.

use crossbeam_queue::ArrayQueue;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A request to several cores, with the pages for their results. A core drops its reference when it has finished.
pub(crate) struct Order<R, T> {
    request: R,
    empty: ArrayQueue<Vec<T>>,
    full: ArrayQueue<Vec<T>>,
    is_cancelled: AtomicBool,
}

impl<R, T> Order<R, T> {
    pub(crate) fn new(request: R, pages: usize, page_len: usize) -> Arc<Order<R, T>> {
        let (empty, full) = (ArrayQueue::new(pages), ArrayQueue::new(pages));
        let order = Order { request, empty, full, is_cancelled: AtomicBool::new(false) };
        (0..pages).for_each(|_| order.give_back(Vec::with_capacity(page_len)));
        Arc::new(order)
    }

    pub(crate) fn request(&self) -> &R {
        &self.request
    }

    /// None while the server has not passed on the full pages.
    pub(crate) fn take_empty(&self) -> Option<Vec<T>> {
        self.empty.pop()
    }

    pub(crate) fn hand_in(&self, page: Vec<T>) {
        assert!(self.full.push(page).is_ok(), "the queue has room for all pages");
    }

    pub(crate) fn has_full(&self) -> bool {
        !self.full.is_empty()
    }

    pub(crate) fn take_full(&self) -> Option<Vec<T>> {
        self.full.pop()
    }

    pub(crate) fn give_back(&self, mut page: Vec<T>) {
        page.clear();
        assert!(self.empty.push(page).is_ok(), "the queue has room for all pages");
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }
}

/// Where a core finds its next order. A clone is the same inbox.
pub(crate) struct Inbox<O>(Arc<ArrayQueue<Arc<O>>>);

impl<O> Inbox<O> {
    pub(crate) fn new() -> Inbox<O> {
        Inbox(Arc::new(ArrayQueue::new(1)))
    }

    /// Replaces an order that the core has not taken. The server has given that one up.
    pub(crate) fn put(&self, order: &Arc<O>) {
        self.0.force_push(Arc::clone(order));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A core calls this in every turn. `is_empty` takes two loads, and `pop` would take a memory barrier.
    #[inline]
    pub(crate) fn take(&self) -> Option<Arc<O>> {
        if self.is_empty() { None } else { self.0.pop() }
    }
}

impl<O> Clone for Inbox<O> {
    fn clone(&self) -> Inbox<O> {
        Inbox(Arc::clone(&self.0))
    }
}
