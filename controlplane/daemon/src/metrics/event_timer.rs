//! Measures the events of the main loop, in wall time and in CPU time.
//!
//! Reading a thread's CPU clock takes a system call, which is too dear for each small event. So a short event counts
//! with its wall time, and a long one from a recent reading. The result is never too low, and at most `PRECISION` too
//! high.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

const PRECISION: Duration = Duration::from_micros(200);

#[derive(Clone, Copy, Debug)]
pub(crate) struct EventTime {
    pub wall: Duration,
    pub cpu: Duration,
}

/// Use it only on the thread that has started it.
pub(crate) struct EventTimer {
    read_at: Instant,
    reading: Duration,
}

impl EventTimer {
    pub fn start() -> EventTimer {
        EventTimer { read_at: Instant::now(), reading: thread_cpu_time() }
    }

    pub fn measure<T>(&mut self, event: impl FnOnce() -> T) -> (T, EventTime) {
        let began = Instant::now();
        if began - self.read_at > PRECISION {
            self.read_at = began;
            self.reading = thread_cpu_time();
        }
        let result = event();
        let wall = began.elapsed();
        let cpu = if wall <= PRECISION { wall } else { wall.min(thread_cpu_time().saturating_sub(self.reading)) };
        (result, EventTime { wall, cpu })
    }
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a CPU time is not negative")
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORK: Duration = Duration::from_millis(40);

    fn work() {
        let end = thread_cpu_time() + WORK;
        while thread_cpu_time() < end {}
    }

    #[test]
    fn work_counts_as_cpu_time_and_waiting_does_not() {
        let mut timer = EventTimer::start();
        let ((), working) = timer.measure(work);
        assert!(working.cpu > WORK / 2, "{working:?}");
        let ((), waiting) = timer.measure(|| std::thread::spawn(work).join().unwrap());
        assert!(waiting.cpu < WORK / 2 && waiting.wall > WORK / 2, "{waiting:?}");
    }
}
