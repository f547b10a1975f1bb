//! Before the control plane lets the timers of its coordinators fire, it asks for all requests that clients have sent
//! so far. So a group does not remove a member whose heartbeat has arrived.

/// On every core: an unanswered request of core 0 to read all sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketDrain {
    id: u64,
    /// `Streams::complete_polls` when the request came. All sockets have been read when it has risen.
    complete_polls: u64,
}

impl SocketDrain {
    pub(crate) fn new(id: u64, complete_polls: u64) -> SocketDrain {
        SocketDrain { id, complete_polls }
    }

    /// The next poll does not count: it does not read connections that have requests left over from an earlier turn.
    pub(crate) fn skip_poll(&mut self, complete_polls: u64) {
        self.complete_polls = complete_polls + 1;
    }

    /// The drain's id if all sockets have been read.
    pub(crate) fn done(&self, complete_polls: u64) -> Option<u64> {
        (complete_polls > self.complete_polls).then_some(self.id)
    }
}

/// On core 0: how many cores have not read all sockets.
#[derive(Debug, Default)]
pub(crate) struct SocketDrainCollector {
    /// Counts drains over all connections of the link, so that a late answer is recognised.
    id: u64,
    /// The number that the control plane has given to the last drain.
    number: u64,
    cores_left: usize,
}

impl SocketDrainCollector {
    /// Returns the id with which the cores have to answer.
    pub(crate) fn begin(&mut self, number: u64, cores: usize) -> u64 {
        self.id += 1;
        (self.number, self.cores_left) = (number, cores);
        self.id
    }

    /// A core has read all sockets. Returns the control plane's number once every core has.
    pub(crate) fn on_done(&mut self, id: u64) -> Option<u64> {
        if id != self.id {
            return None;
        }
        self.cores_left -= 1;
        (self.cores_left == 0).then_some(self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_drain_is_done_once_every_core_is() {
        let mut drains = SocketDrainCollector::default();
        let first = drains.begin(7, 2);
        assert_eq!(drains.on_done(first), None);
        let second = drains.begin(8, 2);
        assert_eq!([first, second, second].map(|id| drains.on_done(id)), [None, None, Some(8)]);
    }

    #[test]
    fn a_poll_that_skips_connections_does_not_count() {
        let mut drain = SocketDrain::new(3, 10);
        assert_eq!(drain.done(10), None);
        drain.skip_poll(10);
        assert_eq!([11, 12].map(|polls| drain.done(polls)), [None, Some(3)]);
    }
}
