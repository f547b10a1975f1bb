//! Measures the CPU time, the heap and the instructions of a store, for each phase of a workload.

use super::callgrind::Callgrind;
use rustix::time::{ClockId, clock_gettime};
use std::cmp::Reverse;
use std::fmt;
use std::time::Duration;

#[derive(Default)]
struct Phase {
    name: &'static str,
    time: Duration,
    /// The number and the time of each turn.
    turns: Vec<(usize, Duration)>,
    most_instructions: u64,
}

pub struct Meter {
    callgrind: Option<Callgrind>,
    phases: Vec<Phase>,
    /// The index of the present phase.
    present: usize,
    /// The heap of the store now, and at its largest.
    bytes: i64,
    peak_bytes: i64,
    turns: usize,
}

fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("it is not negative")
}

impl Meter {
    pub fn new(callgrind: Option<Callgrind>) -> Meter {
        Meter { callgrind, phases: Vec::new(), present: 0, bytes: 0, peak_bytes: 0, turns: 0 }
    }

    pub fn enter(&mut self, name: &'static str) {
        self.present = self.phases.iter().position(|phase| phase.name == name).unwrap_or(self.phases.len());
        if self.present == self.phases.len() {
            self.phases.push(Phase { name, ..Phase::default() });
        }
    }

    /// Measures an opening. The memory of the store before it is gone.
    pub fn opening<R>(&mut self, work: impl FnOnce() -> R) -> R {
        self.enter("opening");
        self.bytes = 0;
        self.measure(work).0
    }

    pub fn turn<R>(&mut self, work: impl FnOnce() -> R) -> R {
        self.callgrind.iter().for_each(|callgrind| callgrind.before_turn(self.turns));
        let (result, took) = self.measure(work);
        let Phase { name, turns, most_instructions: most, .. } = &mut self.phases[self.present];
        if let Some(count) = self.callgrind.as_mut().and_then(|it| it.after_turn(self.turns, name, *most)) {
            *most = count.max(*most);
        }
        turns.push((self.turns, took));
        self.turns += 1;
        result
    }

    fn measure<R>(&mut self, work: impl FnOnce() -> R) -> (R, Duration) {
        let mut measured = None;
        let heap = allocation_counter::measure(|| {
            let began = thread_time();
            measured = Some((work(), thread_time() - began));
        });
        self.peak_bytes = self.peak_bytes.max(self.bytes + heap.bytes_max as i64);
        self.bytes += heap.bytes_current;
        let (result, took) = measured.expect("the work has run");
        self.phases[self.present].time += took;
        (result, took)
    }

    pub fn time(&self) -> Duration {
        self.phases.iter().map(|phase| phase.time).sum()
    }

    pub fn peak_bytes(&self) -> i64 {
        self.peak_bytes
    }

    pub fn turns(&self) -> usize {
        self.turns
    }

    pub fn most_instructions(&self) -> u64 {
        self.phases.iter().map(|phase| phase.most_instructions).max().unwrap_or(0)
    }

    /// Returns the `count` longest turns of each phase. The shorter time of two runs counts, so that interrupts do not choose.
    pub fn longest_turns(&self, other: &Meter, count: usize) -> Vec<usize> {
        assert_eq!(self.turns, other.turns, "each run makes the same turns");
        let mut longest = Vec::new();
        for (phase, other) in self.phases.iter().zip(&other.phases).filter(|(phase, _)| !phase.turns.is_empty()) {
            let both = phase.turns.iter().zip(&other.turns);
            let mut turns: Vec<_> = both.map(|((number, one), (_, other))| (*number, *one.min(other))).collect();
            turns.sort_by_key(|(_, took)| Reverse(*took));
            let next = turns.get(count).map_or(Duration::ZERO, |(_, took)| *took);
            println!(
                "  {:<18} the longest turn takes {:.1?}, and those not counted up to {next:.1?}",
                phase.name, turns[0].1
            );
            longest.extend(turns.iter().take(count).map(|(number, _)| number));
        }
        longest
    }
}

impl fmt::Display for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Phase { name, time, turns, most_instructions } in &self.phases {
            match self.callgrind {
                Some(_) if turns.is_empty() => {}
                Some(_) => {
                    writeln!(f, "  {name:<18} {most_instructions:>9} instructions at most in {} turns", turns.len())?
                }
                None => writeln!(f, "  {name:<18} {time:>9.1?}")?,
            }
        }
        Ok(())
    }
}
