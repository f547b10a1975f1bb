//! Requests that the system is carrying out, in fixed slots. A request that times out is reported at once, but keeps
//! its slot and buffers until the system has answered.

use base::Monotonic;
use nvme_plan::{Completion, DeviceError, DeviceRequest, Operation, Token};
use std::time::Duration;

/// If `expire` was not called for this long, the process was probably stopped: a frozen container, or a machine that
/// was moved. Then the threads that send requests to the device may have been stopped too.
const UNWATCHED: Duration = Duration::from_secs(2);
/// Time that the device gets after such a pause, before requests time out.
const GRACE: Duration = Duration::from_secs(1);

/// The slot of a request. The system returns it with its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot(pub(crate) u32);

struct Held {
    token: Token,
    deadline: Option<Monotonic>,
    operation: Operation,
    timed_out: bool,
}

pub(crate) struct InFlight {
    slots: Vec<Option<Held>>,
    vacant: Vec<u32>,
    timed_out: usize,
    /// No deadline is earlier. Most calls of `expire` look only at this.
    earliest: Option<Monotonic>,
    /// Time of the last call of `expire`.
    looked: Monotonic,
}

impl InFlight {
    pub(crate) fn new(slots: usize) -> InFlight {
        let count = u32::try_from(slots).expect("a queue has fewer than 2^32 slots");
        InFlight {
            slots: (0..count).map(|_| None).collect(),
            vacant: (0..count).rev().collect(),
            timed_out: 0,
            earliest: None,
            looked: Monotonic::ZERO,
        }
    }

    /// Returns the slot that `hold` will use.
    pub(crate) fn next_slot(&self) -> Option<Slot> {
        self.vacant.last().copied().map(Slot)
    }

    /// Stores a request in a free slot. The caller has checked that there is one.
    pub(crate) fn hold(&mut self, request: DeviceRequest) -> (Slot, &mut Operation) {
        let index = self.vacant.pop().expect("the queue has room");
        if let Some(deadline) = request.deadline {
            self.earliest = Some(self.earliest.map_or(deadline, |earliest| earliest.min(deadline)));
        }
        let held =
            Held { token: request.token, deadline: request.deadline, operation: request.operation, timed_out: false };
        let place = self.slots[index as usize].insert(held);
        (Slot(index), &mut place.operation)
    }

    pub(crate) fn operation(&self, slot: Slot) -> &Operation {
        &self.slots[slot.0 as usize].as_ref().expect("the slot is in use").operation
    }

    /// Frees the slot after the system's answer. Returns `None` if the request has been reported as timed out.
    pub(crate) fn release(&mut self, slot: Slot, result: Result<(), DeviceError>) -> Option<Completion> {
        let held = self.slots[slot.0 as usize].take().expect("the system answers once");
        self.vacant.push(slot.0);
        if held.timed_out {
            self.timed_out -= 1;
            return None;
        }
        Some(Completion { token: held.token, operation: Some(held.operation), result })
    }

    /// Reports at most `budget` requests whose deadlines have passed.
    #[inline]
    pub(crate) fn expire(&mut self, now: Monotonic, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let unwatched = now.since(std::mem::replace(&mut self.looked, now)) > UNWATCHED;
        if self.earliest.is_none_or(|earliest| now < earliest) {
            return 0;
        }
        if unwatched {
            self.defer(now + GRACE);
            return 0;
        }
        let mut expired = 0;
        let mut earliest = None;
        for held in self.slots.iter_mut().flatten().filter(|held| !held.timed_out) {
            let Some(deadline) = held.deadline else { continue };
            if deadline <= now && expired < budget {
                held.timed_out = true;
                expired += 1;
                let result = Err(DeviceError::TimedOut);
                completions.push(Completion { token: held.token, operation: None, result });
            } else {
                earliest = Some(earliest.map_or(deadline, |other: Monotonic| other.min(deadline)));
            }
        }
        self.earliest = earliest;
        self.timed_out += expired;
        expired
    }

    /// Reports all other requests as failed. Like those that timed out, they keep their slots and buffers.
    pub(crate) fn fail_all(&mut self, error: DeviceError, completions: &mut impl Extend<Completion>) {
        for held in self.slots.iter_mut().flatten().filter(|held| !held.timed_out) {
            held.timed_out = true;
            self.timed_out += 1;
            completions.extend([Completion { token: held.token, operation: None, result: Err(error) }]);
        }
    }

    /// Returns whether such an operation has timed out and is still in its slot.
    pub(crate) fn any_timed_out(&self, is_such: impl Fn(&Operation) -> bool) -> bool {
        self.slots.iter().flatten().any(|held| held.timed_out && is_such(&held.operation))
    }

    /// Moves all earlier deadlines to this time.
    fn defer(&mut self, until: Monotonic) {
        let unreported = self.slots.iter_mut().flatten().filter(|held| !held.timed_out);
        let deadlines = unreported.filter_map(|held| held.deadline.as_mut());
        self.earliest = deadlines
            .map(|deadline| {
                *deadline = (*deadline).max(until);
                *deadline
            })
            .min();
    }

    /// Lets a request time out with the next call of `expire`.
    #[cfg(target_os = "linux")]
    pub(crate) fn give_up(&mut self, slot: Slot) {
        let held = self.slots[slot.0 as usize].as_mut().expect("the slot is in use");
        held.deadline = Some(Monotonic::ZERO);
        self.earliest = held.deadline;
    }

    /// Returns the number of requests that were not reported yet.
    pub(crate) fn unreported(&self) -> usize {
        self.held() - self.timed_out
    }

    /// Returns the number of slots in use.
    pub(crate) fn held(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    /// Returns the number of requests that timed out and whose buffers are still in use.
    pub(crate) fn timed_out(&self) -> usize {
        self.timed_out
    }

    /// `None` if nothing is in flight: a loop that has nothing to wait for does not ask `expire` again.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.earliest.filter(|_| self.unreported() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_plan::Class;

    fn request(token: u64, deadline: Option<u64>) -> DeviceRequest {
        let deadline = deadline.map(Monotonic);
        DeviceRequest { token: Token(token), class: Class::Commit, deadline, operation: Operation::Flush }
    }

    #[test]
    fn a_timed_out_request_keeps_its_slot_until_the_system_answers() {
        let mut in_flight = InFlight::new(2);
        let (one, _) = in_flight.hold(request(1, Some(10)));
        let (two, _) = in_flight.hold(request(2, Some(20)));
        let mut completions = Vec::new();
        assert_eq!(in_flight.expire(Monotonic(9), 8, &mut completions), 0);
        assert_eq!(in_flight.expire(Monotonic(10), 8, &mut completions), 1);
        assert_eq!((completions[0].token, completions[0].result), (Token(1), Err(DeviceError::TimedOut)));
        assert!(completions[0].operation.is_none());
        assert_eq!((in_flight.unreported(), in_flight.held(), in_flight.timed_out()), (1, 2, 1));
        assert_eq!(in_flight.next_deadline(), Some(Monotonic(20)));
        assert!(in_flight.release(one, Ok(())).is_none());
        assert_eq!(in_flight.held(), 1);
        assert_eq!(in_flight.release(two, Ok(())).map(|completion| completion.token), Some(Token(2)));
        assert_eq!((in_flight.unreported(), in_flight.held(), in_flight.timed_out()), (0, 0, 0));
        assert_eq!(in_flight.next_deadline(), None, "a loop without requests is not woken for their deadlines");
    }

    /// Regression test: a node that had been stopped for longer than its write deadline ended as soon as it went on,
    /// because its flush counted as late. The kernel thread that should have begun the flush had been stopped as well.
    #[test]
    fn requests_do_not_time_out_while_the_process_is_paused() {
        let seconds = |seconds: u64| Monotonic(seconds * 1_000_000_000);
        let mut in_flight = InFlight::new(2);
        let mut completions = Vec::new();
        assert_eq!(in_flight.expire(seconds(100), 8, &mut completions), 0);
        let (one, _) = in_flight.hold(request(1, Some(seconds(130).0)));
        in_flight.hold(request(2, Some(seconds(200).0)));
        assert_eq!(in_flight.expire(seconds(100), 8, &mut completions), 0);
        assert_eq!(in_flight.expire(seconds(150), 8, &mut completions), 0);
        assert_eq!(in_flight.next_deadline(), Some(seconds(151)));
        assert!(in_flight.release(one, Ok(())).is_some(), "its completion is returned as usual");
        // A request that does not complete within the grace period is late.
        assert_eq!(in_flight.expire(seconds(210), 8, &mut completions), 0);
        assert_eq!(in_flight.expire(seconds(211), 8, &mut completions), 1);
        assert_eq!((completions[0].token, completions[0].result), (Token(2), Err(DeviceError::TimedOut)));
    }

    #[test]
    fn expiry_keeps_to_its_budget_and_comes_back_for_the_rest() {
        let mut in_flight = InFlight::new(3);
        for token in 0..3 {
            in_flight.hold(request(token, Some(5)));
        }
        let mut completions = Vec::new();
        assert_eq!(in_flight.expire(Monotonic(6), 2, &mut completions), 2);
        assert_eq!(in_flight.next_deadline(), Some(Monotonic(5)));
        assert_eq!(in_flight.expire(Monotonic(6), 2, &mut completions), 1);
        assert_eq!(in_flight.next_deadline(), None);
    }
}
