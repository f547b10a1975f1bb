//! A stock of producer ids from the controller. Each data core answers InitProducerId without a transactional id from
//! its own stock, so new idempotent producers can start while no control plane runs (dataplane/README.md rule 20). The
//! transaction coordinators have another.

use crate::kafka::ids::ProducerId;
use std::collections::VecDeque;

/// Producer ids that no producer has.
#[derive(Clone, Debug, Default)]
pub struct ProducerIdStock {
    /// The first id and the length of each run of ids. No run is empty.
    runs: VecDeque<(i64, u32)>,
}

impl ProducerIdStock {
    /// The number of unused ids.
    pub fn count(&self) -> u32 {
        self.runs.iter().map(|run| run.1).sum()
    }

    pub fn add(&mut self, first: i64, count: u32) {
        if count > 0 {
            self.runs.push_back((first, count));
        }
    }

    /// Uses up an id. If there is none, the client has to try again.
    pub fn take(&mut self) -> Option<ProducerId> {
        self.split(1).map(|(id, _)| ProducerId(id))
    }

    /// Takes out up to `count` ids for another core: the first id, and how many.
    pub fn split(&mut self, count: u32) -> Option<(i64, u32)> {
        let run = self.runs.front_mut()?;
        let taken = (run.0, run.1.min(count));
        run.0 += i64::from(taken.1);
        run.1 -= taken.1;
        if run.1 == 0 {
            self.runs.pop_front();
        }
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_is_used_once() {
        let mut stock = ProducerIdStock::default();
        assert_eq!(stock.take(), None);
        stock.add(1000, 3);
        stock.add(5000, 2);
        let share = stock.split(2).unwrap();
        assert_eq!(share, (1000, 2));
        let rest: Vec<_> = std::iter::from_fn(|| stock.take()).map(|id| id.0).collect();
        assert_eq!(rest, vec![1002, 5000, 5001]);
        assert_eq!(stock.count(), 0);
    }
}
