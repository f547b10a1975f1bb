//! A semaphore with weights, which serves its waiters in order.

use base::SortedMap;
use futures_channel::oneshot;
use std::cell::RefCell;
use std::rc::Rc;

pub(crate) struct Budget(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    limit: u64,
    used: u64,
    last_ticket: u64,
    waiters: SortedMap<u64, Waiter>,
}

struct Waiter {
    weight: u64,
    grant: oneshot::Sender<()>,
}

/// A place in the queue, and later a part of the budget. Dropping it gives up either.
pub(crate) struct Permit {
    state: Rc<RefCell<State>>,
    ticket: u64,
    weight: u64,
    grant: oneshot::Receiver<()>,
}

impl State {
    /// A weight above the limit is granted when it is alone.
    fn grant(&mut self) {
        while let Some(first) = self.waiters.first_entry()
            && (self.used == 0 || self.used + first.get().weight <= self.limit)
        {
            let waiter = first.remove();
            self.used += waiter.weight;
            let _ = waiter.grant.send(());
        }
    }
}

impl Budget {
    pub fn new(limit: u64) -> Budget {
        Budget(Rc::new(RefCell::new(State { limit, ..State::default() })))
    }

    pub fn set_limit(&self, limit: u64) {
        let mut state = self.0.borrow_mut();
        state.limit = limit;
        state.grant();
    }

    pub fn has_room(&self) -> bool {
        let state = self.0.borrow();
        state.used < state.limit
    }

    pub fn waiters(&self) -> usize {
        self.0.borrow().waiters.len()
    }

    pub fn enqueue(&self, weight: u64) -> Permit {
        let mut state = self.0.borrow_mut();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        let (sender, grant) = oneshot::channel();
        state.waiters.insert(ticket, Waiter { weight, grant: sender });
        state.grant();
        Permit { state: self.0.clone(), ticket, weight, grant }
    }
}

impl Permit {
    pub async fn granted(mut self) -> Permit {
        (&mut self.grant).await.expect("only the permit removes a waiter without a grant");
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.state.borrow_mut();
        if state.waiters.remove(&self.ticket).is_none() {
            state.used -= self.weight;
        }
        state.grant();
    }
}
