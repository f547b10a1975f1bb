//! The thread of the data core, seen from outside: whether it sleeps, and a way to hold it while requests are sent.

use crate::cpus::Cpus;
use perf::nodes::Result;
use perf::nodes::process;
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
            // The name of the program stands in parentheses before the state.
            let state = stat.rsplit(')').next().and_then(|rest| rest.trim_start().chars().next());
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
