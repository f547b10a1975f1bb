//! What can be seen of the cleaners of Apache Kafka and Pollux from outside.

use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::{BrokerProcess, Result};
use std::fs;
use std::time::Duration;

/// Linux keeps the first 15 characters of a thread's name.
const KAFKAS_CLEANER_THREAD: &str = "kafka-log-clean";
/// The line that Pollux logs after a pass, and its field with the end of the dirty range.
const PASS_LINE: &str = "cleaned a compacted log";
const DIRTY_END_FIELD: &str = "dirty_end=";

pub trait CleaningBroker: BrokerProcess {
    /// The offset below which partition 0 of the topic is clean. `None` before the first pass has ended. Looking costs
    /// the broker nothing.
    fn dirty_offset(&self, topic: &str) -> Result<Option<u64>>;
    /// The CPU time of the thread that cleans, if one thread does all of it.
    fn cleaner_cpu(&self) -> Result<Option<Duration>>;
}

impl CleaningBroker for Kafka {
    fn dirty_offset(&self, topic: &str) -> Result<Option<u64>> {
        let checkpoint = fs::read_to_string(self.data().join("cleaner-offset-checkpoint"))?;
        let partition = format!("{topic} 0 ");
        Ok(checkpoint.lines().find_map(|line| line.strip_prefix(&partition)?.parse().ok()))
    }

    fn cleaner_cpu(&self) -> Result<Option<Duration>> {
        let pid = *self.pids()?.first().ok_or("Kafka does not run")?;
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let task = task?.path();
            // Other threads may end in the meantime.
            if fs::read_to_string(task.join("comm")).is_ok_and(|name| name.trim() == KAFKAS_CLEANER_THREAD) {
                let times = fs::read_to_string(task.join("schedstat"))?;
                return Ok(Some(Duration::from_nanos(times.split(' ').next().unwrap_or_default().parse()?)));
            }
        }
        Err("Kafka has no cleaner thread: its log says why".into())
    }
}

impl CleaningBroker for Pollux {
    fn dirty_offset(&self, topic: &str) -> Result<Option<u64>> {
        let (log, topic) = (self.logged()?, format!("topic={topic:?}"));
        let mut passes = log.lines().rev().filter(|line| line.contains(PASS_LINE) && line.contains(&topic));
        Ok(passes.find_map(|line| line.split_once(DIRTY_END_FIELD)?.1.split(' ').next()?.parse().ok()))
    }

    fn cleaner_cpu(&self) -> Result<Option<Duration>> {
        Ok(None)
    }
}
