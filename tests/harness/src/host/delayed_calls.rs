//! Holds chosen threads of a process in their system calls, with strace. The other threads run at full speed.

use crate::process::{Process, is_alive, prefixed};
use crate::{NODE_PATIENCE, Result, wait};
use std::fs;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use tempfile::NamedTempFile;

const BETWEEN_LOOKS: Duration = Duration::from_millis(20);

/// The delays end with this value, or when the process is killed.
pub struct DelayedCalls {
    _running: Sender<()>,
}

impl DelayedCalls {
    /// Delays the threads whose names begin with one of `names`. `calls` is a list with commas, or `all`.
    pub fn begin(pid: u32, names: &[&str], calls: &str, delay: Duration) -> Result<DelayedCalls> {
        let mut threads = Vec::new();
        for thread in fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
            if names.iter().any(|wanted| name.starts_with(wanted)) {
                threads.push(format!("--attach={}", thread.file_name().display()));
            }
        }
        if threads.is_empty() {
            return Err(format!("process {pid} has none of the threads {names:?}").into());
        }
        let mut command = prefixed(&[], "strace".as_ref());
        command.args(&threads).arg("--output=/dev/null").arg(format!("--trace={calls}"));
        command.arg(format!("--inject={calls}:delay_enter={}ms", delay.as_millis()));
        let log = NamedTempFile::new()?;
        let mut strace = Process::start(command, "strace", log.path(), false)?;
        wait::until("strace to attach", NODE_PATIENCE, || match strace.ended()? {
            Some(_) => Err(format!("strace has ended:\n{}", strace.tail()).into()),
            None => Ok((fs::read_to_string(&log)?.matches(" attached").count() == threads.len()).then_some(())),
        })?;
        let (running, end) = channel();
        // strace would also delay the exit of a killed thread, and so keep the sockets of its process open.
        std::thread::spawn(move || {
            while is_alive(pid) && end.recv_timeout(BETWEEN_LOOKS) == Err(RecvTimeoutError::Timeout) {}
            drop(strace);
        });
        Ok(DelayedCalls { _running: running })
    }
}
