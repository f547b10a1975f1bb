//! Keeps the cores of a measurement awake, and gives them to brokers and client first.
//!
//! The hypervisor takes an idle core from a virtual machine, and services with a higher priority may hold a core for
//! milliseconds. Both dominate the 99th percentile. So a process with the lowest priority keeps each core busy, and
//! brokers and client run before other normal processes. It is not used where flushes are measured: the kernel's
//! writing threads would starve (12,000 instead of 20,000 flushed requests per second).

use std::io;
use std::process::{Child, Command, Stdio};

/// The highest priority of normal processes (setpriority(2)).
const FIRST: i32 = -20;

/// Keeps cores awake until this value is dropped.
#[derive(Debug, Default)]
pub struct AwakeCores {
    spinners: Vec<(usize, Child)>,
}

impl AwakeCores {
    /// Raises the priority of this process and of all that it starts later, and keeps these cores awake. It needs
    /// CAP_SYS_NICE, and the programs chrt, taskset and setpriv.
    pub fn begin(cores: &[usize]) -> io::Result<AwakeCores> {
        rustix::process::setpriority_process(None, FIRST).map_err(|error| {
            io::Error::other(format!("niceness {FIRST} is refused ({error}): run it as root, or without --steady"))
        })?;
        let mut steady = AwakeCores::default();
        for core in cores {
            // The process is killed when this one ends.
            let spinner = Command::new("setpriv")
                .args(["--pdeathsig", "KILL", "chrt", "--idle", "0"])
                .args(harness::usage::taskset(*core))
                .args(["sh", "-c", "while :; do :; done"])
                .stdin(Stdio::null())
                .spawn()
                .map_err(|error| io::Error::other(format!("setpriv (util-linux) cannot be started: {error}")))?;
            steady.spinners.push((*core, spinner));
        }
        Ok(steady)
    }

    /// The processes that keep this core awake.
    pub fn on(&self, core: usize) -> Vec<u32> {
        self.spinners.iter().filter(|(at, _)| *at == core).map(|(_, child)| child.id()).collect()
    }

    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.spinners.iter().map(|(_, child)| child.id())
    }
}

impl Drop for AwakeCores {
    fn drop(&mut self) {
        if self.spinners.is_empty() {
            return;
        }
        // Lowering the priority is always allowed.
        let _ = rustix::process::setpriority_process(None, 0);
        for (_, child) in &mut self.spinners {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
