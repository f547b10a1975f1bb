//! Notes which core leads the partitions of a connection's Produce requests. A connection whose requests keep going to
//! one other core moves there, because requests to the own core take the direct path.

use base::CoreId;

/// So many requests in a row have to go to the other core. The number doubles with each move of the connection, so a
/// client that changes its partitions all the time does not travel for ever.
const REQUESTS_BEFORE_MOVE: u32 = 16;
const DOUBLINGS_MAX: u32 = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Affinity {
    /// The core to which the last requests went, and their number.
    last: Option<(CoreId, u32)>,
    moves: u32,
}

impl Affinity {
    /// A request for partitions that the own core leads, or for those of several cores.
    pub fn reset(&mut self) {
        self.last = None;
    }

    /// A request for partitions that are all led by this other core. Returns whether the connection should move there.
    pub fn note(&mut self, core: CoreId) -> bool {
        let count = self.last.filter(|(last, _)| *last == core).map_or(1, |(_, count)| count + 1);
        self.last = Some((core, count));
        count >= REQUESTS_BEFORE_MOVE << self.moves.min(DOUBLINGS_MAX)
    }

    /// The state of the connection on its new core.
    pub fn after_move(&self) -> Affinity {
        Affinity { last: None, moves: self.moves + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_moves_after_many_requests_to_one_other_core() {
        let mut affinity = Affinity::default();
        let requests = |affinity: &mut Affinity, core| (1..).find(|_| affinity.note(CoreId(core))).expect("it moves");
        assert_eq!(requests(&mut affinity, 1), REQUESTS_BEFORE_MOVE);
        affinity.reset();
        affinity.note(CoreId(2));
        assert_eq!(requests(&mut affinity, 1), REQUESTS_BEFORE_MOVE);
        affinity = affinity.after_move();
        assert_eq!(requests(&mut affinity, 2), 2 * REQUESTS_BEFORE_MOVE, "it has moved before");
    }
}
