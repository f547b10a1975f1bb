//! A child process whose output goes to a file, such as a client or a tool. A node is a `NodeProcess`.

use crate::error::Result;
use crate::wait;
use rustix::process::{Pid, Signal, kill_process};
use std::borrow::BorrowMut;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// Time that a process may need to end.
const ENDING: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Process {
    child: Child,
    name: String,
    log: PathBuf,
}

impl Process {
    /// Starts the command and appends its output to `log`. If `piped` is set, the caller reads standard output.
    pub fn start(mut command: impl BorrowMut<Command>, name: &str, log: &Path, piped: bool) -> Result<Process> {
        let file = File::options().create(true).append(true).open(log)?;
        let out = if piped { Stdio::piped() } else { Stdio::from(file.try_clone()?) };
        let child = command
            .borrow_mut()
            .stdin(Stdio::piped())
            .stdout(out)
            .stderr(Stdio::from(file))
            .spawn()
            .map_err(|error| format!("{name} does not start: {error}"))?;
        Ok(Process { child, name: name.to_owned(), log: log.to_owned() })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the exit status if the process has ended.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Sends SIGTERM and waits for the end.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.end(Signal::TERM)
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        self.end(Signal::KILL)
    }

    fn end(&mut self, signal: Signal) -> Result<ExitStatus> {
        if let Some(status) = self.ended()? {
            return Ok(status);
        }
        self::signal(self.id(), signal)?;
        let name = format!("the end of {}", self.name);
        let child = &mut self.child;
        wait::until(&name, ENDING, || Ok(child.try_wait()?))
    }

    /// The last lines of the log, for error messages.
    pub fn tail(&self) -> String {
        tail(&self.log)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // If a test fails, nobody else ends its processes.
        if let Ok(None) = self.child.try_wait() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

/// Sends a signal to a process that this run has started.
pub fn signal(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or("a process id is positive")?;
    Ok(kill_process(pid, signal)?)
}

/// Returns whether the process exists and is not a zombie.
pub fn is_alive(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().next()).is_some_and(|state| state != "Z")
        && !stat.is_empty()
}

pub fn tail(log: &Path) -> String {
    last_lines(&fs::read_to_string(log).unwrap_or_else(|error| format!("({error})")))
}

pub(crate) fn last_lines(text: &str) -> String {
    const LINES: usize = 25;
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

/// Runs a command until its end, with this input. Fails after `patience`.
pub fn run(mut command: Command, name: &str, input: &[u8], patience: Duration) -> Result<FinishedProcess> {
    use std::io::{Read, Write};
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("{name} does not start: {error}"))?;
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let input = input.to_vec();
    let feeder = std::thread::spawn(move || {
        // A tool may end before it has read all input.
        let _ = stdin.map(|mut stdin| stdin.write_all(&input));
    });
    let collect = |pipe: Option<Box<dyn Read + Send>>| {
        std::thread::spawn(move || {
            let mut text = Vec::new();
            let _ = pipe.map(|mut pipe| pipe.read_to_end(&mut text));
            String::from_utf8_lossy(&text).into_owned()
        })
    };
    let out = collect(stdout.map(|pipe| Box::new(pipe) as Box<dyn Read + Send>));
    let err = collect(stderr.map(|pipe| Box::new(pipe) as Box<dyn Read + Send>));
    let waited = wait::until(&format!("the end of {name}"), patience, || Ok(child.try_wait()?));
    if waited.is_err() {
        child.kill()?;
        child.wait()?;
    }
    let joined = |thread: std::thread::JoinHandle<String>| thread.join().map_err(|_| "a reader of output panicked");
    let (out, err) = (joined(out)?, joined(err)?);
    feeder.join().map_err(|_| "a writer of input panicked")?;
    let status = waited.map_err(|fault| format!("{fault}\n{out}\n{err}"))?;
    Ok(FinishedProcess { success: status.success(), code: status.code(), out, err })
}

/// The result of a command.
#[derive(Clone, Debug)]
pub struct FinishedProcess {
    pub success: bool,
    /// None if a signal ended the process.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

/// Fails with the output of a command unless it has succeeded.
pub fn need(finished: FinishedProcess, what: &str) -> Result<FinishedProcess> {
    if finished.success {
        Ok(finished)
    } else {
        Err(format!("{what} failed:\n{}\n{}", finished.out, finished.err).into())
    }
}

/// A command with these words before it. It is killed when this process ends.
pub fn prefixed(prefix: &[String], program: &std::ffi::OsStr) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).args(prefix).arg(program);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_and_status_of_a_command_are_returned() {
        let mut command = Command::new("sh");
        command.args(["-c", "cat; echo problem >&2; exit 3"]);
        let finished = run(command, "sh", b"input", Duration::from_secs(10)).expect("it runs");
        assert_eq!((finished.success, finished.out.as_str(), finished.err.as_str()), (false, "input", "problem\n"));
    }

    #[test]
    fn a_command_that_does_not_end_is_ended() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo begun; exec cat >/dev/null < /dev/zero"]);
        let error = run(command, "sh", b"", Duration::from_millis(200)).expect_err("it takes too long");
        assert!(error.to_string().contains("begun"), "{error}");
    }
}
