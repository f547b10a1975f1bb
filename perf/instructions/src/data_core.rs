//! The thread of the data core, seen from outside: whether it sleeps, and a way to hold it while requests are sent.

use crate::cpus::Cpus;
use harness::Result;
use harness::process;
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// Under Valgrind, work of seconds takes minutes.
const PATIENCE: Duration = Duration::from_secs(60);

/// With one data core, its thread is the first one of the data plane's process, so the process's state is its own.
#[derive(Clone, Copy, Debug)]
pub struct DataCore {
    pid: u32,
    cpus: Cpus,
}

impl DataCore {
    pub fn new(pid: u32, cpus: Cpus) -> DataCore {
        DataCore { pid, cpus }
    }

    /// Waits until the loop has nothing left to do and sleeps in the kernel.
    pub fn wait_until_asleep(self) -> Result<()> {
        self.wait_for('S')
    }

    /// Waits until all threads of the process sleep. One thread may wake another one that was already looked at, so
    /// they must be found asleep twice in a row.
    pub fn wait_until_all_sleep(self) -> Result<()> {
        let until = Instant::now() + PATIENCE;
        while !(self.do_all_sleep()? && self.do_all_sleep()?) {
            if Instant::now() > until {
                return Err(format!("the threads of process {} do not go to sleep", self.pid).into());
            }
            self.cpus.let_node_run();
        }
        Ok(())
    }

    fn do_all_sleep(self) -> Result<bool> {
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.pid))? {
            // A thread may end in the meantime.
            let Ok(stat) = std::fs::read_to_string(thread?.path().join("stat")) else { continue };
            if is_awake(&stat) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Runs `act` while the process stands still, so that it finds everything that `act` has sent at once.
    pub fn hold<T>(self, act: impl FnOnce() -> Result<T>) -> Result<T> {
        process::signal(self.pid, Signal::STOP)?;
        let done = self.wait_for('T').and_then(|()| act());
        process::signal(self.pid, Signal::CONT)?;
        done
    }

    fn wait_for(self, wanted: char) -> Result<()> {
        let until = Instant::now() + PATIENCE;
        loop {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid))?;
            let state = state(&stat);
            if state == Some(wanted) {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(format!("process {} is in state {state:?} instead of {wanted}", self.pid).into());
            }
            self.cpus.let_node_run();
        }
    }
}

/// The name of the thread stands in parentheses before its state.
fn state(stat: &str) -> Option<char> {
    stat.rsplit(')').next().and_then(|rest| rest.trim_start().chars().next())
}

/// The workers of io_uring do not count, because they run only in the kernel.
fn is_awake(stat: &str) -> bool {
    !stat.contains("(iou-") && state(stat) != Some('S')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_waits_for_the_disk_is_awake_unless_it_is_the_kernels() {
        let stats = ["7 (core-1) S 1", "7 (a) S) R 1", "7 (core-1) D 1", "7 (iou-wrk-6) D 1"];
        assert_eq!(stats.map(is_awake), [false, true, true, false]);
    }
}
