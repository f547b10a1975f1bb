//! How a namespace is opened through SPDK, and why that can fail.

use crate::file_options::Access;
use base::TransportId;
use nvme_plan::NvmeStatus;
use spdk_sys::SpdkError;
use std::time::Duration;

/// A controller that leaves a command unanswered for this long is lost. Only a trim may take longer.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct SpdkOptions {
    pub transport: TransportId,
    /// A reader takes the host's lock, but no reservation.
    pub access: Access,
    /// The number of queues that will be attached.
    pub queues: u16,
    /// A target disconnects when the process has sent no keep-alive for this long.
    pub keep_alive: Duration,
    /// For the host id of this run.
    pub seed: u64,
    /// All namespaces that this process will open. SPDK starts once, and finds no other PCI device later.
    pub all_drives: Vec<TransportId>,
}

impl SpdkOptions {
    pub fn new(transport: TransportId, seed: u64) -> SpdkOptions {
        SpdkOptions {
            transport,
            access: Access::ReadWrite,
            queues: 1,
            keep_alive: Duration::from_secs(10),
            seed,
            all_drives: Vec::new(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum NvmeOpenError {
    #[error("{0}")]
    Start(SpdkError),
    /// Another attempt of the same process may succeed.
    #[error("cannot reach it: {0}")]
    Away(String),
    /// Only another process may try again (nvme/SPDK.md rule 1).
    #[error("the controller was lost while it was opened: {0}")]
    Lost(String),
    #[error("another process of this host uses it (`ss -xap | grep pollux-nvme` shows which); stop that process")]
    InUse,
    #[error("it is named twice; give each drive a namespace of its own")]
    OpenedTwice,
    #[error(
        "the controller has {offered} I/O queue pairs, and each of {wanted} cores needs one; set cores to {offered} or fewer"
    )]
    TooFewQueues { offered: u32, wanted: u16 },
    /// `next` is the number of the controller's next namespace, which may be usable.
    #[error("{reason}")]
    Unusable { reason: String, next: Option<u32> },
    #[error("the target has no reservations, so late writes of a crashed process could destroy records; enable them")]
    NoReservations,
    #[error("Reservation {command} failed with {status}; `nvme resv-report` shows which hosts use the namespace")]
    Reservation { command: &'static str, status: NvmeStatus },
}
