//! Starts Pollux: `pollux start` and its two child processes.

use super::broker::PROTOCOLS;
use super::log_dirs;
use super::overrides::last_of_each;
use crate::cluster::Product;
use crate::error::Result;
use crate::metric;
use crate::nvme_target::{NvmeTarget, TargetOptions};
use crate::process::{self, need, prefixed};
use crate::wait;
use crate::wiring::{Wiring, WiringOptions};
use crate::{
    BaseSettings, BrokerOptions, BrokerProcess, EXIT_DEVICE_LOST, EXIT_FAILURE, NODE_PATIENCE, NodeProcess,
    ProcessesToKill, TargetFault, common_settings, free_ports, scratch_folder,
};
use base::SortedMap;
use settings::{Cores, NodeConfig};
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

pub struct Pollux {
    /// The first field, so that the node ends before its folder does.
    process: Option<NodeProcess>,
    scratch: tempfile::TempDir,
    address: SocketAddr,
    prefix: Vec<String>,
    own: Vec<String>,
    program: PathBuf,
    base_settings: BaseSettings,
    /// The node has one listener, which is named on the command line. Several listeners are in the settings.
    listens: bool,
    /// The settings of Pollux, which `another` uses again.
    wished: Vec<String>,
    data: PathBuf,
    log_dirs: Vec<PathBuf>,
    /// One for each drive, or none.
    targets: Vec<NvmeTarget>,
    wiring: Option<Wiring>,
    metrics_port: u16,
}

/// The executable: POLLUX_BIN, or `pollux` beside this program.
pub fn program() -> Result<PathBuf> {
    if let Some(named) = std::env::var_os("POLLUX_BIN") {
        return executable(named.as_ref()).map_err(|error| format!("POLLUX_BIN: {error}").into());
    }
    let own = std::env::current_exe()?;
    let beside = own.with_file_name("pollux");
    if beside.is_file() {
        return Ok(beside);
    }
    Err(format!("no executable at {}: build it (cargo build -p pollux) or name it in POLLUX_BIN", beside.display())
        .into())
}

/// Returns the absolute path of an executable.
pub(crate) fn executable(path: &Path) -> Result<PathBuf> {
    if path.is_file() { Ok(path.canonicalize()?) } else { Err(format!("{} is no file", path.display()).into()) }
}

impl Pollux {
    /// Starts a new node, which formats its data by itself.
    pub fn start_new(options: &BrokerOptions) -> Result<Pollux> {
        let mut pollux = Pollux::prepare(options)?;
        pollux.start()?;
        Ok(pollux)
    }

    /// Makes a new node without starting it.
    pub fn prepare(options: &BrokerOptions) -> Result<Pollux> {
        let scratch = scratch_folder("pollux")?;
        let ports = free_ports(2)?;
        let (port, metrics) = (ports[0], ports[1]);
        let wished = last_of_each(&options.own);
        let wire = |wiring| Wiring::new(wiring, data_cores(&wished)?);
        let wiring = options.wiring.or_else(WiringOptions::of_program).map(wire).transpose()?;
        let host = wiring.as_ref().map_or(Ipv4Addr::LOCALHOST, |wiring| wiring.node().address);
        let (mut prefix, mut own) = (options.prefix.clone(), vec![format!("metrics=\"127.0.0.1:{metrics}\"")]);
        if let Some(wiring) = &wiring {
            prefix.splice(..0, wiring.node().namespace.prefix());
            own.extend(wiring.settings(options.second_listener.map_or(&["PLAINTEXT"], |_| &["PLAINTEXT", "OTHER"])));
        }
        let mut settings = common_settings();
        let data = options.data.clone().unwrap_or_else(|| scratch.path().join("data"));
        let log_dirs = log_dirs::paths(&data, options.drives.unwrap_or(1));
        if log_dirs.len() > 1 {
            settings.extend(log_dirs::settings(&data, &log_dirs));
        }
        settings.extend(options.settings.clone());
        if let Some(second) = options.second_listener {
            let mut listeners = format!("PLAINTEXT://{host}:{port},OTHER://{host}:{second}");
            listeners.extend(options.controller_listener.map(|port| format!(",CONTROLLER://{host}:{port}")));
            // The settings may name further listeners.
            listeners.extend(settings.get("listeners").map(|further| format!(",{further}")));
            settings.insert("listeners".to_owned(), listeners);
            settings.entry(PROTOCOLS.0.to_owned()).or_insert_with(|| PROTOCOLS.1.to_owned());
        }
        write_settings(scratch.path(), options.base_settings, &settings, options.second_listener.is_none())?;
        let mut pollux = Pollux {
            scratch,
            address: SocketAddr::from((host, port)),
            process: None,
            prefix,
            own: [own, wished.clone()].concat(),
            program: options.program.as_deref().map_or_else(program, executable)?,
            base_settings: options.base_settings,
            listens: options.second_listener.is_none(),
            wished,
            data,
            log_dirs,
            targets: Vec::new(),
            wiring,
            metrics_port: metrics,
        };
        if options.nvme_tcp {
            // `data.size` limits only a file, so the target must have that size.
            let size = NodeConfig::laptop(&pollux.wished)?.data.size;
            let usual = TargetOptions::default();
            let options = TargetOptions { bytes: size.unwrap_or(usual.bytes), ..usual };
            match pollux.log_dirs.len() {
                1 => pollux.format_on(NvmeTarget::start_new(options)?)?,
                _ => pollux.format_on_several(options)?,
            }
        }
        Ok(pollux)
    }

    /// Gives a new node its NVMe target.
    pub fn format_on(&mut self, target: NvmeTarget) -> Result<()> {
        self.own.push(format!("device=\"{}\"", target.transport_id()));
        self.targets.push(target);
        self.format(&[])
    }

    /// Each log directory names its own target in its file `device`.
    fn format_on_several(&mut self, options: TargetOptions) -> Result<()> {
        for folder in &self.log_dirs {
            let target = NvmeTarget::start_new(options)?;
            std::fs::create_dir_all(folder)?;
            std::fs::write(folder.join("device"), target.transport_id())?;
            self.targets.push(target);
        }
        self.format(&[])
    }

    /// Runs `pollux format` with these further arguments.
    pub fn format(&self, arguments: &[&str]) -> Result<()> {
        let mut command = self.command("format");
        command.args(arguments);
        need(process::run(command, "pollux format", b"", NODE_PATIENCE)?, "pollux format").map(drop)
    }

    pub fn running(&self) -> Result<&NodeProcess> {
        Ok(self.process.as_ref().ok_or("the node was not launched")?)
    }

    pub fn target(&mut self) -> Result<&mut NvmeTarget> {
        Ok(self.targets.first_mut().ok_or("the node has no NVMe target")?)
    }

    fn disturb_target(&mut self, fault: TargetFault, time: Option<Duration>) -> Result<()> {
        let (dataplane, began) = (self.dataplane()?, Instant::now());
        // A target that is about to go may also answer with an ordinary error.
        self.running()?.allow_restarts("dataplane", &[EXIT_DEVICE_LOST, EXIT_FAILURE]);
        self.target()?.begin(fault)?;
        let is_over = || time.map_or_else(|| !process::is_alive(dataplane), |time| began.elapsed() >= time);
        wait::until("the data plane to give up its device", NODE_PATIENCE, || Ok(is_over().then_some(())))?;
        self.target()?.end(fault)
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = prefixed(&self.prefix, self.program.as_os_str());
        command.arg(subcommand);
        if self.log_dirs.len() == 1 {
            command.arg("--data").arg(&self.data);
        }
        if self.base_settings != BaseSettings::BuiltIn {
            command.arg("--config").arg(self.scratch.path().join("pollux.toml"));
        }
        if !self.own.iter().any(|setting| setting.starts_with("node.id=")) {
            command.args(["--set", "node.id=1"]);
        }
        if self.listens {
            command.args(["--listen", &self.address.to_string()]);
        }
        for setting in &self.own {
            command.args(["--set", setting]);
        }
        command
    }

    /// The link to the clients. None if they use the loopback interface.
    pub fn wiring(&self) -> Option<&Wiring> {
        self.wiring.as_ref()
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// The whole log.
    pub fn logged(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.log())?)
    }

    fn log(&self) -> PathBuf {
        self.scratch.path().join("log")
    }

    /// The id of the supervisor's process.
    pub fn supervisor(&self) -> Result<u32> {
        Ok(self.running()?.id())
    }

    /// The id of the data plane's process.
    pub fn dataplane(&self) -> Result<u32> {
        self.running()?.child("dataplane")
    }
}

/// The largest number of data cores that a node with these settings has.
fn data_cores(own: &[String]) -> Result<usize> {
    let cores: Vec<String> = own.iter().filter(|setting| setting.contains("cores=")).cloned().collect();
    Ok(match NodeConfig::laptop(&cores)?.node.cores {
        Cores::Auto => std::thread::available_parallelism()?.get().saturating_sub(1).max(1),
        Cores::Count(count) => count.into(),
        Cores::Cpus(cpus) => cpus.len(),
    })
}

/// The built-in configuration, to which the settings of the test are added.
const BUILT_IN: &str = include_str!("laptop.toml");

fn write_settings(
    folder: &Path,
    base: BaseSettings,
    settings: &SortedMap<String, String>,
    listens: bool,
) -> Result<()> {
    const KAFKA: &str = "[kafka]\n";
    let ours = match base {
        BaseSettings::Laptop => BUILT_IN.split_once(KAFKA).map_or(BUILT_IN, |(ours, _)| ours),
        BaseSettings::Server => "",
        BaseSettings::BuiltIn => return Ok(()),
    };
    // This `listen` and a list of listeners exclude each other.
    let kept = ours.lines().filter(|line| listens || !line.starts_with("listen ="));
    let mut text = kept.fold(String::new(), |text, line| text + line + "\n") + KAFKA;
    for (name, value) in settings {
        // Numbers and booleans are written without quotes.
        let plain = value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok();
        // Writing to a string cannot fail.
        let _ = if plain { writeln!(text, "\"{name}\" = {value}") } else { writeln!(text, "\"{name}\" = \"{value}\"") };
    }
    Ok(std::fs::write(folder.join("pollux.toml"), text)?)
}

impl BrokerProcess for Pollux {
    fn name(&self) -> &'static str {
        "pollux"
    }

    fn address(&self) -> SocketAddr {
        self.address
    }

    fn log_dirs(&self) -> Vec<PathBuf> {
        self.log_dirs.clone()
    }

    fn clients_address(&self) -> IpAddr {
        self.wiring.as_ref().map_or(Ipv4Addr::LOCALHOST, |wiring| wiring.clients().address).into()
    }

    fn has_port(&self) -> bool {
        self.wiring.as_ref().is_some_and(Wiring::is_port)
    }

    fn connections_on_ports(&self) -> Result<usize> {
        if self.has_port() { Ok(self.metric("pollux_connections")? as usize) } else { Ok(0) }
    }

    fn metrics_page(&self) -> Result<String> {
        let address = (Ipv4Addr::LOCALHOST, self.metrics_port);
        let stream = match &self.wiring {
            Some(wiring) => wiring.node().namespace.inside(|| Ok(TcpStream::connect(address)?))?,
            None => TcpStream::connect(address)?,
        };
        metric::page(stream)
    }

    fn metric(&self, name: &str) -> Result<f64> {
        metric::sum_in(&self.metrics_page()?, name)
    }

    fn launch(&mut self) -> Result<()> {
        self.process = Some(NodeProcess::launch(&mut self.command("start"), Product::Pollux, &self.log())?);
        Ok(())
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        self.process.as_mut().ok_or("the node was not launched")?.wait_until_ready(self.address)
    }

    fn stop(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.stop().map(|_| ()))
    }

    fn kill(&mut self, victim: ProcessesToKill) -> Result<()> {
        match victim {
            ProcessesToKill::Everything => {
                self.process.take().ok_or("the node was not launched")?.kill_and_return_early().map(drop)
            }
            ProcessesToKill::Dataplane => self.running()?.kill_child("dataplane").map(drop),
            ProcessesToKill::ControlPlane => self.running()?.kill_child("controlplane").map(drop),
            ProcessesToKill::Target(fault, time) => self.disturb_target(fault, time),
        }
    }

    fn ensure_no_crash(&self) -> Result<()> {
        self.process.iter().try_for_each(NodeProcess::ensure_no_crash)
    }

    fn kill_target_of(&mut self, drive: usize) -> Result<()> {
        self.targets.get_mut(drive).map_or(Ok(()), |target| target.begin(TargetFault::Death))
    }

    fn pids(&self) -> Result<Vec<u32>> {
        self.process.as_ref().map_or(Ok(Vec::new()), NodeProcess::pids)
    }

    fn log_tail(&self) -> String {
        process::tail(&self.log())
    }

    fn another(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        let own = [self.wished.clone(), options.own.clone()].concat();
        Ok(Box::new(Pollux::start_new(&BrokerOptions { own, nvme_tcp: !self.targets.is_empty(), ..options.clone() })?))
    }
}
