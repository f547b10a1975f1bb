//! The arguments of the command line, and the configuration that they give a node.

use crate::cluster::initial_controller::InitialController;
use crate::cluster::marks::{ensure_knows_peers, expects_peers, unbound_server};
use crate::console::args::{ConsoleArgs, NodeConsoleArgs};
use crate::host::configure::args::ConfigureArgs;
use crate::host::container::{is_container, mounted_config};
use crate::host_paths::host_paths;
use crate::log_output::LogFormat;
use crate::manuals::COMPLETIONS_HELP;
use crate::namespace_tools::{CheckArgs, DumpArgs, ExportArgs, PartitionArgs, RepairArgs};
use crate::node_ids::ensure_same_cluster;
use crate::port_tools::{CaptureArgs, ConnectionsArgs};
use crate::quorum_recovery::args::RecoverQuorumArgs;
use crate::start_error::StartError;
use base::{DeviceName, SortedMap, Uuid};
use clap::{Args, Parser, Subcommand};
use commands::{Deferred, EverydayCommand};
use perf_tool::PerfCommand;
use settings::{
    ConfigFile, ConfigSources, DEFAULT_DATA_DIRECTORY, GivenClusterId, HostPaths, NodeConfig, PathContents,
    StoredDrives, read_settings_file,
};
use std::path::{Path, PathBuf};

/// A log broker that is compatible with Apache Kafka 4.4.
#[derive(Parser, Debug)]
#[command(name = "pollux", version, about, long_about = None, after_help = AFTER_HELP)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

const AFTER_HELP: &str = "\
First steps:
  pollux start                start a node on 127.0.0.1:9092 that stores its data in ./pollux-data
  pollux start --ephemeral    start a node for tests: it keeps its data in memory, and prints its address as JSON
  pollux start --nodes 3      start a cluster of three nodes on the ports 9092 to 9094
  pollux start --console      also serve the web console on http://127.0.0.1:9680
  pollux start --set durability=cache --set cores=[0]
  pollux start --config server.properties

Then, in another terminal:
  pollux topic create greetings
  echo hello | pollux produce greetings
  pollux consume greetings --from start

Any Kafka client can connect to the same address. README.md explains durability and limits.";

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Start a node. This formats a new data directory, runs the node's processes, and restarts them if they fail.
    Start(StartArgs),
    #[command(flatten)]
    Everyday(EverydayCommand),
    /// Back up a cluster of Pollux or Apache Kafka, and restore it.
    Backup(Deferred<backup::BackupArgs>),
    /// Check the object store of tiered storage, or restore a topic from one.
    Tier(Deferred<tier_tools::TierArgs>),
    /// Serve the web console for a cluster of Pollux or Apache Kafka.
    Console(Deferred<ConsoleArgs>),
    /// Format a data directory and its drives without starting the node. `start` does this too, but only for a file,
    /// and never for one of several voters.
    Format(Deferred<FormatArgs>),
    /// Give a stopped node an empty device in place of a lost one. Its replicas then fill from the other nodes.
    #[command(after_help = "Give the options of `pollux start`. Examples:
  pollux replace-device --config pollux.toml
  pollux replace-device --config pollux.toml --set data.device=/dev/nvme1n1")]
    ReplaceDevice(Deferred<ReplaceDeviceArgs>),
    /// List, add, replace or remove the drives of a stopped node.
    #[command(after_help = "Give the options of `pollux start`. Examples:
  pollux drive list --config server.properties
  pollux drive add /mnt/nvme2 --data /var/lib/pollux
  pollux drive remove /mnt/nvme1 --config server.properties")]
    Drive(Deferred<DriveArgs>),
    /// Make a new quorum from a surviving metadata log, after most voters are lost for good.
    RecoverQuorum(Deferred<RecoverQuorumArgs>),
    /// Print a random id, for a new cluster or for the directory of one of its initial controllers.
    RandomUuid,
    /// Run only the data plane, which serves clients. Use this to run each process as its own service.
    Dataplane(ProcessArgs),
    /// Run only the control plane, which manages topics and groups. Use this to run each process as its own service.
    Controlplane(ProcessArgs),
    /// Run only the tier process, which uses the object store. Use this to run each process as its own service.
    TierProcess(Deferred<ProcessArgs>),
    /// Check the data of a stopped node, without changing it.
    #[command(
        after_help = "Exit codes: 0 clean, 1 recoverable (nothing is lost; the next start repairs it or uses an intact copy), 2 some partitions may have lost records, 3 damaged, 4 the check failed."
    )]
    Check(Deferred<CheckArgs>),
    /// List the damaged records that keep a stopped node from serving its partitions. With --accept-loss, delete them.
    Repair(Deferred<RepairArgs>),
    /// Print the structures that a stopped node has stored, one in each line.
    Dump(Deferred<DumpArgs>),
    /// Write the records of a partition to a segment file of Apache Kafka. The node must be stopped.
    Export(Deferred<ExportArgs>),
    /// Fill an empty partition with the records of a segment file. The node must be stopped.
    Import(Deferred<PartitionArgs>),
    /// Write a configuration for network cards and NVMe drives of this host, and list what the host still needs.
    #[command(
        after_help = "The command changes nothing on the host. `pollux doctor` lists the cards and drives. Examples:
  pollux configure --card ens1f0 --address 10.20.0.11/24 --drive nvme1n1 --output pollux.toml
  pollux configure --card ens1f0,ens1f1 --bond lacp --address 10.20.0.11/24 --drive 0000:d8:00.0
  pollux configure --card ens1f0 --address 10.20.0.11/24 --id 1 --controllers 1@one:9093,2@two:9093,3@three:9093"
    )]
    Configure(Deferred<ConfigureArgs>),
    /// List the NVMe devices and network cards of this host, and check whether it is ready for a configuration.
    Doctor(Deferred<DoctorArgs>),
    /// List the TCP connections on the ports of a running node. `ss` does not see them.
    Connections(Deferred<ConnectionsArgs>),
    /// Write the frames on the ports of a running node to a pcap file. `tcpdump` does not see them, but reads the file.
    #[command(after_help = "Example: pollux capture ./pollux-data --peer 10.0.0.7 -w - | tcpdump -n -r -")]
    Capture(Deferred<CaptureArgs>),
    /// Measure a cluster of Pollux or Apache Kafka, with the options and the output of Kafka's own tools.
    #[command(after_help = "Example: pollux perf produce --topic load --create-topic --throughput 10000")]
    Perf(Deferred<PerfArgs>),
    /// Print the script that lets a shell complete commands and options.
    #[command(after_help = COMPLETIONS_HELP)]
    Completions {
        /// The shell that will read the script.
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command.
    #[command(after_help = "Example: pollux man ~/.local/share/man/man1")]
    Man {
        /// The directory for the pages. It is created if it is missing.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Print the versions of Pollux, the Kafka protocol and the metadata.
    Version,
    /// Print a table for the documents: apis, broker-settings, topic-settings, group-settings or own-settings.
    #[command(hide = true)]
    Table { name: String },
}

#[derive(Args, Debug)]
pub struct PerfArgs {
    #[command(subcommand)]
    pub command: PerfCommand,
}

#[derive(Args, Debug, Clone, Default)]
pub struct NodeArgs {
    /// The data directory [default: `directory`, `metadata.log.dir` or `log.dirs` of the configuration, or ./pollux-data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The address for clients [default: 127.0.0.1:9092]. Port 0 chooses a free port.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// The configuration file: TOML, or Kafka's server.properties [default: DIR/pollux.toml if it exists, or the
    /// built-in laptop.toml].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Read settings from variables such as KAFKA_NUM_PARTITIONS, as the image apache/kafka does. They override the
    /// configuration file.
    #[arg(long)]
    pub env: bool,
    /// Change a setting of Pollux or Kafka, for example durability=cache or cores=[0]. Overrides the configuration
    /// file and the variables.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Give a new cluster a user, as 'SCRAM-SHA-256=[name=admin,password=SECRET]'. A value may be a placeholder of
    /// config.providers. This counts only when a voter's directory is formatted; give each voter the same users.
    #[arg(long, short = 'S', value_name = "USER")]
    pub add_scram: Vec<String>,
    /// For tests: keep all data in memory, choose a free port, print the address as JSON when ready, and end when the
    /// parent process ends.
    #[arg(long)]
    pub ephemeral: bool,
    /// The format of the log on the standard error. With json, each line is one object.
    #[arg(long, value_name = "FORMAT", env = "POLLUX_LOG_FORMAT", default_value = "text", ignore_case = true)]
    pub log_format: LogFormat,
    /// The data directory that the supervisor has chosen. It holds even if the configuration or the files change.
    #[arg(long, hide = true, value_name = "DIR")]
    pub chosen_data: Option<PathBuf>,
    /// The --cluster-id of the command that the user has run. It overrides the variables.
    #[arg(long, hide = true, value_name = "ID")]
    pub chosen_cluster_id: Option<GivenClusterId>,
    /// The command is `pollux format`.
    #[arg(skip)]
    pub formats: bool,
}

#[derive(Args, Debug, Clone, Copy, Default)]
pub struct SettingsConsent {
    /// Start although settings of the node's last start are missing, such as its --config or --env, or mean something
    /// else than in the release that formatted it. Give this only once.
    #[arg(long)]
    pub accept_new_settings: bool,
}

/// The most nodes of `start --nodes`. Each of them is a voter.
const LOCAL_NODES_MAX: i64 = 9;

#[derive(Args, Debug, Clone)]
pub struct StartArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    /// Run a cluster of so many nodes on this host, at most 9. They use consecutive ports, and DIR/node-1 and so on.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=LOCAL_NODES_MAX))]
    pub nodes: u16,
    /// The cluster of this node. With it, a new node that is no voter joins a cluster without `pollux format`.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = parse_cluster_id)]
    pub cluster_id: Option<GivenClusterId>,
    /// Never format an empty data directory. Wait until `pollux format` has done that, and start then.
    #[arg(long, conflicts_with_all = ["nodes", "ephemeral"])]
    pub wait_for_format: bool,
    /// End with exit code 75 instead of 78 if a file that the settings name is missing, such as a key store. A service
    /// manager then tries again.
    #[arg(long, conflicts_with_all = ["nodes", "wait_for_format"])]
    pub expect_late_files: bool,
    #[command(flatten)]
    pub consent: SettingsConsent,
    /// The process id of the `start --nodes` that runs this node. The node ends when that process ends.
    #[arg(long, hide = true, value_name = "PID")]
    pub launcher: Option<i32>,
    #[command(flatten)]
    pub console: Box<NodeConsoleArgs>,
}

#[derive(Args, Debug, Clone)]
pub struct FormatArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    /// The cluster id: any text, the same for all nodes [default: a random id for a lone node].
    #[arg(long, short = 't', value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Make this node the only voter of a new cluster. Other nodes can join it later.
    #[arg(long, short = 's', conflicts_with_all = ["initial_controllers", "no_initial_controllers"])]
    pub standalone: bool,
    /// The voters of a new cluster, as ID@HOST:PORT:DIRECTORY-ID with commas between them. Give each voter the same list.
    #[arg(long, short = 'I', value_name = "VOTERS", value_delimiter = ',', env = "POLLUX_INITIAL_CONTROLLERS")]
    pub initial_controllers: Vec<InitialController>,
    /// Format a node that joins a cluster without a vote. `pollux cluster add-voter` can give it one.
    #[arg(long, short = 'N', conflicts_with = "initial_controllers")]
    pub no_initial_controllers: bool,
    /// Start a new cluster with the feature levels of this release of Kafka, such as 4.0 or 4.1-IV1 [default: the newest].
    #[arg(long, short = 'r', value_name = "VERSION")]
    pub release_version: Option<String>,
    /// Start a new cluster with this level of one feature, such as transaction.version=1. It may be repeated.
    #[arg(long = "feature", short = 'f', value_name = "NAME=LEVEL")]
    pub features: Vec<String>,
    /// Format a device that holds data. Give its serial number (see `pollux doctor`), or its name if it has none.
    /// Repeat the option for each such device.
    #[arg(long, value_name = "SERIAL")]
    pub erase: Vec<String>,
}

#[derive(Args, Debug, Clone)]
pub struct ReplaceDeviceArgs {
    #[command(flatten)]
    pub replacement: ReplacementArgs,
    /// For a node with several drives: the name or the directory id of the one to replace.
    #[arg(long, value_name = "DRIVE")]
    pub drive: Option<PathBuf>,
}

#[derive(Args, Debug, Clone, Default)]
pub struct ProcessArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    #[command(flatten)]
    pub consent: SettingsConsent,
    /// The directory for the sockets between the processes [default: DIR/run].
    #[arg(long, value_name = "DIR")]
    pub run_dir: Option<PathBuf>,
    /// The process id of the supervisor. This process ends when the supervisor ends.
    #[arg(long, hide = true, value_name = "PID", requires = "run_dir")]
    pub supervisor: Option<i32>,
    /// The CPUs that the supervisor has claimed for the node.
    #[arg(long, hide = true, value_name = "PLAN", requires = "supervisor")]
    pub cpus: Option<startup::CpuPlan>,
    /// The node has served clients under this supervisor. If its files are missing now, do not create new ones.
    #[arg(long, hide = true, requires = "supervisor")]
    pub served: bool,
}

#[derive(Args, Debug, Clone)]
pub struct DoctorArgs {
    /// Look only at this file, block device or NVMe transport id, or at the devices of this data directory.
    #[arg(value_name = "DEVICE", conflicts_with_all = ["config", "env", "set"])]
    pub device: Option<DeviceName>,
    /// Check whether a node can start with this configuration file. Without it, only the hardware is checked, for the
    /// configuration that `start` would use.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Read settings from KAFKA_* variables too, as `start --env` does.
    #[arg(long)]
    env: bool,
    /// Change a setting of that configuration.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl DoctorArgs {
    pub fn names_configuration(&self) -> bool {
        self.config.is_some() || self.env || !self.set.is_empty()
    }

    /// The arguments of the start that is to be checked.
    pub fn node_args(&self) -> NodeArgs {
        NodeArgs { config: self.config.clone(), env: self.env, set: self.set.clone(), ..NodeArgs::default() }
    }
}

impl NodeArgs {
    /// The file of `--config`, or else that of a container, or else `pollux.toml` in the data directory if that exists.
    pub fn config_file(&self) -> Option<PathBuf> {
        let home = std::env::home_dir();
        let host = HostPaths { home: home.as_deref(), ..host_paths() };
        let expanded = |path: &Path| host.expanded(path).unwrap_or_else(|| path.to_owned());
        let in_data = expanded(self.data.as_deref().unwrap_or(Path::new(DEFAULT_DATA_DIRECTORY))).join("pollux.toml");
        self.config.as_deref().map(expanded).or_else(mounted_config).or_else(|| in_data.is_file().then_some(in_data))
    }

    /// Reads the node's configuration and chooses its data directory. Every refusal of a configuration happens here.
    pub fn config(&self) -> Result<NodeConfig, StartError> {
        let mut config = self.written_config()?;
        if expects_peers(&config)
            && let Some(joining) = self.as_joining(&config)
        {
            config = joining.written_config()?;
        }
        if !self.ephemeral {
            crate::cluster::marks::ensure_no_unfinished_recovery(&config.data.directory)?;
            ensure_same_cluster(&config)?;
            ensure_knows_peers(&config)?;
        }
        Ok(config)
    }

    /// A single bootstrap server on the host of a controller counts as that controller. For a node that is known to join, this
    /// returns arguments that say otherwise: they list the node's own address as a second server.
    pub fn as_joining(&self, config: &NodeConfig) -> Option<NodeArgs> {
        const SERVERS: &str = "controller.quorum.bootstrap.servers";
        let cluster = config.broker.cluster();
        let server = unbound_server(&cluster)?;
        let own = &cluster.controller_listeners.first().filter(|own| own.advertised != *server)?.advertised;
        let mut args = self.clone();
        args.set.retain(|set| set.split_once('=').is_none_or(|(key, _)| !key.trim().ends_with(SERVERS)));
        args.set.push(format!("{SERVERS}={server},{own}"));
        Some(args)
    }

    /// The configuration, whether or not it fits the cluster of its data directory.
    pub fn written_config(&self) -> Result<NodeConfig, StartError> {
        self.config_with_variables(settings::process_variables())
    }

    /// As `written_config`, in another environment than that of this process.
    pub fn config_with_variables(&self, variables: SortedMap<String, String>) -> Result<NodeConfig, StartError> {
        let home = std::env::home_dir();
        let mut host = HostPaths {
            home: home.as_deref(),
            chosen: self.chosen_data.as_deref(),
            formats: self.formats,
            ..host_paths()
        };
        let path = self.config_file();
        let text = path.as_ref().map(|path| read_settings_file("reading the configuration", path));
        let text = text.transpose().map_err(StartError::ConfigFile)?;
        let name = path.map(|path| path.display().to_string());
        if self.ephemeral {
            // The node will use none of the configured directories.
            host.contents = |_| PathContents::Missing;
            host.stored_node = |_| None;
            host.stored_drives = |_| StoredDrives::None;
            host.is_ephemeral = true;
        }
        let mut config = NodeConfig::from_sources(&ConfigSources {
            file: name.as_deref().zip(text.as_deref()).map(|(name, text)| ConfigFile { name, text }),
            variables,
            uses_variables: self.env || is_container(),
            is_container: is_container(),
            overrides: &self.overrides(),
            host,
        })?;
        if let Some(flag) = &self.chosen_cluster_id {
            config.node.cluster_id = Some(flag.clone());
        }
        Ok(config)
    }

    /// As `config`, and logs the warnings. Only the process that the user has started calls this, and only once.
    pub fn config_with_warnings(&self) -> Result<NodeConfig, StartError> {
        let config = self.config()?;
        for warning in &config.warnings {
            tracing::warn!("{warning}");
        }
        Ok(config)
    }

    /// Keeps the choices of a start for the processes that it restarts, even if a file vanishes or DNS fails.
    pub fn keep_choices(&mut self, config: &NodeConfig) {
        self.config = self.config_file();
        self.chosen_data = Some(config.data.directory.clone());
        if let Some(address) = config.node.metrics.filter(|_| config.node.metrics_required) {
            self.set.retain(|set| !matches!(key_of(set), "metrics" | "node.metrics"));
            self.set.push(format!("metrics=\"{address}\""));
        }
    }

    /// Whether a `--set` has this key.
    pub fn sets(&self, key: &str) -> bool {
        self.set.iter().any(|set| key_of(set) == key)
    }

    /// The options as settings, followed by those of `--set`.
    fn overrides(&self) -> Vec<String> {
        let mut overrides = Vec::new();
        if let Some(data) = &self.data {
            overrides.push(format!("directory={}", quoted(&data.display().to_string())));
        }
        let needs_port = self.ephemeral && !self.set.iter().any(|set| set.starts_with("listeners="));
        let listen = self.listen.clone().or_else(|| needs_port.then(|| "127.0.0.1:0".to_owned()));
        if let Some(listen) = listen {
            overrides.push(format!("listen={}", quoted(&listen)));
        }
        if self.ephemeral && !self.set.iter().any(|set| set.starts_with("metrics=")) {
            overrides.push("metrics=\"off\"".to_owned());
        }
        overrides.extend(self.set.iter().cloned());
        overrides
    }

    /// The same arguments for a child process. They may have secrets, so pass them to `add_arguments`.
    pub fn to_args(&self) -> Vec<String> {
        let mut args = Vec::new();
        let mut option = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                args.extend([name.to_owned(), value]);
            }
        };
        option("--data", self.data.as_ref().map(|path| path.display().to_string()));
        option("--listen", self.listen.clone());
        option("--config", self.config.as_ref().map(|path| path.display().to_string()));
        // Text is named too, because a child inherits the variable that the option has overridden.
        option("--log-format", Some(self.log_format.name().to_owned()));
        for set in &self.set {
            option("--set", Some(set.clone()));
        }
        args.extend(self.add_scram.iter().map(|user| format!("--add-scram={user}")));
        // With the equals sign, the path may begin with a dash.
        args.extend(self.chosen_data.as_ref().map(|path| format!("--chosen-data={}", path.display())));
        args.extend(self.chosen_cluster_id.as_ref().map(|id| format!("--chosen-cluster-id={id}")));
        args.extend(self.env.then(|| "--env".to_owned()));
        args.extend(self.ephemeral.then(|| "--ephemeral".to_owned()));
        args
    }
}

fn key_of(setting: &str) -> &str {
    setting.split_once('=').map_or(setting, |(key, _)| key).trim()
}

/// A random id may begin with dashes. But after an empty variable of the shell, the next flag must not become the id.
fn parse_cluster_id(text: &str) -> Result<GivenClusterId, String> {
    if text.starts_with("--") && text.parse::<Uuid>().is_err() {
        return Err("this looks like a flag; put the id before it".to_owned());
    }
    text.parse()
}

/// Formats a string as TOML.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[derive(Args, Debug)]
pub struct DriveArgs {
    #[command(subcommand)]
    pub command: DriveCommand,
}

#[derive(Subcommand, Debug)]
pub enum DriveCommand {
    /// Show each drive with its state, its replicas and its device. For a running node, use `pollux cluster drives`.
    List(DriveListArgs),
    /// Format further drives and give them to the node. Also finds a drive of the node that is mounted elsewhere now.
    Add(DriveAddArgs),
    /// Put an empty drive in place of a lost one. Its replicas then fill from the other nodes.
    Replace(DriveReplaceArgs),
    /// Make the node forget a drive. Empty it first with `pollux cluster drain NODE --drive DRIVE`, while the node runs.
    Remove(DriveRemoveArgs),
}

#[derive(Args, Debug)]
pub struct DriveListArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    /// Print the drives as one JSON array.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
pub struct DriveAddArgs {
    /// The folders of the new drives [default: all that log.dirs or data.device names and the node does not use].
    #[arg(value_name = "DIR")]
    pub folders: Vec<PathBuf>,
    #[command(flatten)]
    pub node: NodeArgs,
    /// Use a device that holds data. Give its serial number (see `pollux doctor`), or its name if it has none.
    #[arg(long, value_name = "SERIAL")]
    pub erase: Vec<String>,
}

#[derive(Args, Debug)]
pub struct DriveReplaceArgs {
    /// The name or the directory id of the drive, as `pollux drive list` shows them.
    #[arg(value_name = "DRIVE")]
    pub drive: PathBuf,
    #[command(flatten)]
    pub replacement: ReplacementArgs,
}

#[derive(Args, Debug)]
pub struct DriveRemoveArgs {
    /// The name or the directory id of the drive, as `pollux drive list` shows them.
    #[arg(value_name = "DRIVE")]
    pub drive: PathBuf,
    #[command(flatten)]
    pub node: NodeArgs,
    /// Go on although the drive has replicas that would be lost, or although the node cannot tell.
    #[arg(long)]
    pub accept_loss: bool,
}

#[derive(Args, Debug, Clone)]
pub struct ReplacementArgs {
    #[command(flatten)]
    pub node: NodeArgs,
    /// Use a device that holds data. Give its serial number (see `pollux doctor`), or its name if it has none.
    #[arg(long, value_name = "SERIAL")]
    pub erase: Option<String>,
    /// Go on although some partitions have no other complete replica, or although the node cannot tell.
    #[arg(long)]
    pub accept_loss: bool,
}

impl DriveArgs {
    pub fn node(&self) -> &NodeArgs {
        match &self.command {
            DriveCommand::List(args) => &args.node,
            DriveCommand::Add(args) => &args.node,
            DriveCommand::Replace(args) => &args.replacement.node,
            DriveCommand::Remove(args) => &args.node,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_reach_the_configuration() {
        let cli =
            Cli::parse_from(["pollux", "start", "--data", "/x y", "--listen", "127.0.0.1:7", "--set", "cores=[0]"]);
        let Command::Start(StartArgs { node: args, .. }) = cli.command else { panic!("start") };
        let config = args.config().unwrap();
        assert_eq!(config.data.directory, PathBuf::from("/x y"));
        assert_eq!(config.listeners[0].port, 7);
        let again = Cli::parse_from(["pollux".to_owned(), "start".to_owned()].into_iter().chain(args.to_args()));
        let Command::Start(again) = again.command else { panic!("start") };
        assert_eq!(again.node.config().unwrap().data.directory, PathBuf::from("/x y"));
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_name() {
        let cli = Cli::parse_from(["pollux", "start", "--set", "durabilty=cache"]);
        let Command::Start(StartArgs { node: args, .. }) = cli.command else { panic!("start") };
        let error = args.config().unwrap_err().to_string();
        assert!(error.contains("durabilty"), "{error}");
    }
}
