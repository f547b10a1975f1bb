//! A list of connections that are not read for now. What each has sent already was copied out of the receive memory,
//! which all connections share. The copies are limited: beyond the limit, the connection that has been paused longest
//! has to end.

use net::StreamId;
use std::collections::VecDeque;

#[derive(Debug)]
pub struct PausedConnections {
    bytes_max: usize,
    bytes: usize,
    /// Each connection with its bytes, the one that was paused first in front.
    connections: VecDeque<(StreamId, usize)>,
}

impl PausedConnections {
    pub fn new(bytes_max: usize) -> PausedConnections {
        PausedConnections { bytes_max, bytes: 0, connections: VecDeque::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    pub fn contains(&self, stream: StreamId) -> bool {
        self.connections.iter().any(|(known, _)| *known == stream)
    }

    /// Adds a connection that has `bytes` bytes, or updates its bytes. One without any is not listed. Returns the
    /// connection that has to end because the limit is exceeded.
    pub fn add(&mut self, stream: StreamId, bytes: usize) -> Option<StreamId> {
        self.remove(stream);
        if bytes == 0 {
            return None;
        }
        self.connections.push_back((stream, bytes));
        self.bytes += bytes;
        (self.bytes > self.bytes_max).then(|| self.connections[0].0)
    }

    /// As `add`, but returns the connection with the most bytes. Without it, the others are within the limit.
    pub fn add_and_find_largest(&mut self, stream: StreamId, bytes: usize) -> Option<StreamId> {
        self.add(stream, bytes)?;
        self.connections.iter().max_by_key(|(_, bytes)| *bytes).map(|(largest, _)| *largest)
    }

    pub fn remove(&mut self, stream: StreamId) {
        if let Some(at) = self.connections.iter().position(|(known, _)| *known == stream) {
            self.bytes -= self.connections.remove(at).map_or(0, |(_, bytes)| bytes);
        }
    }

    /// Takes out the connection that was paused first.
    pub fn pop_first(&mut self) -> Option<StreamId> {
        let (stream, bytes) = self.connections.pop_front()?;
        self.bytes -= bytes;
        Some(stream)
    }

    /// If the connection that `pop_first` returned was paused again, puts it in front. Returns whether it was.
    pub fn return_to_front(&mut self, stream: StreamId) -> bool {
        let is_back = self.connections.back().is_some_and(|(last, _)| *last == stream);
        if is_back {
            self.connections.rotate_right(1);
        }
        is_back
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_streams::streams;

    #[test]
    fn the_connection_that_was_paused_first_ends_when_the_limit_is_exceeded() {
        let [first, second, third] = streams();
        let mut paused = PausedConnections::new(100);
        assert_eq!((paused.add(first, 40), paused.add(second, 40), paused.add(third, 0)), (None, None, None));
        assert!(!paused.contains(third), "it has no bytes");
        assert_eq!(paused.add(first, 60), None, "its new bytes replace the old ones");
        assert_eq!(paused.add(third, 1), Some(second));
        paused.remove(second);
        assert_eq!(paused.add(third, 40), None);
        assert_eq!(paused.add_and_find_largest(second, 70), Some(second));
    }

    #[test]
    fn a_connection_that_tries_again_in_vain_stays_first() {
        let [first, second] = streams();
        let mut paused = PausedConnections::new(100);
        paused.add(first, 10);
        paused.add(second, 10);
        assert_eq!(paused.pop_first(), Some(first));
        paused.add(first, 10);
        assert!(paused.return_to_front(first));
        assert_eq!(paused.pop_first(), Some(first));
        assert!(!paused.return_to_front(first), "it was not paused again");
    }
}
