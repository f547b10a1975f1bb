//! A read that waits for its completion, for tools and for the start of a node.

use arena::Buffer;
use base::{BlockRange, Now};
use nvme_plan::{Class, DeviceError, DeviceRequest, Namespace, Operation, Plan, Token};
use std::time::Duration;

/// Time between two polls.
const POLL_INTERVAL: Duration = Duration::from_micros(20);

/// Reads through an idle queue. `Gone` also stands for any other reason for which the device has ended its use.
pub fn read_blocking(
    queue: &mut dyn Namespace,
    clock: &mut dyn FnMut() -> Now,
    range: BlockRange,
    into: Buffer,
) -> Result<Buffer, DeviceError> {
    assert_eq!(queue.in_flight(), 0, "the queue is idle");
    let operation = Operation::Read { range, into };
    let mut plan = Plan::from([DeviceRequest { token: Token(0), class: Class::Background, deadline: None, operation }]);
    let mut completions = Vec::new();
    loop {
        queue.submit_plan(clock(), &mut plan);
        queue.poll(clock(), 1, &mut completions);
        match completions.pop().map(|completion| (completion.result, completion.operation)) {
            Some((result, Some(Operation::Read { into, .. }))) => return result.map(|()| into),
            Some(_) => return Err(DeviceError::Gone),
            None => std::thread::sleep(POLL_INTERVAL),
        }
    }
}
