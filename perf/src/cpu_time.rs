//! The CPU time that processes use between two moments, more exactly than in clock ticks.
//!
//! The scheduler counts nanoseconds for each thread, but /proc forgets a thread when it ends. The counter of a process
//! includes such threads, but is in clock ticks. So it counts only for a process in which a thread has ended.

use base::SortedMap;
use harness::usage::{cpu_in_ticks, odd};
use std::time::Duration;
use std::{fs, io};

/// The counters of some processes at one moment.
pub struct CpuSample(SortedMap<u32, ProcessSample>);

impl CpuSample {
    pub fn take(pids: &[u32]) -> io::Result<CpuSample> {
        pids.iter().map(|pid| Ok((*pid, ProcessSample::take(*pid)?))).collect::<io::Result<_>>().map(CpuSample)
    }

    /// What the processes have used since this sample. Fails if one has ended.
    pub fn spent_since(&self) -> io::Result<Duration> {
        let tick = Duration::from_secs(1) / rustix::param::clock_ticks_per_second() as u32;
        self.0.iter().map(|(pid, before)| Ok(ProcessSample::take(*pid)?.since(before, tick))).sum()
    }
}

/// What a thread of this process has used so far.
pub(crate) fn thread_cpu_time(id: u32) -> io::Result<Duration> {
    parse_schedstat(&fs::read_to_string(format!("/proc/self/task/{id}/schedstat"))?)
}

fn parse_schedstat(text: &str) -> io::Result<Duration> {
    let nanos = text.split_whitespace().next().and_then(|nanos| nanos.parse().ok());
    nanos.map(Duration::from_nanos).ok_or_else(|| odd("schedstat"))
}

struct ProcessSample {
    in_ticks: Duration,
    /// By thread id.
    threads: SortedMap<u32, Duration>,
}

impl ProcessSample {
    fn take(pid: u32) -> io::Result<ProcessSample> {
        let mut threads = SortedMap::new();
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let task = task?;
            let id = task.file_name().to_str().and_then(|name| name.parse().ok()).ok_or_else(|| odd("task"))?;
            // A thread may end in the meantime.
            let Ok(text) = fs::read_to_string(task.path().join("schedstat")) else { continue };
            threads.insert(id, parse_schedstat(&text)?);
        }
        Ok(ProcessSample { in_ticks: cpu_in_ticks(pid)?, threads })
    }

    fn since(&self, before: &ProcessSample, tick: Duration) -> Duration {
        let of_thread =
            |(id, now): (&u32, &Duration)| now.saturating_sub(before.threads.get(id).copied().unwrap_or_default());
        let of_living: Duration = self.threads.iter().map(of_thread).sum();
        let in_ticks = self.in_ticks.saturating_sub(before.in_ticks);
        let has_lost_thread = before.threads.keys().any(|id| !self.threads.contains_key(id));
        // Rounding explains one tick of user time and one of system time. More is from a thread that began and ended.
        let had_unseen_thread = in_ticks > of_living + 2 * tick;
        if has_lost_thread || had_unseen_thread { in_ticks.max(of_living) } else { of_living }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(in_ticks: u64, threads: &[(u32, u64)]) -> ProcessSample {
        let threads = threads.iter().map(|(id, millis)| (*id, Duration::from_millis(*millis))).collect();
        ProcessSample { in_ticks: Duration::from_millis(in_ticks), threads }
    }

    #[test]
    fn ticks_count_only_where_a_thread_has_ended() {
        let before = sample(100, &[(1, 69), (2, 49)]);
        let millis = |after: ProcessSample| after.since(&before, Duration::from_millis(10)).as_millis();
        assert_eq!(millis(sample(120, &[(1, 71), (2, 50)])), 3);
        assert_eq!(millis(sample(120, &[(1, 71), (2, 50), (3, 4)])), 7, "a new thread counts from zero");
        assert_eq!(millis(sample(120, &[(1, 71)])), 20, "a thread has ended");
        assert_eq!(millis(sample(100, &[(1, 71)])), 2, "the living threads are a lower bound");
        assert_eq!(millis(sample(200, &[(1, 71), (2, 50)])), 100, "a thread began and ended");
    }

    #[test]
    fn this_process_spends_time() {
        let sample = CpuSample::take(&[std::process::id()]).expect("readable");
        while sample.spent_since().expect("readable").is_zero() {}
        assert!(CpuSample::take(&[u32::MAX]).is_err());
    }
}
