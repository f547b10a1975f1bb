//! What a core is made of. The start of the data plane and the simulator each make these parts in their own way.

use crate::driver::watchdog::WatchdogClocks;
use crate::drives::CoreDrive;
use crate::mesh::Mesh;
use crate::node::node_services::NodeServices;
use arena::Arena;
use base::{CoreId, Random};
use counters::CoreCounters;
use net::Streams;
use nvme_log::Store;
use partition::Partitions;
use session::Sessions;
use std::path::PathBuf;

pub struct CoreParts<S: Streams, N, O> {
    pub id: CoreId,
    pub net: S,
    pub namespace: N,
    pub offload: O,
    /// Receive memory.
    pub arena: Arena,
    /// The memory of the log.
    pub store_arena: Arena,
    pub drive: CoreDrive,
    pub random: Random,
    pub store: Store,
    pub partitions: Partitions,
    pub sessions: Sessions,
    pub mesh: Mesh<S::Detached>,
    /// On core 0 only.
    pub services: Option<NodeServices>,
    /// Where the tier process listens for cores. `None` without tiered storage.
    pub tier_socket: Option<PathBuf>,
    pub counters: CoreCounters,
    /// `None` in the simulator.
    pub clocks: Option<WatchdogClocks>,
}
