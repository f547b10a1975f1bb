//! One node of a cluster. Pollux and Apache Kafka read the same `server.properties`.

use super::plan::{Product, Release};
use crate::process::{self, Process, need, prefixed};
use crate::usage::PausedProcesses;
use crate::{NODE_PATIENCE, ProcessesToKill, java, wait_until_ready};
use crate::{Result, subject, wait};
use rustix::process::Signal;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;

/// Lines in the log of Pollux that show a process which has ended or hung by itself.
const CRASH_LINES: [&str; 3] = ["panicked", "a process of the node has", "did not stop in time"];
/// What a kill can hit in a node of Pollux.
pub const KILLED: [ProcessesToKill; 3] =
    [ProcessesToKill::Everything, ProcessesToKill::ControlPlane, ProcessesToKill::Dataplane];

pub struct Member {
    pub id: i32,
    pub product: Product,
    /// Another executable of Pollux, or another folder with the jars of Kafka.
    pub program: Option<PathBuf>,
    /// The listener for clients, if the node is a broker.
    pub address: SocketAddr,
    pub is_broker: bool,
    pub controller: Option<SocketAddr>,
    pub cluster_id: String,
    /// Holds the settings, the log and the data.
    pub folder: PathBuf,
    /// Words before the command.
    pub prefix: Vec<String>,
    pub jvm_options: Vec<String>,
    pub process: Option<Process>,
    /// How often the test has killed a single process. The supervisor logs each such end.
    pub killed_planes: usize,
}

impl Member {
    pub fn settings_path(&self) -> PathBuf {
        self.folder.join("server.properties")
    }

    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    pub fn pollux(&self, subcommand: &str) -> Result<Command> {
        let program = self.program.clone().map_or_else(subject::program, Ok)?;
        let mut command = prefixed(&self.prefix, program.as_os_str());
        command.arg(subcommand);
        Ok(command)
    }

    fn java(&self, options: &[String]) -> Result<Command> {
        let Some(jars) = &self.program else { return java::java(options, &self.prefix) };
        let mut command = prefixed(&self.prefix, "java".as_ref());
        command.args(options.iter().filter(|option| !option.contains("SharedArchiveFile")));
        command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]).arg(jars.join("*"));
        Ok(command)
    }

    /// `settings` are lines of `server.properties`.
    pub fn write_settings(&self, settings: &[String]) -> Result<()> {
        fs::create_dir_all(&self.folder)?;
        let text = format!("node.id={}\nlog.dirs={}\n{}\n", self.id, self.data().display(), settings.join("\n"));
        Ok(fs::write(self.settings_path(), text)?)
    }

    /// Formats with the default features. `flags` say who the voters are.
    pub fn format(&self, flags: &[String]) -> Result<()> {
        let mut command = match self.product {
            Product::Pollux => self.pollux("format")?,
            Product::Kafka => {
                let mut command = self.java(&java::quick_options())?;
                command.args(["kafka.tools.StorageTool", "format"]);
                command
            }
        };
        command.args(["--cluster-id", &self.cluster_id, "--config"]).arg(self.settings_path()).args(flags);
        need(process::run(command, "format", b"", NODE_PATIENCE)?, "format").map(drop)
    }

    /// The line counts from the next start on.
    pub fn add_setting(&self, line: &str) -> Result<()> {
        Ok(fs::write(self.settings_path(), fs::read_to_string(self.settings_path())? + line + "\n")?)
    }

    /// The setting has its default from the next start on.
    pub fn remove_setting(&self, name: &str) -> Result<()> {
        let text = fs::read_to_string(self.settings_path())?;
        let kept = text.split_inclusive('\n').filter(|line| line.split('=').next() != Some(name));
        Ok(fs::write(self.settings_path(), kept.collect::<String>())?)
    }

    /// The node runs this release from its next start on. Pollux and Kafka cannot open each other's data, so a change
    /// of the product also needs `Cluster::wipe` and `Cluster::add`.
    pub fn set_release(&mut self, release: &Release) -> Result<()> {
        self.program = release.program()?;
        self.product = release.product();
        Ok(())
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the node unless it runs, and returns at once.
    pub fn launch(&mut self) -> Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let (mut command, before_settings) = match self.product {
            Product::Pollux => (self.pollux("start")?, "--config"),
            Product::Kafka => (self.java(&self.jvm_options)?, "kafka.Kafka"),
        };
        command.arg(before_settings).arg(self.settings_path());
        self.process = Some(Process::start(command, "a node", &self.folder.join("log"), false)?);
        Ok(())
    }

    pub fn wait_until_ready(&mut self) -> Result<()> {
        let running = self.process.as_mut().ok_or("the node was not launched")?;
        let Some(controller) = self.controller.filter(|_| !self.is_broker) else {
            return wait_until_ready(self.address, running);
        };
        wait::until("a controller to listen", NODE_PATIENCE, || match running.ended()? {
            Some(status) => Err(format!("the controller ended with {status}:\n{}", running.tail()).into()),
            None => Ok(TcpStream::connect(controller).ok().map(drop)),
        })
    }

    /// The process that was started comes first.
    pub fn pids(&self) -> Result<Vec<u32>> {
        let Some(first) = self.process.as_ref().map(Process::id) else { return Ok(Vec::new()) };
        let mut pids = crate::usage::tree(first)?;
        pids.sort_by_key(|pid| *pid != first);
        Ok(pids)
    }

    pub fn dataplane(&self) -> Result<u32> {
        self.plane("dataplane")
    }

    fn plane(&self, subcommand: &str) -> Result<u32> {
        let is_wanted = |pid: &u32| {
            let words = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            words.split('\0').nth(1) == Some(subcommand)
        };
        Ok(self.pids()?.into_iter().find(is_wanted).ok_or_else(|| format!("the node has no {subcommand}"))?)
    }

    /// Halts all processes, so that none of them reacts to the death of another.
    pub fn freeze(&self) -> Result<()> {
        self.pids()?.into_iter().try_for_each(|pid| process::signal(pid, Signal::STOP))
    }

    /// Halts all processes until the result is dropped. Waits until each of their threads stands still.
    pub fn pause(&self) -> Result<PausedProcesses> {
        let pids = self.pids()?;
        let paused = PausedProcesses::begin(pids.clone())?;
        wait::until("the pause of a node", NODE_PATIENCE, || {
            let threads = pids.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task"))).flatten().flatten();
            let mut states = threads.flat_map(|thread| fs::read_to_string(thread.path().join("status")));
            Ok(states.all(|state| state.contains("(stopped)")).then_some(()))
        })?;
        Ok(paused)
    }

    /// Kills all processes with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.freeze()?;
        let pids = self.pids()?;
        pids.iter().rev().try_for_each(|pid| process::signal(*pid, Signal::KILL))?;
        self.wait_for_end()?;
        // The files and ports of a process are free only when its last thread has ended.
        let threads = |pid: u32| fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        let is_gone = |pid: &u32| !process::is_alive(*pid) && threads(*pid) <= 1;
        wait::until("the end of a killed node", NODE_PATIENCE, || Ok(pids.iter().all(is_gone).then_some(())))
    }

    /// Sends SIGKILL. If only the control plane or the data plane dies, the supervisor restarts it.
    pub fn kill_processes(&mut self, which: ProcessesToKill) -> Result<()> {
        match which {
            ProcessesToKill::Everything => self.kill(),
            ProcessesToKill::ControlPlane => self.kill_child("controlplane"),
            ProcessesToKill::Dataplane => self.kill_child("dataplane"),
            ProcessesToKill::Target(..) => Err("a node of a cluster has no NVMe target".into()),
        }
    }

    /// Sends SIGKILL to the supervised process with this subcommand.
    pub fn kill_child(&mut self, subcommand: &str) -> Result<()> {
        let pid = self.plane(subcommand)?;
        process::signal(pid, Signal::KILL)?;
        self.killed_planes += 1;
        wait::until("the end of a killed process", NODE_PATIENCE, || Ok((!process::is_alive(pid)).then_some(())))
    }

    /// Sends SIGTERM, and returns at once.
    pub fn begin_stop(&self) -> Result<()> {
        self.process.iter().try_for_each(|running| process::signal(running.id(), Signal::TERM))
    }

    pub fn wait_for_end(&mut self) -> Result<()> {
        if let Some(running) = &mut self.process {
            wait::until("the end of a node", NODE_PATIENCE, || running.ended())?;
        }
        self.process = None;
        Ok(())
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn stop(&mut self) -> Result<()> {
        self.begin_stop()?;
        self.wait_for_end()
    }

    /// Stops the node cleanly, and waits until it is ready again.
    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.launch()?;
        self.wait_until_ready()
    }

    pub fn logged(&self) -> Result<String> {
        Ok(fs::read_to_string(self.folder.join("log"))?)
    }

    pub fn ensure_no_crash(&self) -> Result<()> {
        let log = self.logged()?;
        let ends = log.lines().filter(|line| CRASH_LINES.iter().any(|words| line.contains(words)));
        let (kills, others): (Vec<&str>, Vec<&str>) = ends.partition(|line| line.contains("signal=9"));
        let crash = others.first().or(kills.get(self.killed_planes));
        crash.map_or(Ok(()), |line| Err(format!("node {} has logged: {line}", self.id).into()))
    }

    pub fn log_tail(&self) -> String {
        format!("--- node {} ({:?})\n{}\n", self.id, self.product, process::tail(&self.folder.join("log")))
    }

    /// The batches of a replica, such as `orders-0`. The node must not run.
    pub fn stored_batches(&self, partition: &str) -> Result<Vec<u8>> {
        if self.product == Product::Kafka {
            let files = fs::read_dir(self.data().join(partition))?.flatten().map(|entry| entry.path());
            let mut segments: Vec<_> = files.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
            segments.sort();
            return Ok(segments.iter().map(fs::read).collect::<std::io::Result<Vec<_>>>()?.concat());
        }
        let file = self.folder.join("exported.log");
        let mut command = self.pollux("export")?;
        command.arg(self.data()).arg(partition).arg(&file);
        need(process::run(command, "export", b"", NODE_PATIENCE)?, "pollux export")?;
        let batches = fs::read(&file)?;
        fs::remove_file(file)?;
        Ok(batches)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The children of a killed supervisor would take their time for a clean stop. The node may have ended already.
        if self.process.as_mut().is_some_and(|running| matches!(running.ended(), Ok(None))) {
            let _ = self.kill();
        }
    }
}
