//! The requests of one core to the device. Requests that a client may wait for are submitted before the loop sends its
//! answers, and background requests after that.

use crate::storage::wear_meter::WearMeter;
use base::{IdMap, Monotonic, Now};
use counters::{CoreCounters, Counter, Histogram};
use nvme_plan::{Completion, DeviceError, Namespace, Operation, Plan, Promise, Token};
use std::time::Duration;

/// Completions that the core takes from the device at once.
const COMPLETIONS_AT_ONCE: usize = 64;
/// Time between two questions to the file system. Some file systems take long to answer.
const ROOM_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct DeviceRequests<N> {
    namespace: N,
    counters: CoreCounters,
    plan: Plan,
    background: Plan,
    /// Requests that the device has.
    in_flight: usize,
    /// Requests that the device has completed, in reverse order.
    completions: Vec<Completion>,
    is_sleep_announced: bool,
    /// The device cannot wake the loop. It needs `poll` also while it has no request.
    is_polled: bool,
    /// The failure that a polled device has reported.
    failure: Option<DeviceError>,
    is_failure_taken: bool,
    /// When each read was submitted.
    reads: IdMap<Token, Monotonic>,
    next_look_for_room: Monotonic,
    wear: WearMeter,
}

impl<N: Namespace> DeviceRequests<N> {
    pub(crate) fn new(namespace: N, counters: CoreCounters) -> DeviceRequests<N> {
        DeviceRequests {
            is_polled: !namespace.wakes_loop(),
            failure: None,
            is_failure_taken: false,
            namespace,
            counters,
            plan: Plan::new(),
            background: Plan::new(),
            in_flight: 0,
            completions: Vec::new(),
            is_sleep_announced: false,
            reads: IdMap::default(),
            next_look_for_room: Monotonic::ZERO,
            wear: WearMeter::default(),
        }
    }

    /// Returns the blocks by which the file could grow, once in each `ROOM_INTERVAL`.
    pub(crate) fn look_for_room(&mut self, now: Monotonic) -> Option<u64> {
        if now < self.next_look_for_room || !self.namespace.geometry().grows {
            return None;
        }
        self.next_look_for_room = now + ROOM_INTERVAL;
        self.namespace.room_to_grow()
    }

    /// Where components put the requests for the next `submit`.
    pub(crate) fn plan(&mut self) -> &mut Plan {
        &mut self.plan
    }

    /// Where components put the requests for the next `submit_background`.
    pub(crate) fn background(&mut self) -> &mut Plan {
        &mut self.background
    }

    /// Submits what clients may wait for, and keeps background requests for `submit_background`. Returns how many
    /// requests the device took.
    pub(crate) fn submit(&mut self, now: Now) -> usize {
        if !self.plan.iter().all(|request| request.class.is_awaited()) {
            for _ in 0..self.plan.len() {
                let Some(request) = self.plan.pop_front() else { break };
                let queue = if request.class.is_awaited() { &mut self.plan } else { &mut self.background };
                queue.push_back(request);
            }
        }
        if self.plan.is_empty() {
            return 0;
        }
        let reads = self.plan.iter().filter(|request| matches!(request.operation, Operation::Read { .. }));
        self.reads.extend(reads.map(|request| (request.token, now.monotonic)));
        let taken = submit_plan(&mut self.namespace, now, &mut self.plan);
        self.in_flight += taken;
        taken
    }

    /// Submits background requests. A write of a copy-out costs its submitter 70 to 115 us in the kernel, which was the
    /// 99th percentile of a produce when these requests went before the answers.
    pub(crate) fn submit_background(&mut self, now: Now) -> usize {
        let taken = submit_plan(&mut self.namespace, now, &mut self.background);
        self.in_flight += taken;
        taken
    }

    /// Whether a request is complete, or `take_failure` has something. Part of the last check before a sleep.
    #[inline]
    pub(crate) fn has_completions(&mut self, now: Now) -> bool {
        if (self.in_flight > 0 || self.is_polled) && self.completions.is_empty() {
            let count = self.namespace.poll(now, COMPLETIONS_AT_ONCE, &mut self.completions);
            debug_assert_eq!(count, self.completions.len(), "the device counts each completion");
            debug_assert!(count <= self.in_flight, "the device completes each request once");
            self.in_flight -= count;
            self.completions.reverse();
            if self.is_polled && !self.is_failure_taken {
                self.failure = self.namespace.failure();
            }
        }
        !self.completions.is_empty() || self.failure.is_some()
    }

    /// Returns the device's failure, the first time only.
    pub(crate) fn take_failure(&mut self) -> Option<DeviceError> {
        self.failure?;
        self.is_failure_taken = true;
        self.failure.take()
    }

    pub(crate) fn next_completion(&mut self, now: Now) -> Option<Completion> {
        if self.has_completions(now) { self.completions.pop() } else { None }
    }

    /// Tells the device that the loop is about to sleep, or is awake again.
    pub(crate) fn announce_sleep(&mut self, sleeping: bool) {
        // Nothing can complete without a request in flight.
        let announces = sleeping && self.in_flight > 0;
        if std::mem::replace(&mut self.is_sleep_announced, announces) != announces {
            self.namespace.announce_sleep(sleeping);
        }
    }

    pub(crate) fn count(&mut self, now: Now, completion: &Completion) {
        if completion.result.is_err() {
            self.counters.add(Counter::DeviceErrors, 1);
        }
        match &completion.operation {
            Some(Operation::Write { range, promise, .. }) => {
                self.counters.add(Counter::Flushes, u64::from(*promise == Promise::Flushed));
                self.counters.add(Counter::DeviceWrites, 1);
                self.counters.add(Counter::DeviceWriteBytes, range.bytes());
                self.wear.add(range.bytes());
            }
            Some(Operation::WriteZeroes { range }) => self.wear.add(range.bytes()),
            Some(Operation::Read { range, .. }) => {
                self.counters.add(Counter::DeviceReads, 1);
                self.counters.add(Counter::DeviceReadBytes, range.bytes());
            }
            Some(Operation::Trim { range }) => self.counters.add(Counter::DeviceTrimBytes, range.bytes()),
            Some(Operation::Flush) => self.counters.add(Counter::Flushes, 1),
            _ => {}
        }
        if !self.reads.is_empty()
            && let Some(submitted) = self.reads.remove(&completion.token)
        {
            self.counters.record(Histogram::DeviceRead, now.monotonic.since(submitted));
        }
    }

    /// A write has repeated so many bytes that still wait in the page cache. The drive gets them once.
    #[inline]
    pub(crate) fn on_rewritten(&mut self, bytes: u64) {
        self.wear.take_back(bytes);
    }

    /// Sets the gauge of this core's daily bytes, and returns them.
    pub(crate) fn measure_wear(&mut self, now: Monotonic) -> u64 {
        let bytes = self.wear.daily_bytes(now);
        self.counters.set(Counter::DeviceDailyBytes, bytes);
        bytes
    }

    /// Whether every request has been submitted.
    pub(crate) fn is_empty(&self) -> bool {
        self.plan.is_empty() && self.background.is_empty()
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.namespace.next_deadline()
    }

    pub(crate) fn namespace(&mut self) -> &mut N {
        &mut self.namespace
    }
}

/// Returns how many requests the device took. A write that has to wait loses its padding: a later write in the other
/// plan may overtake it, and the zeroes would then replace that one's bytes.
fn submit_plan(namespace: &mut impl Namespace, now: Now, plan: &mut Plan) -> usize {
    let planned = plan.len();
    let taken = namespace.submit_plan(now, plan);
    debug_assert_eq!(taken + plan.len(), planned, "a request that the device does not take stays in the plan");
    for request in plan {
        if let Operation::Write { promise: promise @ Promise::Padded, .. } = &mut request.operation {
            *promise = Promise::Cached;
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{BLOCK_SIZE, Block, BlockRange, CoreId, WallMillis};
    use counters::heap_words;
    use nvme_plan::{Class, DeviceRequest, Geometry};

    const QUEUE_DEPTH: usize = 4;

    /// Takes requests until its queue is full, and completes none.
    #[derive(Default)]
    struct Silent(Vec<Class>);

    impl Namespace for Silent {
        fn geometry(&self) -> &Geometry {
            unreachable!("the core does not ask for the geometry")
        }

        fn submit(&mut self, _: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
            if self.0.len() == QUEUE_DEPTH {
                return Err(request);
            }
            self.0.push(request.class);
            Ok(())
        }

        fn poll(&mut self, _: Now, _: usize, _: &mut Vec<Completion>) -> usize {
            0
        }

        fn in_flight(&self) -> usize {
            self.0.len()
        }

        fn next_deadline(&self) -> Option<Monotonic> {
            None
        }
    }

    #[test]
    fn a_write_that_waits_for_the_queue_loses_its_padding() {
        let now = Now { monotonic: Monotonic(1), wall: WallMillis(1) };
        let full = Silent(vec![Class::Commit; QUEUE_DEPTH]);
        let mut requests = DeviceRequests::new(full, CoreCounters::new(heap_words(1), CoreId(0)));
        let padded = || {
            let bytes = arena::BufferRef::from_vec(vec![1; BLOCK_SIZE]);
            let operation = Operation::Write { range: BlockRange::new(Block(0), 1), bytes, promise: Promise::Padded };
            DeviceRequest { token: Token(0), class: Class::Commit, deadline: None, operation }
        };
        requests.plan().push_back(padded());
        requests.background().push_back(padded());
        assert_eq!(requests.submit(now) + requests.submit_background(now), 0);
        for plan in [&requests.plan, &requests.background] {
            assert!(matches!(plan[0].operation, Operation::Write { promise: Promise::Cached, .. }));
        }
    }

    #[test]
    fn background_requests_are_submitted_after_those_that_clients_wait_for() {
        let now = Now { monotonic: Monotonic(1), wall: WallMillis(1) };
        let mut requests = DeviceRequests::new(Silent::default(), CoreCounters::new(heap_words(1), CoreId(0)));
        for class in [Class::CopyOut, Class::Commit, Class::Background, Class::TailRead] {
            let request = DeviceRequest { token: Token(0), class, deadline: None, operation: Operation::Flush };
            requests.plan().push_back(request);
        }
        assert_eq!((requests.submit(now), requests.is_empty()), (2, false));
        assert_eq!((requests.submit_background(now), requests.is_empty()), (2, true));
        assert_eq!(requests.namespace().0, [Class::Commit, Class::TailRead, Class::CopyOut, Class::Background]);
    }
}
