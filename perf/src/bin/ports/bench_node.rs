//! A node that is measured. It stands still outside its windows, because a polling loop would disturb the other side.

use crate::clients;
use clap::Args;
use harness::network_namespace::NetworkNamespace;
use harness::subject::Pollux;
use harness::usage::PausedProcesses;
use harness::wiring::{LinkDriver, LinkEnd, Wiring, WiringOptions};
use harness::{BrokerOptions, BrokerProcess, Result, scratch_folder_in};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The data core has this CPU for itself.
pub const BROKER_CORE: usize = 1;
/// The clients share this CPU with the node's other threads, which are nearly idle.
pub const CLIENT_CORE: usize = 0;

/// The records lie in memory, and the large batches fit into the tail cache. So the network is what is measured.
const MEMORY_FOLDER: &str = "/dev/shm";
const SETTINGS: [&str; 3] = ["durability=cache", "size=1GiB", "tail_cache=128MiB"];

#[derive(Args)]
pub struct Setup {
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    pub pairs: u16,
    /// Milliseconds of each window
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(100..))]
    window: u64,
    /// The driver of the port. The scenario `tap` does not use it
    #[arg(long, value_enum, default_value = "af_packet")]
    pub driver: LinkDriver,
    #[arg(long, default_value_t = 1500)]
    pub mtu: u16,
    /// Connections that consume large batches
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub consumers: u16,
    /// SYN segments per second
    #[arg(long, default_value_t = 100_000)]
    pub flood_rate: u32,
    /// The executable that uses the kernel's TCP [default: POLLUX_BIN without a port]
    #[arg(long, value_name = "FILE")]
    kernel_build: Option<PathBuf>,
    /// The congestion control of the kernel's TCP. A port uses CUBIC, unless port.data.congestion_control is set
    #[arg(long, default_value = "cubic")]
    kernel_congestion_control: String,
    /// A setting as KEY=VALUE, for the nodes on a port
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.window)
    }
}

pub struct BenchNode {
    /// None only during a window.
    paused: Option<PausedProcesses>,
    node: Pollux,
    _data: tempfile::TempDir,
}

impl BenchNode {
    /// Starts a node with its topics. Its clients get a namespace of their own.
    pub fn start(setup: &Setup, driver: LinkDriver) -> Result<BenchNode> {
        NetworkNamespace::new()?.enter()?;
        let data = scratch_folder_in(Path::new(MEMORY_FOLDER), "ports")?;
        let is_kernel = driver == LinkDriver::Kernel;
        let mut own: Vec<String> = SETTINGS.map(str::to_owned).into();
        own.push(format!("cores=[{BROKER_CORE}]"));
        own.extend(setup.settings.iter().filter(|set| !(is_kernel && set.starts_with("port."))).cloned());
        let node = Pollux::start_new(&BrokerOptions {
            program: setup.kernel_build.clone().filter(|_| is_kernel),
            prefix: ["taskset", "-c", &format!("{CLIENT_CORE},{BROKER_CORE}")].map(str::to_owned).into(),
            own,
            settings: [("broker.session.timeout.ms".to_owned(), "3600000".to_owned())].into(),
            data: Some(data.path().join("data")),
            wiring: Some(WiringOptions { driver, mtu: setup.mtu }),
            ..BrokerOptions::default()
        })?;
        let mut started = BenchNode { paused: None, node, _data: data };
        if is_kernel {
            // Only the host may change its default, but each route can have its own.
            let (LinkEnd { namespace, interface, .. }, clients) = (started.wiring().node(), started.wiring().clients());
            let algorithm = &setup.kernel_congestion_control;
            namespace.run(&format!("ip route add {} dev {interface} congctl {algorithm}", clients.address))?;
        }
        started.awake(clients::prepare_topics)?;
        Ok(started)
    }

    pub fn wiring(&self) -> &Wiring {
        self.node.wiring().expect("it was started with a link")
    }

    /// Lets the node run while `clients` do, and moves the calling thread into their namespace.
    pub fn awake<T>(&mut self, clients: impl FnOnce(SocketAddr) -> Result<T>) -> Result<T> {
        self.wiring().clients().namespace.enter()?;
        let pids = self.node.pids()?;
        self.paused = None;
        let found = clients(self.node.address()).map_err(|fault| format!("{fault}\n{}", self.node.log_tail()))?;
        if self.node.pids()? != pids {
            return Err(format!("a process of the node has ended:\n{}", self.node.log_tail()).into());
        }
        self.paused = Some(PausedProcesses::begin(pids)?);
        Ok(found)
    }
}

/// What has arrived at one end of a link.
#[derive(Clone, Copy)]
pub struct Arrived {
    pub bytes: u64,
    pub frames: u64,
}

impl Arrived {
    pub fn at(end: &LinkEnd) -> Result<Arrived> {
        let table = end.namespace.inside(|| Ok(std::fs::read_to_string("/proc/thread-self/net/dev")?))?;
        let row = table.lines().find_map(|line| line.trim_start().strip_prefix(&end.interface)?.strip_prefix(':'));
        let mut numbers = row.unwrap_or_default().split_whitespace().map_while(|number| number.parse().ok());
        let (bytes, frames) = numbers.next().zip(numbers.next()).ok_or("/proc/net/dev lacks the interface")?;
        Ok(Arrived { bytes, frames })
    }
}
