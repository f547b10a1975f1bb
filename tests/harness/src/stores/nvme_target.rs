//! Runs SPDK's own target for NVMe over TCP, on loopback. It needs neither root nor hugepages.
//!
//! The namespace is an AIO bdev on a file in /dev/shm, with a fixed UUID. So it outlives the target.

use crate::error::Result;
use crate::memory_file::MemoryFile;
use crate::process::{self, Process, prefixed};
use crate::wait;
use crate::{NODE_PATIENCE, TargetFault, free_ports, scratch_folder};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PROGRAM: &str = "nvmf_tgt";
const SUBSYSTEM: &str = "nqn.2016-06.io.spdk:pollux";
/// The UUID of a namespace ends with the port of its target.
const UUID_START: &str = "706f6c6c-7578-4000-8000-";

#[derive(Clone, Copy, Debug)]
pub struct TargetOptions {
    pub bytes: u64,
    pub sector_bytes: u32,
    /// The target polls all the time, as in production. Otherwise it sleeps while it has no work.
    pub polls: bool,
    /// Allows `TargetFault::SlowWrites`. It needs a target that polls.
    pub delays: bool,
    /// Write the whole file before the target starts, so that no later write waits for a new page.
    pub is_filled: bool,
}

impl Default for TargetOptions {
    fn default() -> TargetOptions {
        TargetOptions { bytes: 8 << 30, sector_bytes: 4096, polls: false, delays: false, is_filled: false }
    }
}

pub struct NvmeTarget {
    options: TargetOptions,
    /// Words before the command.
    prefix: Vec<String>,
    process: Option<Process>,
    scratch: tempfile::TempDir,
    file: MemoryFile,
    port: u16,
}

impl NvmeTarget {
    /// The target runs on this CPU. The data cores of a node begin with the last one.
    pub const CPU: usize = 0;

    /// Returns whether a test can use a target, and otherwise prints that it is skipped. `has_feature` tells whether the
    /// test was built with the feature `spdk`.
    pub fn is_usable(has_feature: bool) -> bool {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let is_usable = has_feature && std::env::split_paths(&path).any(|folder| folder.join(PROGRAM).exists());
        if !is_usable {
            println!("skipped: a test over NVMe/TCP needs the feature spdk, and {PROGRAM} on the PATH");
        }
        is_usable
    }

    /// Starts a target with an empty namespace.
    pub fn start_new(options: TargetOptions) -> Result<NvmeTarget> {
        NvmeTarget::start_behind(Vec::new(), options)
    }

    /// The same with these words before the command, for example to enter the network namespace of a node.
    pub(crate) fn start_behind(prefix: Vec<String>, options: TargetOptions) -> Result<NvmeTarget> {
        let scratch = scratch_folder("target")?;
        let port = free_ports(1)?[0];
        let file = MemoryFile::new(options.bytes)?;
        if options.is_filled {
            file.fill()?;
        }
        let mut target = NvmeTarget { options, prefix, process: None, scratch, file, port };
        target.start()?;
        Ok(target)
    }

    /// The value for `data.device`.
    pub fn transport_id(&self) -> String {
        self.transport_id_of(1)
    }

    fn transport_id_of(&self, namespace: u32) -> String {
        format!("trtype:TCP adrfam:IPv4 traddr:127.0.0.1 trsvcid:{} subnqn:{SUBSYSTEM} ns:{namespace}", self.port)
    }

    /// Adds a namespace of 1 MiB in the target's memory, and returns its transport id.
    pub fn add_small_namespace(&self, id: u32) -> Result<String> {
        let name = format!("small{id}");
        self.call("bdev_malloc_create", json!({"name": name, "num_blocks": 256, "block_size": 4096}))?;
        self.call("nvmf_subsystem_add_ns", json!({"nqn": SUBSYSTEM, "namespace": {"nsid": id, "bdev_name": name}}))?;
        Ok(self.transport_id_of(id))
    }

    pub fn remove_namespace(&self, id: u32) -> Result<()> {
        self.call("nvmf_subsystem_remove_ns", json!({"nqn": SUBSYSTEM, "nsid": id}))
    }

    pub(crate) fn file(&self) -> &Path {
        self.file.path()
    }

    /// Starts the target again at the same address, with an empty namespace.
    pub(crate) fn replace_drive(&mut self) -> Result<()> {
        self.begin(TargetFault::Death)?;
        self.file = MemoryFile::new(self.options.bytes)?;
        self.start()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn begin(&mut self, fault: TargetFault) -> Result<()> {
        match fault {
            TargetFault::Death => self.process.take().map_or(Ok(()), |mut process| process.kill().map(drop)),
            TargetFault::Removal => self.remove_namespace(1),
            TargetFault::Stall => self.signal(Signal::STOP),
            TargetFault::SlowWrites(delay) => self.delay_writes(delay),
        }
    }

    /// Returns when the target serves its namespace again. Writes that were slowed down keep their delay.
    pub fn end(&mut self, fault: TargetFault) -> Result<()> {
        match fault {
            TargetFault::Death => self.start(),
            TargetFault::Removal => self.add_namespace(),
            TargetFault::Stall => self.signal(Signal::CONT),
            TargetFault::SlowWrites(_) => self.delay_writes(Duration::ZERO),
        }
    }

    fn start(&mut self) -> Result<()> {
        let mut command = prefixed(&self.prefix, PROGRAM.as_ref());
        command.args(["--no-huge", "--no-pci", "-s", "512", "--disable-cpumask-locks", "--num-trace-entries", "0"]);
        command.args(["-m", &format!("[{}]", NvmeTarget::CPU)]).arg("-r").arg(self.socket());
        command.args((!self.options.polls).then_some("--interrupt-mode")).env("RUNTIME_DIRECTORY", self.scratch.path());
        let mut process = Process::start(command, PROGRAM, &self.scratch.path().join("log"), false)?;
        wait::until("the target to start", NODE_PATIENCE, || match process.ended()? {
            Some(status) => Err(format!("{PROGRAM} ended with {status}:\n{}", process.tail()).into()),
            None => Ok(self.call("framework_wait_init", Value::Null).ok()),
        })?;
        self.process = Some(process);
        let (file, sector) = (self.file.path(), self.options.sector_bytes);
        let uuid = format!("{UUID_START}{:012}", self.port);
        let aio = json!({"name": "file", "filename": file, "block_size": sector, "uuid": uuid, "fallocate": true});
        self.call("bdev_aio_create", aio)?;
        if self.options.delays {
            let mut delay = json!({"name": "delay", "base_bdev_name": "file"});
            for name in ["avg_read_latency", "p99_read_latency", "avg_write_latency", "p99_write_latency"] {
                delay[name] = json!(0);
            }
            self.call("bdev_delay_create", delay)?;
        }
        self.call("nvmf_create_transport", json!({"trtype": "TCP"}))?;
        self.call("nvmf_create_subsystem", json!({"nqn": SUBSYSTEM, "allow_any_host": true}))?;
        self.add_namespace()?;
        let address =
            json!({"trtype": "TCP", "adrfam": "IPv4", "traddr": "127.0.0.1", "trsvcid": self.port.to_string()});
        self.call("nvmf_subsystem_add_listener", json!({"nqn": SUBSYSTEM, "listen_address": address}))
    }

    fn add_namespace(&self) -> Result<()> {
        let namespace = json!({"nsid": 1, "bdev_name": if self.options.delays { "delay" } else { "file" }});
        self.call("nvmf_subsystem_add_ns", json!({"nqn": SUBSYSTEM, "namespace": namespace}))
    }

    fn delay_writes(&self, delay: Duration) -> Result<()> {
        ["p99_write", "avg_write"].iter().try_for_each(|kind| {
            let latency =
                json!({"delay_bdev_name": "delay", "latency_type": kind, "latency_us": delay.as_micros() as u64});
            self.call("bdev_delay_update_latency", latency)
        })
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        process::signal(self.process.as_ref().ok_or("the target does not run")?.id(), signal)
    }

    fn socket(&self) -> PathBuf {
        self.scratch.path().join("rpc")
    }

    /// Calls a method of SPDK's JSON-RPC interface.
    fn call(&self, method: &str, parameters: Value) -> Result<()> {
        let mut socket = UnixStream::connect(self.socket())?;
        socket.set_read_timeout(Some(NODE_PATIENCE))?;
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters});
        socket.write_all(request.to_string().as_bytes())?;
        let mut line = String::new();
        BufReader::new(socket).read_line(&mut line)?;
        match serde_json::from_str::<Value>(&line) {
            Ok(answer) if answer.get("error").is_none() => Ok(()),
            _ => Err(format!("{method}: {line}\n{}", process::tail(&self.scratch.path().join("log"))).into()),
        }
    }
}
