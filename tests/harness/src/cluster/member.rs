//! One node of a cluster. Pollux and Apache Kafka read the same `server.properties`.

use super::drives::{DriveKind, Drives};
use super::plan::{Product, Release};
use crate::node::log_dirs;
use crate::process::{self, need, prefixed};
use crate::usage::PausedProcesses;
use crate::{
    EXIT_DEVICE_LOST, EXIT_FAILURE, NODE_PATIENCE, NodeProcess, ProcessesToKill, Result, TargetFault, java, subject,
    wait,
};
use rustix::process::Signal;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;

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
    /// The entries of `log.dirs`. A single one is `data`.
    pub log_dirs: Vec<PathBuf>,
    /// Words before the command.
    pub prefix: Vec<String>,
    pub jvm_options: Vec<String>,
    pub process: Option<NodeProcess>,
    /// They end after the node.
    pub drives: Drives,
}

impl Member {
    pub fn settings_path(&self) -> PathBuf {
        self.folder.join("server.properties")
    }

    /// The directory of the metadata.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// For each drive of a node of Pollux, the file with its records, which may lie behind an NVMe controller.
    pub fn namespace_files(&self) -> Vec<PathBuf> {
        self.drives.images().unwrap_or_else(|| self.log_dirs.iter().map(|path| path.join("namespace")).collect())
    }

    /// That of the first drive.
    pub fn namespace_file(&self) -> PathBuf {
        self.namespace_files().remove(0)
    }

    pub fn has_target(&self) -> bool {
        self.drives.kind() == DriveKind::NvmeTcp
    }

    fn executable(&self) -> Result<PathBuf> {
        self.program.clone().map_or_else(subject::program, Ok)
    }

    pub fn pollux(&self, subcommand: &str) -> Result<Command> {
        let mut command = prefixed(&self.prefix, self.executable()?.as_os_str());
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
        let mut lines = vec![format!("node.id={}", self.id)];
        lines.extend(
            log_dirs::settings(&self.data(), &self.log_dirs).iter().map(|(name, value)| format!("{name}={value}")),
        );
        lines.extend_from_slice(settings);
        Ok(fs::write(self.settings_path(), lines.join("\n") + "\n")?)
    }

    /// Formats with the default features. `flags` say who the voters are.
    pub fn format(&self, flags: &[String]) -> Result<()> {
        if let Some(guest) = self.drives.guest() {
            return guest
                .install(&self.executable()?, &[&[format!("--cluster-id={}", self.cluster_id)], flags].concat());
        }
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

    /// Starts the node and its targets unless they run or are broken, and does not wait for the node.
    pub fn launch(&mut self) -> Result<()> {
        self.drives.start_targets()?;
        if self.process.is_some() {
            return Ok(());
        }
        let mut command = self.start_command()?;
        self.process = Some(NodeProcess::launch(&mut command, self.product, &self.folder.join("log"))?);
        Ok(())
    }

    fn start_command(&self) -> Result<Command> {
        if let Some(guest) = self.drives.guest() {
            let listeners = Vec::from_iter(self.controller.into_iter().chain([self.address]));
            return guest.command(&self.prefix, &listeners, self.drives.broken());
        }
        let (mut command, before_settings) = match self.product {
            Product::Pollux => (self.pollux("start")?, "--config"),
            Product::Kafka => (self.java(&self.jvm_options)?, "kafka.Kafka"),
        };
        command.arg(before_settings).arg(self.settings_path());
        Ok(command)
    }

    pub fn wait_until_ready(&mut self) -> Result<()> {
        let running = self.process.as_mut().ok_or("the node was not launched")?;
        if self.drives.kind() == DriveKind::Guest {
            // QEMU accepts connections before the guest does, and then lets them wait.
            running.wait_for("the guest", 5 * NODE_PATIENCE, || running.logged().ok()?.find("listening"))?;
        }
        let Some(controller) = self.controller.filter(|_| !self.is_broker) else {
            return running.wait_until_ready(self.address);
        };
        running.wait_for("a controller to listen", NODE_PATIENCE, || TcpStream::connect(controller).ok().map(drop))
    }

    pub fn running(&self) -> Result<&NodeProcess> {
        Ok(self.process.as_ref().ok_or("the node was not launched")?)
    }

    /// The process that was started comes first.
    pub fn pids(&self) -> Result<Vec<u32>> {
        self.process.as_ref().map_or(Ok(Vec::new()), NodeProcess::pids)
    }

    pub fn dataplane(&self) -> Result<u32> {
        self.running()?.child("dataplane")
    }

    /// Halts all processes, so that none of them reacts to the death of another.
    pub fn freeze(&self) -> Result<()> {
        self.process.iter().try_for_each(NodeProcess::freeze)
    }

    /// Halts all processes until the result is dropped.
    pub fn pause(&self) -> Result<PausedProcesses> {
        self.running()?.pause()
    }

    /// Kills all processes with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.freeze()?;
        self.process.take().map_or(Ok(()), |mut running| running.kill())
    }

    /// Sends SIGKILL. If only the control plane or the data plane dies, the supervisor restarts it.
    pub fn kill_processes(&mut self, which: ProcessesToKill) -> Result<()> {
        match which {
            ProcessesToKill::Everything => self.kill(),
            ProcessesToKill::ControlPlane => self.kill_child("controlplane"),
            ProcessesToKill::Dataplane => self.kill_child("dataplane"),
            ProcessesToKill::Target(..) => Err("call `kill_target` instead".into()),
        }
    }

    /// Kills the NVMe target, and waits until the data plane has given it up. `launch` starts it again.
    pub fn kill_target(&mut self) -> Result<()> {
        let dataplane = self.dataplane()?;
        // A target that is about to go may also answer with an ordinary error.
        self.running()?.allow_restarts("dataplane", &[EXIT_DEVICE_LOST, EXIT_FAILURE]);
        self.drives.only_target()?.begin(TargetFault::Death)?;
        wait::until("the data plane to give up its device", NODE_PATIENCE, || {
            Ok((!process::is_alive(dataplane)).then_some(()))
        })
    }

    /// Kills the node, and gives it an empty drive with `pollux replace-device`. It must have an NVMe target.
    pub fn replace_target(&mut self) -> Result<()> {
        self.kill()?;
        self.drives.only_target()?.replace_drive()?;
        let mut command = self.pollux("replace-device")?;
        command.arg("--config").arg(self.settings_path());
        need(process::run(command, "replace-device", b"", NODE_PATIENCE)?, "pollux replace-device").map(drop)
    }

    /// Sends SIGKILL to the supervised process with this subcommand.
    pub fn kill_child(&mut self, subcommand: &str) -> Result<()> {
        let pid = self.running()?.kill_child(subcommand)?;
        wait::until("the end of a killed process", NODE_PATIENCE, || Ok((!process::is_alive(pid)).then_some(())))
    }

    /// Sends SIGTERM, and returns at once.
    pub fn begin_stop(&self) -> Result<()> {
        self.process.iter().try_for_each(|running| running.begin_stop(Signal::TERM))
    }

    pub fn wait_for_end(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut running| running.wait_for_end().map(drop))
    }

    /// Waits until the node ends by itself with an error, and returns its exit code.
    pub fn wait_for_failure(&mut self) -> Result<i32> {
        self.process.take().ok_or("the node was not launched")?.wait_for_failure()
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
        self.process.iter().try_for_each(NodeProcess::ensure_no_crash)
    }

    pub fn log_tail(&self) -> String {
        format!("--- node {} ({:?})\n{}\n", self.id, self.product, process::tail(&self.folder.join("log")))
    }

    /// The batches of a replica, such as `orders-0`. The node must not run.
    pub fn stored_batches(&self, partition: &str) -> Result<Vec<u8>> {
        if self.product == Product::Kafka {
            let folder = self.log_dirs.iter().map(|path| path.join(partition)).find(|folder| folder.exists());
            let files = fs::read_dir(folder.ok_or_else(|| format!("no log directory has {partition}"))?)?
                .flatten()
                .map(|entry| entry.path());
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
