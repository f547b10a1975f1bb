//! What nodes of Apache Kafka and Pollux have in common: start, stop, kill and settings.

use crate::error::Result;
use crate::secured_run::{SecuredRun, texts_of};
use crate::wiring::WiringOptions;
use base::SortedMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// The default deadline of the tests for one call.
pub const NODE_PATIENCE: Duration = Duration::from_secs(60);

/// Settings for both brokers. They make responses comparable and avoid long waits.
pub fn common_settings() -> SortedMap<String, String> {
    let settings = [
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "8"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "8"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "200"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        // The records of the tests have old timestamps, so retention by time is off.
        ("log.retention.ms", "-1"),
        ("log.retention.check.interval.ms", "500"),
        ("log.initial.task.delay.ms", "500"),
    ];
    let mut texts = texts_of(&settings);
    texts.extend(SecuredRun::of_program().into_iter().flat_map(SecuredRun::node_settings));
    texts
}

/// The processes of a node to kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessesToKill {
    Dataplane,
    ControlPlane,
    /// All processes of the node.
    Everything,
    /// No process of the node, but its NVMe target has a fault. The fault ends after this time, or else when the data
    /// plane has ended.
    Target(TargetFault, Option<Duration>),
}

/// What can go wrong with a target of NVMe over TCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetFault {
    Death,
    /// The target removes the namespace.
    Removal,
    /// The whole target stands still.
    Stall,
    /// Each write takes this long.
    SlowWrites(Duration),
}

/// What the settings of a node of Pollux are added to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BaseSettings {
    /// A file with the built-in configuration of this source tree.
    #[default]
    Laptop,
    /// An empty file, so that the defaults of a server hold.
    Server,
    /// No file, so that the configuration that is built into the executable holds. The node gets no Kafka settings.
    BuiltIn,
}

/// Options for a node of either kind.
#[derive(Clone, Debug, Default)]
pub struct BrokerOptions {
    /// Kafka settings in addition to the common ones.
    pub settings: SortedMap<String, String>,
    /// Words before the command, for example `taskset -c 0`.
    pub prefix: Vec<String>,
    /// JVM options for Apache Kafka. By default, the options give a short start time.
    pub jvm_options: Option<Vec<String>>,
    /// The executable of Pollux. By default it is that of `subject::program`.
    pub program: Option<PathBuf>,
    /// Settings of Pollux as `KEY=VALUE`. A later one replaces an earlier one.
    pub own: Vec<String>,
    pub base_settings: BaseSettings,
    /// The port of a second listener with the name OTHER.
    pub second_listener: Option<u16>,
    /// The port of the listener CONTROLLER. Pollux has that listener only together with a second one.
    pub controller_listener: Option<u16>,
    /// The data directory of Pollux. By default it is in a temporary folder.
    pub data: Option<PathBuf>,
    /// The number of log directories. By default, the data directory is the only one.
    pub drives: Option<usize>,
    /// Pollux stores its records on an NVMe target of its own.
    pub nvme_tcp: bool,
    /// The link between Pollux and its clients. By default it is what `--over` says, or else the loopback interface.
    pub wiring: Option<WiringOptions>,
}

/// The listeners of a node with two, without encryption.
pub const PROTOCOLS: (&str, &str) =
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT");

pub trait BrokerProcess {
    /// `kafka` or `pollux`.
    fn name(&self) -> &'static str;
    fn address(&self) -> SocketAddr;
    /// The entries of `log.dirs`.
    fn log_dirs(&self) -> Vec<PathBuf>;
    /// The address that the node sees its clients come from.
    fn clients_address(&self) -> IpAddr {
        Ipv4Addr::LOCALHOST.into()
    }
    /// Whether the node runs its own TCP.
    fn has_port(&self) -> bool {
        false
    }
    /// Open client connections that have no file descriptor, because they use a port.
    fn connections_on_ports(&self) -> Result<usize> {
        Ok(0)
    }
    /// All metrics of Pollux, in the text format of Prometheus.
    fn metrics_page(&self) -> Result<String> {
        Err(format!("{} has no metrics", self.name()).into())
    }
    /// The sum of a metric of Pollux over all its labels.
    fn metric(&self, name: &str) -> Result<f64> {
        Err(format!("{} has no metric {name}", self.name()).into())
    }
    /// Starts the node and returns at once.
    fn launch(&mut self) -> Result<()>;
    /// Waits until the node serves clients. Returns an error if the node ends.
    fn wait_until_ready(&mut self) -> Result<()>;
    /// Starts the node and waits until clients are served.
    fn start(&mut self) -> Result<()> {
        self.launch()?;
        self.wait_until_ready()
    }
    /// Stops the node with SIGTERM. This and a kill of all processes give the verdict of `NodeProcess`.
    fn stop(&mut self) -> Result<()>;
    /// Kills processes with SIGKILL. Other processes continue, and a supervisor may restart the killed one.
    fn kill(&mut self, victim: ProcessesToKill) -> Result<()>;
    /// Kills the NVMe target of the drive with this index, if the drive has one.
    fn kill_target_of(&mut self, _drive: usize) -> Result<()> {
        Ok(())
    }
    /// The verdict so far. A long test calls this to fail early.
    fn ensure_no_crash(&self) -> Result<()>;
    /// The ids of all processes of the node.
    fn pids(&self) -> Result<Vec<u32>>;
    /// The last lines of the log.
    fn log_tail(&self) -> String;
    /// Starts another node of the same kind with these options.
    fn another(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>>;
}
