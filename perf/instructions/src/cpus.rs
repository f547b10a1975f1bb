//! Gives the measured node one CPU, and this program the others.
//!
//! A node with several CPUs spins between requests that arrive quickly, and Valgrind counts these instructions too. A
//! fast machine would therefore count more than a slow one. A node with one CPU never spins.

use harness::Result;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

#[derive(Clone, Copy, Debug)]
pub struct Cpus {
    of_node: usize,
    /// There is only one CPU, so this program runs there too.
    is_shared: bool,
}

impl Cpus {
    /// Chooses the node's CPU, and moves the calling thread off it.
    pub fn divide() -> Result<Cpus> {
        let mut own = sched_getaffinity(None)?;
        let of_node = (0..CpuSet::MAX_CPU).rfind(|cpu| own.is_set(*cpu)).expect("a thread has a CPU");
        own.unset(of_node);
        let is_shared = own.count() == 0;
        if !is_shared {
            sched_setaffinity(None, &own)?;
        }
        Ok(Cpus { of_node, is_shared })
    }

    /// Returns the words to put before a command so that it runs on the node's CPU.
    pub fn prefix(self) -> Vec<String> {
        perf::process::taskset(self.of_node)
    }

    /// Yields only if this program shares the node's CPU. Otherwise a yield could give the CPU to an unrelated process
    /// for milliseconds. In such a pause the node writes a marker (nvme/README.md rule 4), and the counts rise.
    pub fn let_node_run(self) {
        if self.is_shared {
            std::thread::yield_now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_leaves_the_cpu_of_the_node_unless_it_has_no_other() {
        let own = || sched_getaffinity(None).expect("a thread has CPUs");
        let divide_until_one_is_left = move || {
            for left in (1..=own().count()).rev() {
                let cpus = Cpus::divide().expect("a thread may give up a CPU");
                assert_eq!((cpus.is_shared, own().is_set(cpus.of_node)), (left == 1, left == 1));
            }
        };
        std::thread::spawn(divide_until_one_is_left).join().expect("the assertions hold");
    }
}
