//! Starts Apache Kafka from its published jars: one process that is broker and controller.

use super::broker::PROTOCOLS;
use super::log_dirs;
use crate::cluster::Product;
use crate::error::Result;
use crate::java;
use crate::process::{self, need};
use crate::{BrokerOptions, BrokerProcess, NodeProcess, ProcessesToKill, common_settings, free_ports, scratch_folder};
use base::SortedMap;
use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

const FORMATTING: Duration = Duration::from_secs(60);
/// The feature levels that Pollux has. With other levels, some responses would differ.
const FEATURES: [&str; 6] = [
    "metadata.version=33",
    "eligible.leader.replicas.version=1",
    "group.version=1",
    "transaction.version=2",
    "share.version=2",
    "streams.version=1",
];

pub struct Kafka {
    /// The first field, so that the node ends before its folder does.
    process: Option<NodeProcess>,
    scratch: tempfile::TempDir,
    address: SocketAddr,
    /// Words before `java`, for example `taskset -c 0`.
    prefix: Vec<String>,
    jvm_options: Vec<String>,
    log_dirs: Vec<PathBuf>,
}

impl Kafka {
    /// Formats a new node and starts it.
    pub fn start_new(options: &BrokerOptions) -> Result<Kafka> {
        let mut kafka = Kafka::prepare(options)?;
        kafka.start()?;
        Ok(kafka)
    }

    /// Makes a new node without starting it.
    pub fn prepare(options: &BrokerOptions) -> Result<Kafka> {
        let scratch = scratch_folder("kafka")?;
        let ports = free_ports(2)?;
        let port = ports[0];
        let controller = options.controller_listener.unwrap_or(ports[1]);
        let mut settings = common_settings();
        let data = scratch.path().join("data");
        let log_dirs = log_dirs::paths(&data, options.drives.unwrap_or(1));
        settings.extend(log_dirs::settings(&data, &log_dirs));
        settings.extend(options.settings.clone());
        write_settings(scratch.path(), (port, controller, options.second_listener), &settings)?;
        let jvm_options = options.jvm_options.clone().unwrap_or_else(java::quick_options);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let kafka = Kafka { scratch, address, process: None, prefix: options.prefix.clone(), jvm_options, log_dirs };
        kafka.format()?;
        Ok(kafka)
    }

    fn format(&self) -> Result<()> {
        let mut command = java::java(&java::quick_options(), &[])?;
        command.args(["kafka.tools.StorageTool", "format", "--standalone", "-t", "cG9sbHV4LXRlc3QtMDAwMA", "-c"]);
        command.arg(self.settings_path());
        for feature in FEATURES {
            command.args(["--feature", feature]);
        }
        need(process::run(command, "kafka-storage", b"", FORMATTING)?, "kafka-storage").map(drop)
    }

    /// The directory of the metadata. With one drive, it is also the log directory.
    pub fn data(&self) -> PathBuf {
        self.scratch.path().join("data")
    }

    fn settings_path(&self) -> PathBuf {
        self.scratch.path().join("server.properties")
    }

    fn log(&self) -> PathBuf {
        self.scratch.path().join("log")
    }
}

fn write_settings(
    folder: &Path,
    (port, controller, second): (u16, u16, Option<u16>),
    common: &SortedMap<String, String>,
) -> Result<()> {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = writeln!(text, "process.roles=broker,controller\nnode.id=1");
    let _ = writeln!(text, "controller.quorum.bootstrap.servers=127.0.0.1:{controller}");
    let _ = write!(text, "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let _ = match second {
        Some(second) => writeln!(text, ",OTHER://127.0.0.1:{second}\n{}={}", PROTOCOLS.0, PROTOCOLS.1),
        None => writeln!(text),
    };
    let _ = writeln!(text, "controller.listener.names=CONTROLLER");
    for (name, value) in common {
        let _ = writeln!(text, "{name}={value}");
    }
    Ok(std::fs::write(folder.join("server.properties"), text)?)
}

impl BrokerProcess for Kafka {
    fn name(&self) -> &'static str {
        "kafka"
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn log_dirs(&self) -> Vec<PathBuf> {
        self.log_dirs.clone()
    }

    fn launch(&mut self) -> Result<()> {
        let mut command = java::java(&self.jvm_options, &self.prefix)?;
        command.arg("kafka.Kafka").arg(self.settings_path());
        self.process = Some(NodeProcess::launch(&mut command, Product::Kafka, &self.log())?);
        Ok(())
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        self.process.as_mut().ok_or("the node was not launched")?.wait_until_ready(self.address)
    }

    fn stop(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.stop().map(|_| ()))
    }

    fn kill(&mut self, _: ProcessesToKill) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill())
    }

    fn ensure_no_crash(&self) -> Result<()> {
        self.process.iter().try_for_each(NodeProcess::ensure_no_crash)
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.process.iter().map(NodeProcess::id).collect())
    }

    fn log_tail(&self) -> String {
        process::tail(&self.log())
    }

    fn another(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        Ok(Box::new(Kafka::start_new(options)?))
    }
}
