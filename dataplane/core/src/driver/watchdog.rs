//! The watchdog finds slow turns. It counts a slow turn under the step that took most of the time, and measures how
//! long the loop ran on its CPU: on a shared CPU, other threads can delay it. In the simulator there are no clocks, and
//! the watchdog counts nothing.

use base::Monotonic;
use counters::{CoreCounters, Counter, Histogram};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Device,
    Net,
    Session,
    Handoff,
    Partition,
    Log,
    Timers,
    Link,
}

/// For each step, the counter of slow turns that spent most of their time in it, and the histogram of its time.
const STEPS: [(Counter, Histogram); 8] = [
    (Counter::SlowDevice, Histogram::StepDevice),
    (Counter::SlowNet, Histogram::StepNet),
    (Counter::SlowSession, Histogram::StepSession),
    (Counter::SlowHandoff, Histogram::StepHandoff),
    (Counter::SlowPartition, Histogram::StepPartition),
    (Counter::SlowLog, Histogram::StepLog),
    (Counter::SlowTimers, Histogram::StepTimers),
    (Counter::SlowLink, Histogram::StepLink),
];

/// Longest time that one piece of work may hold the loop (dataplane/README.md rule 1).
const ITEM_TIME_MAX: Duration = Duration::from_micros(200);
/// A turn that takes longer is counted under the step that took most of it.
const TURN_SLOW: Duration = Duration::from_millis(1);
/// A step that takes this long is recorded in its own histogram.
const STEP_LONG_NANOS: u64 = ITEM_TIME_MAX.as_nanos() as u64 / 2;

/// How much time awake may pass until the watchdog reads the thread's CPU time again.
const ON_CPU_INTERVAL: Duration = Duration::from_millis(5);
/// It also reads it after a turn or a pause of this length, in which other threads may have had the CPU.
const HELD_NANOS: u64 = TURN_SLOW.as_nanos() as u64 / 2;

/// A loop that polls on a CPU of its own reads it only for so long after a slow turn.
const WARY_NANOS: u64 = 1_000_000_000;

/// The clocks of the watchdog, in nanoseconds. The rest of the loop gets its time as an argument.
#[derive(Clone, Copy, Debug)]
pub struct WatchdogClocks {
    /// The clock of `Now::monotonic`.
    pub now: fn() -> u64,
    /// CPU time of the thread. Reading it is a system call, which takes 240 ns, and 2 us in some virtual machines. So
    /// the watchdog rarely reads it, and before a sleep rather than after it, when requests wait.
    pub on_cpu: fn() -> u64,
}

/// What both clocks showed at one moment.
#[derive(Clone, Copy, Debug, Default)]
struct ClockReadings {
    now: u64,
    on_cpu: u64,
}

impl WatchdogClocks {
    fn read_both(self, now: u64) -> ClockReadings {
        ClockReadings { now, on_cpu: (self.on_cpu)() }
    }
}

pub struct Watchdog {
    clocks: Option<WatchdogClocks>,
    counters: CoreCounters,
    took: [u64; STEPS.len()],
    /// When the turn began, and when its last step with work ended, or the sleep after it.
    began: u64,
    since: u64,
    /// When both clocks were last read, and how long the loop has slept since.
    last_read: ClockReadings,
    slept: u64,
    /// The loop was held for so long since `last_read` that other threads may have had its CPU.
    was_held: bool,
    /// Until then, the watchdog keeps `last_read` fresh. `None` if it always does.
    wary_until: Option<u64>,
}

impl Watchdog {
    pub fn new(clocks: Option<WatchdogClocks>, counters: CoreCounters) -> Watchdog {
        let (last_read, slept, was_held) = (ClockReadings::default(), 0, false);
        Watchdog {
            clocks,
            counters,
            took: [0; STEPS.len()],
            began: 0,
            since: 0,
            last_read,
            slept,
            was_held,
            wary_until: None,
        }
    }

    /// The loop polls on a CPU of its own, and must make no system call while its turns are short. The watchdog then
    /// cannot measure the first slow turn of a series, and counts all of it as time on the CPU.
    pub(crate) fn avoid_system_calls(&mut self) {
        self.wary_until = Some(0);
    }

    fn is_wary(&self) -> bool {
        self.wary_until.is_none_or(|until| self.began < until)
    }

    /// Called at the beginning of a turn, with its time.
    pub fn begin(&mut self, now: Monotonic) {
        if let Some(clocks) = self.clocks {
            self.was_held |= now.0.saturating_sub(self.since) >= HELD_NANOS;
            (self.began, self.since) = (now.0, now.0);
            self.took = [0; STEPS.len()];
            self.read_if_due(clocks);
        }
    }

    /// Called after a turn, before the loop sleeps.
    pub fn before_sleep(&mut self) {
        if let Some(clocks) = self.clocks {
            self.read_if_due(clocks);
        }
    }

    /// Reads the CPU time again if a slow turn could otherwise be blamed for a pause before it.
    fn read_if_due(&mut self, clocks: WatchdogClocks) {
        let awake = self.since.saturating_sub(self.last_read.now).saturating_sub(self.slept);
        if (awake >= ON_CPU_INTERVAL.as_nanos() as u64 || self.was_held) && self.is_wary() {
            self.last_read = clocks.read_both((clocks.now)());
            (self.slept, self.was_held) = (0, false);
        }
    }

    /// The loop has slept, so it did not need its CPU.
    pub fn note_slept(&mut self, slept: Duration) {
        self.slept += slept.as_nanos() as u64;
        self.since += slept.as_nanos() as u64;
    }

    /// The time from the beginning of the turn to the end of the last step that had work. Zero in the simulator.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.since.saturating_sub(self.began))
    }

    /// A step ends that had work. A step without work takes a few nanoseconds, which the next one gets: reading the
    /// clock takes longer.
    pub fn end_step(&mut self, step: Step) {
        if let Some(clocks) = self.clocks {
            let now = (clocks.now)();
            self.took[step as usize] += now.saturating_sub(self.since);
            self.since = now;
        }
    }

    /// Counts the turn. If it was slow, counts the step that took most of it.
    pub fn end(&mut self, work: usize) {
        let page = self.counters.page();
        page.add(Counter::Turns, 1);
        if work == 0 {
            return;
        }
        let took = self.elapsed();
        page.add(Counter::BusyNanos, took.as_nanos() as u64);
        page.record(Histogram::Turn, took);
        self.was_held |= took.as_nanos() as u64 >= HELD_NANOS;
        if took.as_nanos() as u64 >= STEP_LONG_NANOS {
            self.record_long_steps();
        }
        if took > TURN_SLOW {
            let slowest = (0..STEPS.len()).max_by_key(|step| self.took[*step]).expect("there are steps");
            self.counters.add(STEPS[slowest].0, 1);
            self.count_on_cpu(took);
        }
    }

    fn record_long_steps(&self) {
        for (step, took) in self.took.iter().enumerate().filter(|(_, took)| **took >= STEP_LONG_NANOS) {
            self.counters.record(STEPS[step].1, Duration::from_nanos(*took));
        }
    }

    /// Measures how long a slow turn ran on the CPU. Subtracts all the time off the CPU since both clocks were last
    /// read. Between then and the turn, nothing held the loop for long.
    fn count_on_cpu(&mut self, took: Duration) {
        let Some(clocks) = self.clocks else { return };
        let (before, now) = (self.last_read, clocks.read_both(self.since));
        let passed = now.now.saturating_sub(before.now).saturating_sub(std::mem::take(&mut self.slept));
        let off_cpu = passed.saturating_sub(now.on_cpu.saturating_sub(before.on_cpu));
        (self.last_read, self.was_held) = (now, false);
        let on_cpu = if self.is_wary() { took.saturating_sub(Duration::from_nanos(off_cpu)) } else { took };
        self.wary_until = self.wary_until.map(|_| self.since + WARY_NANOS);
        self.counters.record(Histogram::TurnOnCpu, on_cpu);
        if on_cpu <= TURN_SLOW {
            self.counters.add(Counter::SlowOffCpu, 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        static NOW: Cell<u64> = const { Cell::new(0) };
        static ON_CPU: Cell<u64> = const { Cell::new(0) };
        static ASKED: Cell<u64> = const { Cell::new(0) };
    }

    /// Time passes, some of it on the CPU.
    fn pass(micros: u64, on_cpu: u64) {
        NOW.set(NOW.get() + micros * 1000);
        ON_CPU.set(ON_CPU.get() + on_cpu * 1000);
    }

    fn watchdog(counters: &CoreCounters) -> Watchdog {
        let on_cpu = || {
            ASKED.set(ASKED.get() + 1);
            ON_CPU.get()
        };
        Watchdog::new(Some(WatchdogClocks { now: || NOW.get(), on_cpu }), counters.clone())
    }

    #[test]
    fn a_polling_loop_reads_its_cpu_time_only_after_a_slow_turn() {
        let counters = CoreCounters::new(counters::heap_words(1), base::CoreId(0));
        let mut watch = watchdog(&counters);
        watch.avoid_system_calls();
        // Returns how often the turns have read the CPU time.
        let mut turns = |count, micros, on_cpu| {
            for _ in 0..count {
                watch.begin(Monotonic(NOW.get()));
                pass(micros, on_cpu);
                watch.end_step(Step::Log);
                watch.end(1);
            }
            ASKED.take()
        };
        assert_eq!(turns(10_000, 100, 99) + turns(10, 900, 900), 0);
        assert_eq!(turns(1, 3000, 3000), 1);
        assert_eq!(counters.get(Counter::SlowOffCpu), 0, "the small losses of a whole second are not this turn's");
        turns(1000, 100, 99);
        turns(1, 4000, 100);
        assert_eq!((counters.get(Counter::SlowLog), counters.get(Counter::SlowOffCpu)), (2, 1));
        assert!(turns(10_000, 100, 99) > 0);
        assert_eq!(turns(10_000, 100, 99), 0);
    }

    #[test]
    fn a_slow_turn_is_measured_on_its_cpu() {
        let words = counters::heap_words(1);
        let counters = CoreCounters::new(words.clone(), base::CoreId(0));
        let mut watch = watchdog(&counters);
        let mut turn = |micros, on_cpu| {
            watch.begin(Monotonic(NOW.get()));
            pass(1, 1);
            watch.end_step(Step::Net);
            pass(micros, on_cpu);
            watch.end_step(Step::Log);
            watch.end(1);
            watch.before_sleep();
            // Asleep, and slow to wake.
            let asked = ASKED.get();
            watch.note_slept(Duration::from_micros(700));
            pass(700, 5);
            watch.begin(Monotonic(NOW.get()));
            assert_eq!(ASKED.get(), asked, "requests that woke the loop do not wait for the watchdog");
        };
        let counted = || {
            let readings = counters::readings(&words);
            let long = readings[0].histogram(Histogram::TurnOnCpu);
            (long.count(), long.largest().as_micros(), counters.get(Counter::SlowOffCpu))
        };
        pass(5000, 0);
        turn(200, 200);
        assert_eq!(counted(), (0, 0, 0));
        turn(3000, 3000);
        assert_eq!((counted().0, counted().2), (1, 0));
        assert!((2990..=3010).contains(&counted().1), "{}", counted().1);
        turn(4000, 100);
        assert_eq!((counted().0, counted().2), (2, 1), "other threads had the CPU");
        assert_eq!(counters.get(Counter::SlowLog), 2);
        let asked = ASKED.get();
        (0..1000).for_each(|_| turn(10, 10));
        assert!((1..=3).contains(&(ASKED.get() - asked)), "once in 5 ms awake, and this was 11 ms");
    }
}
