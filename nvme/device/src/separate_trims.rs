//! Gives the trims of a file or block device a queue of their own.
//!
//! Linux discards blocks with a call that blocks its thread, and io_uring can do it only from Linux 6.12 on. A trim may
//! take any time (nvme/README.md rule 7), so no commit may wait for that thread.

use base::{Monotonic, Now};
use nvme_plan::{Completion, DeviceRequest, Geometry, Namespace, Operation, Plan};

/// Two queues of one device, as one. Each of them takes up to `Geometry::in_flight_max` requests.
pub struct SeparateTrims<M, T> {
    main: M,
    trims: T,
}

fn is_trim(request: &DeviceRequest) -> bool {
    matches!(request.operation, Operation::Trim { .. })
}

impl<M, T> SeparateTrims<M, T> {
    pub(crate) fn new(main: M, trims: T) -> SeparateTrims<M, T> {
        SeparateTrims { main, trims }
    }

    /// The queue of all requests but trims.
    pub(crate) fn main(&self) -> &M {
        &self.main
    }
}

impl<M: Namespace, T: Namespace> Namespace for SeparateTrims<M, T> {
    fn geometry(&self) -> &Geometry {
        self.main.geometry()
    }

    fn room_to_grow(&self) -> Option<u64> {
        self.main.room_to_grow()
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if is_trim(&request) { self.trims.submit(now, request) } else { self.main.submit(now, request) }
    }

    fn submit_plan(&mut self, now: Now, plan: &mut Plan) -> usize {
        if plan.iter().any(is_trim) {
            nvme_plan::submit_each(self, now, plan)
        } else {
            self.main.submit_plan(now, plan)
        }
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let count = self.main.poll(now, budget, completions);
        count + if self.trims.in_flight() > 0 { self.trims.poll(now, budget - count, completions) } else { 0 }
    }

    fn in_flight(&self) -> usize {
        self.main.in_flight() + self.trims.in_flight()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.main.next_deadline().into_iter().chain(self.trims.next_deadline()).min()
    }

    fn announce_sleep(&mut self, sleeping: bool) {
        self.main.announce_sleep(sleeping);
        self.trims.announce_sleep(sleeping);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryDisk;
    use crate::sim::{SimDisk, SimOptions};
    use base::{Block, BlockRange, Random};
    use nvme_plan::{Class, Token};

    #[test]
    fn requests_behind_a_late_trim_complete_before_it() {
        let late = SimDisk::new(SimOptions::new(8), Random::from_seed(1)).open();
        let mut queue = SeparateTrims::new(MemoryDisk::new(8).unwrap().attach(), late);
        let operations = [Operation::Flush, Operation::Trim { range: BlockRange::new(Block(0), 8) }, Operation::Flush];
        let request = |(number, operation)| DeviceRequest {
            token: Token(number),
            class: Class::Background,
            deadline: None,
            operation,
        };
        let mut plan = (0..).zip(operations).map(request).collect();
        assert_eq!((queue.submit_plan(Now::default(), &mut plan), queue.in_flight()), (3, 3));
        let mut completions = Vec::new();
        assert_eq!(queue.poll(Now::default(), 8, &mut completions), 2);
        let later = Now { monotonic: queue.next_deadline().expect("the trim will complete"), ..Now::default() };
        assert_eq!((queue.poll(later, 8, &mut completions), queue.in_flight()), (1, 0));
        assert_eq!(completions.iter().map(|completion| completion.token.0).collect::<Vec<_>>(), [0, 2, 1]);
    }
}
