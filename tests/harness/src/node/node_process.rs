//! One run of a node, from its launch to its end.

use super::verdict::{AllowedRestart, PlannedEnds};
use crate::cluster::Product;
use crate::process::{self, Process, need};
use crate::usage::{self, PausedProcesses};
use crate::{NODE_PATIENCE, Result, secured_run, wait};
use client::connection::{CallError, Connection, api_versions_request};
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use wire::messages::MetadataRequest;

/// Time that a node may need to serve clients. Apache Kafka needs 20 s on a busy machine with two cores.
const READY: Duration = Duration::from_secs(90);
/// An error shows so many lines of the log before and after the first unplanned one.
const SHOWN_LINES: usize = 12;

/// Owns the processes of a running node, their log, and the verdict on them.
///
/// Each method that ends the node fails after a panic, an unplanned restart or a bad exit status. If the test calls none
/// of them, dropping the value kills the node, and panics for the same reasons.
#[derive(Debug)]
pub struct NodeProcess {
    process: Process,
    product: Product,
    /// Stays readable if the test deletes its folder first.
    log: File,
    /// Earlier runs have written the bytes before this position.
    log_start: u64,
    plan: Mutex<PlannedEnds>,
    /// The processes of such a node delete its files, so a drop must not kill all of them.
    is_ephemeral: bool,
    /// The node has ended, and the test has got the verdict.
    is_judged: bool,
}

/// Starts a node, and looks at it.
impl NodeProcess {
    /// Runs the command of a node, and appends its output to `log`. Returns at once.
    pub fn launch(command: &mut Command, product: Product, log: &Path) -> Result<NodeProcess> {
        NodeProcess::spawn(command, product, log, false)
    }

    /// Runs `pollux start --ephemeral` with these settings. Returns the first address as soon as it is printed.
    pub fn start_ephemeral(
        program: &Path,
        nodes: u16,
        settings: &[String],
        log: &Path,
    ) -> Result<(NodeProcess, SocketAddr)> {
        let mut command = process::prefixed(&[], program.as_os_str());
        command.args(["start", "--ephemeral"]).args(settings.iter().flat_map(|setting| ["--set", setting]));
        // The first releases do not know this option.
        command.args((nodes != 1).then(|| format!("--nodes={nodes}")));
        let mut node = NodeProcess::spawn(&mut command, Product::Pollux, log, true)?;
        let mut line = String::new();
        BufReader::new(node.process.child().stdout.as_mut().ok_or("the output is piped")?).read_line(&mut line)?;
        let printed: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        let address =
            printed["bootstrap"].as_str().ok_or_else(|| format!("no address in {line:?}:\n{}", node.tail()))?;
        Ok((node, address.split_once(',').map_or(address, |(first, _)| first).parse()?))
    }

    fn spawn(command: &mut Command, product: Product, log: &Path, is_piped: bool) -> Result<NodeProcess> {
        let file = File::options().create(true).append(true).read(true).open(log)?;
        Ok(NodeProcess {
            log_start: file.metadata()?.len(),
            log: file,
            is_ephemeral: command.get_args().any(|word| word == "--ephemeral"),
            process: Process::start(command, "a node", log, is_piped)?,
            product,
            plan: Mutex::default(),
            is_judged: false,
        })
    }

    /// Waits until `look` returns a value. Fails at once if the node ends.
    pub fn wait_for<T>(&self, what: &str, patience: Duration, mut look: impl FnMut() -> Option<T>) -> Result<T> {
        let found = wait::until(what, patience, || match look() {
            None if !self.is_alive() => Err(format!("the node has ended during the wait for {what}").into()),
            found => Ok(found),
        });
        found.map_err(|fault| format!("{fault}\n{}", self.tail()).into())
    }

    /// Waits until Metadata names a broker and a controller.
    pub fn wait_until_ready(&mut self, address: SocketAddr) -> Result<()> {
        let began = Instant::now();
        let served = self.wait_for("the node to serve", READY, || {
            secured_run::pause_between_logins(began);
            serves(address).ok()?.then_some(())
        });
        if !self.is_alive() {
            self.wait_for_end()?;
        }
        served
    }

    /// The process that was launched. For `pollux start`, it is the supervisor.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    pub fn is_alive(&self) -> bool {
        !self.is_judged && process::is_alive(self.id())
    }

    /// All processes. The one that was launched comes first.
    pub fn pids(&self) -> Result<Vec<u32>> {
        Ok(if self.is_judged { Vec::new() } else { usage::tree(self.id())? })
    }

    /// The supervised process with this subcommand. Valgrind's arguments may stand before it.
    pub fn child(&self, subcommand: &str) -> Result<u32> {
        let runs = |pid: &u32| {
            let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            words.split(|byte| *byte == 0).any(|word| word == subcommand.as_bytes())
        };
        Ok(self.pids()?.into_iter().skip(1).find(runs).ok_or_else(|| format!("the node has no {subcommand}"))?)
    }

    /// What the executable of a ready node of Pollux prints for `version`.
    pub fn version(&self) -> Result<String> {
        let mut command = Command::new(format!("/proc/{}/exe", self.id()));
        command.arg("version");
        Ok(need(process::run(command, "version", b"", NODE_PATIENCE)?, "pollux version")?.out.trim().to_owned())
    }

    /// The output of this run.
    pub fn logged(&self) -> Result<String> {
        self.logged_before(self.log.metadata()?.len())
    }

    fn logged_before(&self, end: u64) -> Result<String> {
        let length = end.checked_sub(self.log_start).ok_or("the log of a running node was cut")?;
        let mut bytes = vec![0; length.try_into()?];
        self.log.read_exact_at(&mut bytes, self.log_start)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The last lines of the log, for error messages.
    pub fn tail(&self) -> String {
        self.logged().map_or_else(|fault| format!("({fault})"), |log| process::last_lines(&log))
    }
}

/// Disturbs a node that goes on running.
impl NodeProcess {
    fn plan(&self) -> MutexGuard<'_, PlannedEnds> {
        self.plan.lock().expect("no holder panics")
    }

    /// Sends SIGKILL to a supervised process, and plans one restart of it. Returns the id of the process at once.
    pub fn kill_child(&self, subcommand: &str) -> Result<u32> {
        let pid = self.child(subcommand)?;
        self.plan().kills.push(subcommand.to_owned());
        process::signal(pid, Signal::KILL).map(|()| pid)
    }

    /// In this run, a supervised process may end any number of times with one of these exit codes.
    pub fn allow_restarts(&self, subcommand: &str, codes: &[i32]) {
        self.plan().restarts.extend(codes.iter().map(|&code| AllowedRestart { process: subcommand.to_owned(), code }));
    }

    /// In this run, the supervisor may kill and restart this process any number of times because it hangs.
    pub fn allow_hang(&self, subcommand: &str) {
        self.plan().hangs.push(subcommand.to_owned());
    }

    /// The supervisor may have to kill this process at the deadline of a stop.
    pub fn allow_slow_stop(&self, subcommand: &str) {
        self.plan().slow_stops.push(subcommand.to_owned());
    }

    /// Halts all processes before a kill, so that none of them reacts to the death of another.
    pub fn freeze(&self) -> Result<()> {
        self.pids()?.into_iter().try_for_each(|pid| signal_unless_ended(pid, Signal::STOP))
    }

    /// Halts all processes until the result is dropped. Waits until each of their threads stands still.
    pub fn pause(&self) -> Result<PausedProcesses> {
        let pids = self.pids()?;
        let paused = PausedProcesses::begin(pids.clone())?;
        wait::until("the pause of a node", NODE_PATIENCE, || {
            let threads = pids.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
            let mut states = threads.flat_map(|thread| fs::read_to_string(thread.path().join("status")));
            Ok(states.all(|state| state.contains("(stopped)") || state.contains("(zombie)")).then_some(()))
        })?;
        Ok(paused)
    }
}

/// Ends a node, and gives the verdict.
impl NodeProcess {
    /// Sends a signal that begins a clean stop, and returns at once.
    pub fn begin_stop(&self, signal: Signal) -> Result<()> {
        self.expect_stop();
        if self.is_alive() { process::signal(self.id(), signal) } else { Ok(()) }
    }

    /// From now on, the node may stop cleanly. For example, a data plane without a supervisor stops with its control
    /// plane.
    pub fn expect_stop(&self) {
        self.plan().is_stopped |= self.is_alive();
    }

    /// Sends SIGTERM, and waits for a clean end.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        self.begin_stop(Signal::TERM)?;
        self.wait_for_end()
    }

    /// Waits for an end that the test has planned.
    pub fn wait_for_end(&mut self) -> Result<ExitStatus> {
        let status = self.wait_for_status()?;
        self.judge(status, &self.logged()?).map(|()| status)
    }

    /// Says that the node will end by itself with an error.
    pub fn expect_failure(&self) {
        self.plan().must_fail = true;
    }

    /// Waits until the node ends by itself with an error, and returns its exit code.
    pub fn wait_for_failure(&mut self) -> Result<i32> {
        self.expect_failure();
        Ok(self.wait_for_end()?.code().ok_or("the node was killed")?)
    }

    /// Sends SIGKILL only to the process that was launched, and returns at once. Its children then stop by themselves.
    pub fn begin_kill(&self) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        self.plan().is_killed = true;
        process::signal(self.id(), Signal::KILL)
    }

    /// Sends SIGKILL to all processes, and waits until their files and ports are free.
    pub fn kill(&mut self) -> Result<()> {
        let pids = self.kill_and_return_early()?;
        // A process holds them until its last thread has ended.
        let threads = |pid: u32| fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        let is_gone = |pid: &u32| !process::is_alive(*pid) && threads(*pid) <= 1;
        wait::until("the end of a killed node", NODE_PATIENCE, || Ok(pids.iter().all(is_gone).then_some(())))
    }

    /// Sends SIGKILL to all processes, and returns their ids. Waits only for the supervisor, as a shell does. So the next
    /// start has to cope with children that are still ending.
    pub(super) fn kill_and_return_early(&mut self) -> Result<Vec<u32>> {
        if self.is_alive() {
            // The supervisor must restart nothing.
            process::signal(self.id(), Signal::STOP)?;
        }
        let pids = self.pids()?;
        let log_end = self.log.metadata()?.len();
        pids.iter().skip(1).try_for_each(|pid| signal_unless_ended(*pid, Signal::KILL))?;
        self.begin_kill()?;
        let status = self.wait_for_status()?;
        self.judge(status, &self.logged_before(log_end)?).map(|()| pids)
    }

    /// The verdict so far. A long test calls this to fail early.
    pub fn ensure_no_crash(&self) -> Result<()> {
        self.check_log(&self.logged()?)?;
        if !self.is_alive() && !self.plan().has_end() {
            return Err(format!("{self} has ended by itself:\n{}", self.tail()).into());
        }
        Ok(())
    }

    fn wait_for_status(&mut self) -> Result<ExitStatus> {
        let status = wait::until("the end of a node", NODE_PATIENCE, || self.process.ended());
        status.map_err(|fault| format!("{fault}\n{}", self.tail()).into())
    }

    fn judge(&mut self, status: ExitStatus, log: &str) -> Result<()> {
        self.is_judged = true;
        self.check_log(log)?;
        if !self.plan().allows_status(status, self.product) {
            return Err(format!("{self} has ended with an unplanned {status}:\n{}", self.tail()).into());
        }
        Ok(())
    }

    fn check_log(&self, log: &str) -> Result<()> {
        let unplanned = if self.product == Product::Pollux { self.plan().unplanned_line(log) } else { None };
        let Some(first) = unplanned else { return Ok(()) };
        let lines: Vec<&str> = log.split_inclusive('\n').collect();
        let at = lines.iter().position(|line| *line == first).unwrap_or_default();
        let around = lines[at.saturating_sub(SHOWN_LINES)..lines.len().min(at + SHOWN_LINES)].concat();
        Err(format!("{around}{self} has logged what the test did not plan: {}", first.trim()).into())
    }
}

impl std::fmt::Display for NodeProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the node of {:?} with the log {}", self.product, self.process.log().display())
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if self.is_judged {
            return;
        }
        let verdict = match self.is_ephemeral {
            true => self.begin_kill().and_then(|()| self.wait_for_end().map(drop)),
            false => self.kill(),
        };
        match verdict {
            // A second panic would abort the program, and leave its other nodes running.
            Err(fault) if std::thread::panicking() => eprintln!("{fault}"),
            Err(fault) => panic!("{fault}"),
            Ok(()) => {}
        }
    }
}

fn signal_unless_ended(pid: u32, signal: Signal) -> Result<()> {
    process::signal(pid, signal).or_else(|fault| if process::is_alive(pid) { Err(fault) } else { Ok(()) })
}

fn serves(address: SocketAddr) -> std::result::Result<bool, CallError> {
    let mut connection = Connection::open(address, Duration::from_secs(5))?;
    connection.call(3, &api_versions_request())?;
    let metadata = connection.call(12, &MetadataRequest { topics: Some(vec![]), ..Default::default() })?;
    Ok(!metadata.brokers.is_empty() && metadata.controller_id >= 0)
}

/// Shell scripts stand in for nodes. `controlplane/pollux/tests/verdict.rs` has the tests with a real supervisor.
#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    const ENDINGS: [fn(NodeProcess) -> Result<()>; 3] = [
        |mut node| node.stop().map(drop),
        |mut node| node.kill(),
        |node| catch_unwind(AssertUnwindSafe(|| drop(node))).map_err(|it| (*it.downcast::<String>().unwrap()).into()),
    ];

    /// Runs the script, and then waits for SIGTERM. The folder of the log is gone before the verdict.
    fn node(script: &str) -> NodeProcess {
        let folder = tempfile::tempdir().unwrap();
        let script = format!("trap 'exit 0' TERM; {script}; echo waiting; while :; do sleep 0.05; done");
        let log = folder.path().join("log");
        let node = NodeProcess::launch(Command::new("sh").args(["-c", &script]), Product::Pollux, &log).unwrap();
        let has_run = || Ok((node.logged()?.contains("waiting") || !node.is_alive()).then_some(()));
        wait::until("the script", NODE_PATIENCE, has_run).unwrap();
        node
    }

    #[test]
    fn a_stop_a_kill_and_a_drop_each_give_the_verdict() {
        for end in ENDINGS {
            end(node("true")).unwrap();
            for (script, reason) in [
                ("echo thread main panicked at x.rs", "panicked at x.rs"),
                (r#"echo '{"target":"panic","message":"no"}'"#, "did not plan"),
                ("echo a process of the node has ended process=dataplane signal=9", "signal=9"),
                ("exit 3", "unplanned exit status: 3"),
                ("exit 0", "unplanned exit status: 0"),
                ("kill -KILL $$", "unplanned signal: 9"),
            ] {
                let node = node(script);
                assert!(node.ensure_no_crash().is_err(), "{script}");
                let fault = end(node).expect_err(script).to_string();
                assert!(fault.contains(reason), "{fault}");
            }
        }
    }

    #[test]
    fn a_stop_has_to_be_clean() {
        assert!(node("trap 'exit 1' TERM").stop().is_err());
        assert!(node("trap 'echo panicked; exit 0' TERM").stop().is_err());
    }

    #[test]
    fn an_expected_failure_is_neither_a_success_nor_a_panic() {
        assert_eq!(node("exit 78").wait_for_failure().unwrap(), 78);
        for script in ["exit 0", "exit 101", "echo panicked; exit 78", "kill -KILL $$"] {
            assert!(node(script).wait_for_failure().is_err(), "{script}");
        }
    }
}
