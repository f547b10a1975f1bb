//! How many connections each core has. New ones go to the core with the fewest.

use base::CoreId;

/// A count can be negative for a moment: two cores report the moves of one connection, and the later report may come
/// first.
#[derive(Debug)]
pub(crate) struct CoreLoads(Vec<isize>);

impl CoreLoads {
    pub(crate) fn new(cores: u16) -> CoreLoads {
        CoreLoads(vec![0; usize::from(cores)])
    }

    /// Chooses the core with the fewest, and counts one more for it.
    pub(crate) fn add_to_least(&mut self) -> CoreId {
        let cores = base::serving_cores(self.0.len() as u16);
        let least = CoreId(cores.min_by_key(|core| self.0[usize::from(*core)]).expect("a node has a core"));
        self.add(least);
        least
    }

    pub(crate) fn add(&mut self, core: CoreId) {
        self.0[usize::from(core.0)] += 1;
    }

    pub(crate) fn remove(&mut self, core: CoreId) {
        self.0[usize::from(core.0)] -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_core_with_the_fewest_gets_the_next() {
        let mut loads = CoreLoads::new(2);
        loads.add(CoreId(0));
        assert_eq!([loads.add_to_least(), loads.add_to_least()], [CoreId(1), CoreId(0)]);
        loads.remove(CoreId(0));
        assert_eq!(loads.add_to_least(), CoreId(0));
    }

    #[test]
    fn a_connection_may_leave_a_core_before_its_arrival_there_is_known() {
        let mut loads = CoreLoads::new(2);
        loads.remove(CoreId(1));
        loads.add(CoreId(1));
        assert_eq!([loads.add_to_least(), loads.add_to_least()], [CoreId(0), CoreId(1)]);
    }
}
