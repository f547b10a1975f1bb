//! Limits the bytes of requests that the control plane has and has not answered, so that a slow control plane does not
//! make memory grow. The node's credit is shared out to its cores.

use access::Quota;
use link::{FORWARD_CREDIT_BYTES, FORWARD_OVERHEAD_BYTES, WHOLE_REQUEST_BYTES_MAX};
use net::StreamId;
use std::collections::{HashMap, VecDeque};

#[derive(Debug)]
pub struct LinkCredit {
    is_link_up: bool,
    bytes_max: usize,
    /// What each request takes of the credit until the control plane answers it, even if its client has gone.
    charges: HashMap<u64, Charge>,
    charged: usize,
    /// Connections whose next request waits for credit, first come first served.
    waiting: VecDeque<StreamId>,
    /// The first of them tries again, so the others do not stand in its way.
    first_tries_again: bool,
    /// How many requests had to wait so far.
    waited: u64,
}

#[derive(Debug)]
struct Charge {
    bytes: usize,
    /// It pays for the time that the control plane takes.
    time_quota: Option<Quota>,
}

impl LinkCredit {
    pub fn new(cores: u16) -> LinkCredit {
        LinkCredit {
            is_link_up: false,
            // Enough for the largest request that is sent whole.
            bytes_max: (FORWARD_CREDIT_BYTES / usize::from(cores))
                .max(WHOLE_REQUEST_BYTES_MAX + FORWARD_OVERHEAD_BYTES),
            charges: HashMap::new(),
            charged: 0,
            waiting: VecDeque::new(),
            first_tries_again: false,
            waited: 0,
        }
    }

    /// Whether a request of this size may be sent now. One always may.
    pub fn covers(&self, bytes: usize) -> bool {
        self.is_link_up && (self.charged == 0 || self.charged + bytes + FORWARD_OVERHEAD_BYTES <= self.bytes_max)
    }

    /// Whether the connection's next request, which takes `bytes` of credit, may begin. If not, the connection is put
    /// on the list of those that wait. While the link is down, requests begin and wait elsewhere.
    pub fn admit(&mut self, stream: StreamId, bytes: usize) -> bool {
        let is_next = self.first_tries_again || self.waiting.is_empty();
        if is_next && (!self.is_link_up || self.covers(bytes)) {
            return true;
        }
        if !self.waiting.contains(&stream) {
            self.waiting.push_back(stream);
            self.waited += 1;
        }
        false
    }

    pub fn has_waiting(&self, stream: StreamId) -> bool {
        self.waiting.contains(&stream)
    }

    pub fn charge(&mut self, request: u64, bytes: usize, time_quota: Option<Quota>) {
        let charge = bytes + FORWARD_OVERHEAD_BYTES;
        self.charged += charge;
        self.charges.insert(request, Charge { bytes: charge, time_quota });
    }

    pub fn time_quota(&self, request: u64) -> Option<Quota> {
        self.charges.get(&request)?.time_quota
    }

    /// The control plane has answered the request, or will not.
    pub fn release(&mut self, request: u64) {
        self.charged -= self.charges.remove(&request).map_or(0, |charge| charge.bytes);
    }

    pub fn is_link_up(&self) -> bool {
        self.is_link_up
    }

    pub fn on_link_up(&mut self) {
        self.is_link_up = true;
    }

    /// No request that was sent will be answered.
    pub fn on_link_down(&mut self) {
        self.is_link_up = false;
        self.charges.clear();
        self.charged = 0;
    }

    /// How many connections wait.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Takes the connection that has waited longest off the list, so that it can try again until `end_retry`.
    pub fn begin_retry(&mut self) -> Option<StreamId> {
        let stream = self.waiting.pop_front()?;
        self.first_tries_again = true;
        Some(stream)
    }

    /// Returns whether the connection has to wait further. It is first again then.
    pub fn end_retry(&mut self, stream: StreamId) -> bool {
        self.first_tries_again = false;
        let waits_again = self.waiting.back() == Some(&stream);
        if waits_again {
            self.waiting.rotate_right(1);
        }
        waits_again
    }

    /// The bytes of requests that are not answered, and how many requests had to wait so far.
    pub fn counts(&self) -> (usize, u64) {
        (self.charged, self.waited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_streams::streams;

    #[test]
    fn requests_wait_for_credit_in_their_order() {
        let [first, second, third] = streams();
        let mut credit = LinkCredit::new(u16::MAX);
        credit.on_link_up();
        assert!(credit.admit(first, WHOLE_REQUEST_BYTES_MAX), "one request may always be sent");
        credit.charge(1, WHOLE_REQUEST_BYTES_MAX, None);
        assert!(!credit.admit(second, 10) && !credit.admit(third, 0));
        credit.release(1);
        assert!(!credit.admit(first, 0), "those that wait come first");
        assert_eq!(credit.begin_retry(), Some(second));
        assert!(credit.admit(second, 10));
        credit.charge(2, WHOLE_REQUEST_BYTES_MAX, None);
        assert!(!credit.end_retry(second));
        assert_eq!(credit.begin_retry(), Some(third));
        assert!(!credit.admit(third, 0));
        assert!(credit.end_retry(third), "there is no credit, so the third is first again");
        assert_eq!((credit.begin_retry(), credit.counts().1), (Some(third), 4));
    }

    #[test]
    fn requests_begin_while_the_link_is_down_but_are_not_sent() {
        let [stream] = streams();
        let mut credit = LinkCredit::new(1);
        assert!(credit.admit(stream, 10) && !credit.covers(10));
        credit.on_link_up();
        credit.charge(1, 10, None);
        credit.on_link_down();
        assert_eq!(credit.counts(), (0, 0), "nothing that was sent will be answered");
    }
}
