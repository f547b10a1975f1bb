//! The options with which the executable starts the data plane, and the reasons for which it ends.

use base::{DeviceName, FileError, ListenerId, Uuid};
use data_core::FuaStandIn;
use nvme_device::Engine;
use nvme_plan::DeviceError;
use settings::{IoEngine, Listener, NodeConfig};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveOptions {
    /// The path by which clients and settings name the drive.
    pub name: String,
    pub device: DeviceName,
    /// The directory id in its superblock.
    pub id: Uuid,
    /// No run has used the drive. Any other drive that is empty has lost its records, and must not be formatted.
    pub is_new: bool,
}

#[derive(Clone, Debug)]
pub struct DataplaneOptions {
    pub config: NodeConfig,
    /// At least one.
    pub drives: Vec<DriveOptions>,
    pub ephemeral: bool,
    /// The node has run before, so it has metadata about its partitions.
    pub has_run: bool,
    /// The cluster has other nodes, which may have replicas of what this one has lost.
    pub is_member: bool,
    pub cluster_id: String,
    /// The ids that the cluster had before recoveries of its quorum. A superblock keeps the id of its formatting.
    pub former_cluster_ids: Vec<String>,
    /// The Unix socket to which the control plane connects.
    pub link: PathBuf,
    /// The file with the counters, which the control plane maps.
    pub counters: PathBuf,
    /// The Unix socket for `pollux connections` and `pollux capture`. Only a node with ports has it.
    pub inspection: PathBuf,
    /// The directory in which each core notes its connections on ports, for the next process.
    pub ledgers: PathBuf,
    pub seed: u64,
    /// Returns how many lines of the log were dropped so far because standard output was too slow.
    pub log_lines_dropped: fn() -> u64,
    /// `None` in a node. With this, a test has a device that reports FUA on any disk.
    pub fua_stand_in: Option<FuaStandIn>,
}

/// A superblock has room for only the beginning of a long cluster id. `meta.properties` has the whole id.
fn as_in_superblock(cluster_id: &str) -> &str {
    &cluster_id[..cluster_id.floor_char_boundary(nvme_format::superblock::CLUSTER_ID_MAX)]
}

impl DataplaneOptions {
    pub(crate) fn cluster_in_superblock(&self) -> &str {
        as_in_superblock(&self.cluster_id)
    }

    /// Returns the drive that has this superblock. Refuses the namespace of another cluster or node, and one that this
    /// node does not know. `expected` is the drive that should be on the device.
    pub(crate) fn identify(
        &self,
        expected: &DriveOptions,
        found: &nvme_format::Superblock,
    ) -> Result<&DriveOptions, DataplaneError> {
        let mut clusters = self.former_cluster_ids.iter().chain([&self.cluster_id]);
        let is_own = clusters.any(|id| found.cluster == as_in_superblock(id)) && found.node.0 == self.config.node.id;
        self.drives.iter().find(|drive| is_own && drive.id == found.directory).ok_or_else(|| {
            let (cluster, node) = (self.cluster_in_superblock(), self.config.node.id);
            let on = if self.drives.len() > 1 { format!(" for {}", expected.device) } else { String::new() };
            DataplaneError::Identity {
                namespace: format!("cluster {}, node {}, directory {}", found.cluster, found.node, found.directory),
                expected: format!("cluster {cluster}, node {node}, directory {}{on}", expected.id),
            }
        })
    }

    pub(crate) fn engine(&self) -> Engine {
        match self.config.data.io {
            IoEngine::Auto => Engine::Automatic,
            IoEngine::Uring => Engine::Uring,
            IoEngine::Threads => Engine::Threaded,
        }
    }

    /// The listeners without those of the controller.
    pub(crate) fn client_listeners(&self) -> impl Iterator<Item = (ListenerId, &Listener)> {
        (0..u16::MAX).map(ListenerId).zip(self.config.listeners.iter().filter(|listener| !listener.controller))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum DataplaneError {
    #[error("{0}")]
    Device(#[from] nvme_device::DeviceOpenError),
    #[error("{0}")]
    Port(#[from] port::PortError),
    #[error("{0}")]
    Tls(#[from] tls::TlsError),
    #[error("{0}")]
    Sasl(#[from] sasl::SaslError),
    #[error("{0}")]
    Memory(#[from] nvme_device::ArenaError),
    #[error("{0}")]
    Format(#[from] nvme_log::FormatError),
    #[error("{0}")]
    Open(#[from] nvme_log::OpenError),
    /// nvme/README.md rule 6: the next process recovers the namespace, and finds out which records are stored.
    #[error("the namespace stopped, and the node has to restart to recover it: {0}")]
    Stopped(nvme_log::StopReason),
    #[error(
        "listener {name}: cannot listen on {address}: {error}; choose an address of this host and a free port (--listen), or \
         stop the process that uses the port"
    )]
    Listen { name: String, address: SocketAddr, error: std::io::Error },
    #[error(
        "listener {name}: cannot resolve the address {host}:{port}: {error}; correct it, or add the name to DNS or /etc/hosts"
    )]
    Resolve { name: String, host: String, port: u16, error: std::io::Error },
    #[error("{0}")]
    File(#[from] FileError),
    #[error("cannot {what}: {error}")]
    System { what: &'static str, error: std::io::Error },
    #[error(
        "the namespace belongs to {namespace}, but node.id and the data directory name {expected}; correct node.id, or \
         give each node its own data directory and check data.device with `pollux doctor`. A node cannot go back to a \
         device that was replaced"
    )]
    Identity { namespace: String, expected: String },
    #[error(
        "{0} is missing or empty, but this node has stored records in it; bring back the file or device that the node \
         used last. To go on with an empty one, run `pollux replace-device` with the options of this start, and with \
         --drive if the node has several; other replicas then fill it. An older copy lacks all later records"
    )]
    Lost(DeviceName),
    #[error(
        "{0} and {1} hold the same drive, so one is a copy of the other; name only the one that the node used last"
    )]
    SameDrive(Box<DeviceName>, Box<DeviceName>),
    #[error("{0} does not answer; check the drive")]
    Silent(DeviceName),
    #[error(
        "{0} has no superblock, and a start never formats a raw device; correct data.device, or run `pollux format` with a new data directory"
    )]
    NotFormatted(DeviceName),
    /// nvme/SPDK.md rule 1. The next process waits for the device.
    #[error("{0}; the next process connects to the device again")]
    DeviceLost(Box<DataplaneError>),
    /// dataplane/NETWORK.md rule 8.
    #[error("port {name} is lost: {loss}")]
    PortLost { name: String, loss: port::PortLoss },
    #[error(
        "the namespace holds {partitions} partitions, but the cluster's metadata about them is missing; restore the node's \
         controlplane directory or its newest copy. To give up all records, delete the node's whole data directory"
    )]
    MetadataLost { partitions: usize },
    #[error(
        "the namespace's file takes {bytes} bytes, but this process may write only {limit} to a file; raise `ulimit -f` or \
         systemd's LimitFSIZE"
    )]
    FileSizeLimit { bytes: u64, limit: u64 },
    #[error("cores={wanted} is more than the limit of {most}; set cores to fewer")]
    TooManyCores { wanted: usize, most: usize },
    #[error(
        "the setting cores names CPU {cpu}, which this process cannot use; name some of {allowed:?}, or give only a number of cores"
    )]
    NoSuchCpu { cpu: usize, allowed: Vec<usize> },
}

impl DataplaneError {
    /// Marks the error if the device was lost. A Reservation Conflict does not count: two nodes may want the same
    /// device, so the supervisor must pause longer and longer.
    pub(crate) fn on(self, device: &nvme_device::Device) -> DataplaneError {
        match device.failure() {
            Some(DeviceError::Gone | DeviceError::TimedOut) => DataplaneError::DeviceLost(Box::new(self)),
            _ => self,
        }
    }

    /// Whether the error is a failure of one drive, without which a node with several can start. The others are
    /// mistakes of the operator, or concern the whole node.
    pub fn is_of_drive(&self) -> bool {
        use nvme_device::DeviceOpenError::{InUse, Locked, Nvme, UringRefused};
        use nvme_device::spdk::NvmeOpenError;
        match self {
            DataplaneError::Device(Locked { .. } | InUse { .. } | UringRefused { .. }) => false,
            DataplaneError::Device(Nvme { error, .. }) => {
                !matches!(error, NvmeOpenError::InUse | NvmeOpenError::Start(_))
            }
            DataplaneError::Open(nvme_log::OpenError::Newer(_) | nvme_log::OpenError::TooManyCores { .. }) => false,
            DataplaneError::Device(_) | DataplaneError::Open(_) | DataplaneError::DeviceLost(_) => true,
            DataplaneError::Lost(_) | DataplaneError::Silent(_) => true,
            DataplaneError::Memory(nvme_device::ArenaError::Device(_) | nvme_device::ArenaError::Gone) => true,
            _ => false,
        }
    }

    /// Whether another start would fail in the same way, so that an operator has to act first.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            DataplaneError::Lost(_)
                | DataplaneError::SameDrive(..)
                | DataplaneError::NotFormatted(_)
                | DataplaneError::MetadataLost { .. }
                | DataplaneError::Open(
                    nvme_log::OpenError::Unreadable
                        | nvme_log::OpenError::Newer(_)
                        | nvme_log::OpenError::ShardUnreadable { .. }
                        | nvme_log::OpenError::TwoOwners { .. }
                )
        )
    }
}

/// Turns an error of the system into a `DataplaneError`. `what` says what the system was asked to do.
pub(crate) fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> DataplaneError {
    move |error| DataplaneError::System { what, error }
}
