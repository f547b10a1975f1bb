//! The connection to a controller and its namespace. The queues of all cores of the drive share it.
#![allow(unsafe_code)]

use super::controller::SharedController;
use super::keeper::Keeper;
use super::reservation::{Run, take_over};
use crate::file::TRANSFER_MAX;
use crate::file_options::{Access, LOCK_RETRY, LOCK_WAIT};
use crate::inventory::PciController;
use crate::registered::{BufferCheck, RegisteredRegions};
use crate::spdk_options::{COMMAND_TIMEOUT, NvmeOpenError, SpdkOptions};
use crate::sys;
use arena::Dma;
use base::{BLOCK_SIZE, DmaAddresses, Random, TransportId};
use nvme_plan::{DeviceError, Geometry};
use spdk_sys::{ConnectOptions, NvmeController, NvmeIdentity, QueuePair, Spdk, SpdkError};
use std::ops::Range;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// Most requests in flight on one queue.
const IN_FLIGHT_MAX: u32 = 64;
/// A command costs much less than a system call, so a direct write is worthwhile earlier than on a file.
const DIRECT_WRITE_FROM: usize = 8 * 1024;
/// A drive may take 127.5 s to stop, and as long to start (CAP.TO).
const PCIE_START_TIMEOUT: Duration = Duration::from_secs(300);
/// SPDK gives a new queue pair the id of one that was just destroyed, such as that of the reservation commands. A
/// target refuses the id until it has noticed that end. So the creation is repeated for this long, with these pauses.
const QUEUE_ID_WAIT: Duration = Duration::from_secs(10);
const QUEUE_ID_RETRY: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct Connection {
    options: SpdkOptions,
    keeper: Option<Keeper>,
    /// With this namespace.
    controller: Arc<NvmeController>,
    shared: Arc<SharedController>,
    memory: Arc<Memory>,
}

impl Connection {
    /// Several threads may open different namespaces at once.
    pub(crate) fn open(options: &SpdkOptions) -> Result<Connection, NvmeOpenError> {
        let address = options.transport.pci_address();
        let addresses = options.transport.addresses();
        if let Some(obstacle) = address.filter(|_| Spdk::is_real()).and_then(|at| pci_obstacle(at, addresses)) {
            return Err(NvmeOpenError::Away(obstacle));
        }
        let shared = match address {
            Some(address) => SharedController::at(address, || open_controller(options))?,
            None => open_controller(options)?,
        };
        let controller = shared.nvme().with_namespace(options.transport.namespace());
        let controller = Arc::new(controller.map_err(|error| NvmeOpenError::Away(error.to_string()))?);
        ensure_usable(controller.identity(), options)?;
        let memory = Arc::new(Memory { spdk: start_spdk(options)? });
        // The fake works only on the thread of its test.
        let is_kept = address.is_none() && Spdk::is_real();
        let keeper = is_kept.then(|| Keeper::start(Arc::clone(&shared), options.keep_alive)).transpose();
        let keeper = keeper.map_err(|error| NvmeOpenError::Away(format!("the system refuses a thread: {error}")))?;
        shared.claim(controller.identity().namespace_id, options.queues)?;
        Ok(Connection { options: options.clone(), keeper, controller, shared, memory })
    }

    pub(crate) fn geometry(&self) -> Geometry {
        let (identity, is_pcie) = (self.controller.identity(), self.options.transport.pci_address().is_some());
        Geometry {
            blocks: identity.sectors / (BLOCK_SIZE as u64 / u64::from(identity.sector_bytes)),
            // nvme/SPDK.md rule 2: over fabrics, only a flush makes a write durable.
            volatile_write_cache: identity.volatile_write_cache || !is_pcie,
            durable_writes: is_pcie,
            durable_write_is_one_command: is_pcie,
            trims: identity.deallocates,
            grows: false,
            transfer_max: TRANSFER_MAX,
            in_flight_max: IN_FLIGHT_MAX as usize,
            reads_beside_commits: true,
            direct_write_from: DIRECT_WRITE_FROM,
            needs_zeroed_rings: false,
            large_folios: false,
            page_cache: false,
            write_unit: identity.write_unit_bytes,
        }
    }

    pub(crate) fn controller(&self) -> &NvmeController {
        &self.controller
    }

    pub(super) fn shared(&self) -> &SharedController {
        &self.shared
    }

    pub(super) fn transport(&self) -> &TransportId {
        &self.options.transport
    }

    /// As `SharedController::poll_admin`.
    pub(super) fn poll_admin(&self) -> bool {
        self.keeper.iter().for_each(Keeper::note_poll);
        self.shared.poll_admin()
    }

    pub(crate) fn serial(&self) -> String {
        text(&self.controller.identity().serial)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.options.access == Access::ReadOnly
    }

    pub(crate) fn dma(&self) -> Arc<dyn Dma> {
        self.memory.clone()
    }

    pub(super) fn buffer_check(&self) -> BufferCheck {
        BufferCheck::new(Arc::clone(&REGISTERED))
    }

    /// SPDK's pool of request objects is large enough for `IN_FLIGHT_MAX` transfers of the largest size.
    pub(super) fn create_queue(&self) -> Result<QueuePair, SpdkError> {
        let requests = IN_FLIGHT_MAX * requests_per_transfer(self.controller.identity());
        let (began, is_fabrics) = (Instant::now(), self.options.transport.pci_address().is_none());
        // The poll of the admin queue also keeps the connection alive during the wait.
        let is_there = || {
            self.poll_admin();
            self.failure().is_none()
        };
        loop {
            match QueuePair::create(&self.controller, IN_FLIGHT_MAX, requests) {
                Err(_) if is_fabrics && began.elapsed() < QUEUE_ID_WAIT && is_there() => {
                    std::thread::sleep(QUEUE_ID_RETRY)
                }
                created => return created.inspect_err(|error| self.fail(DeviceError::Gone, error)),
            }
        }
    }

    /// Ends the use of the controller's namespaces on all cores. Only the first reason counts.
    pub(super) fn fail(&self, error: DeviceError, reason: impl fmt::Display) {
        self.shared.fail(error, reason);
    }

    pub(crate) fn failure(&self) -> Option<DeviceError> {
        self.shared.failure()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.release(self.controller.identity().namespace_id);
    }
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (geometry, model) = (self.geometry(), text(&self.controller.identity().model));
        let cache = if geometry.volatile_write_cache { "a" } else { "no" };
        write!(
            f,
            "{} by SPDK, {model}, {cache} volatile write cache, {} blocks",
            self.options.transport, geometry.blocks
        )
    }
}

/// Decodes a padded text of Identify Controller.
fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(field).replace(char::is_control, " ").trim().to_owned()
}

fn open_controller(options: &SpdkOptions) -> Result<Arc<SharedController>, NvmeOpenError> {
    let (by_address, mut by_identity) = (lock_address(&options.transport)?, None);
    let spdk = start_spdk(options)?;
    let mut random = Random::from_seed(options.seed);
    let mut connect = |run| {
        let controller = connect(spdk, options, run)?;
        if by_identity.is_none() {
            by_identity = lock_identity(&options.transport, controller.identity())?;
        }
        Ok(controller)
    };
    let controller = match needs_reservation(options) {
        true => take_over(&mut random, connect)?,
        false => connect(Run::new(&mut random))?,
    };
    Ok(SharedController::new(controller, &options.transport, by_identity.into_iter().chain([by_address]).collect()))
}

/// The first drive that is opened starts SPDK for all, also if it is not on PCIe itself.
fn start_spdk(options: &SpdkOptions) -> Result<Spdk, NvmeOpenError> {
    let drives = std::iter::once(&options.transport).chain(&options.all_drives);
    let on_pcie = drives.filter(|drive| drive.pci_address().is_some());
    let devices: Vec<&str> = on_pcie.clone().filter_map(TransportId::pci_address).collect();
    let addresses = on_pcie.map(TransportId::addresses).next().unwrap_or(DmaAddresses::Virtual);
    Spdk::start(&devices, addresses).map_err(NvmeOpenError::Start)
}

fn pci_obstacle(address: &str, addresses: DmaAddresses) -> Option<String> {
    match PciController::all(Path::new("/sys")).iter().find(|controller| controller.address() == address) {
        Some(controller) => controller.obstacle(addresses),
        None => Some("no NVMe controller has this address; `pollux doctor` lists them".to_owned()),
    }
}

/// Keeps other processes of this host away (nvme/README.md rule 12). On PCIe, a process owns the whole controller.
fn lock_address(transport: &TransportId) -> Result<UnixDatagram, NvmeOpenError> {
    let namespace = transport.namespace().filter(|_| transport.pci_address().is_none()).unwrap_or(0);
    lock(transport.controller().as_bytes(), namespace)
}

/// Locks a namespace over fabrics by its identity, because a target may have several addresses. Different targets often
/// share an NQN that was copied from an example. So the key also has the namespace's UUID.
fn lock_identity(transport: &TransportId, identity: &NvmeIdentity) -> Result<Option<UnixDatagram>, NvmeOpenError> {
    let lock = |nqn: &str| lock(&[nqn.as_bytes(), &identity.uuid].concat(), identity.namespace_id);
    transport.subsystem_nqn().map(lock).transpose()
}

fn lock(key: &[u8], namespace: u32) -> Result<UnixDatagram, NvmeOpenError> {
    let name = format!("pollux-nvme-{:08x}-{namespace}", base::crc32c::crc32c(key));
    let began = Instant::now();
    loop {
        match sys::claim_name(&name) {
            Ok(socket) => return Ok(socket),
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                return Err(NvmeOpenError::Away(format!("the system refuses a Unix socket as its lock: {error}")));
            }
            Err(_) if began.elapsed() >= LOCK_WAIT => return Err(NvmeOpenError::InUse),
            Err(_) => std::thread::sleep(LOCK_RETRY),
        }
    }
}

fn needs_reservation(options: &SpdkOptions) -> bool {
    options.access == Access::ReadWrite && options.transport.pci_address().is_none()
}

fn connect(spdk: Spdk, options: &SpdkOptions, run: Run) -> Result<Arc<NvmeController>, NvmeOpenError> {
    let target = ConnectOptions {
        transport: options.transport.controller(),
        namespace: options.transport.namespace(),
        host_nqn: &options.transport.host_nqn(),
        host_id: run.host_id(),
        keep_alive: options.keep_alive,
        timeout: if options.transport.pci_address().is_some() { PCIE_START_TIMEOUT } else { COMMAND_TIMEOUT },
    };
    let controller = NvmeController::connect(spdk, target).map_err(|error| match error {
        SpdkError::TimedOut => NvmeOpenError::Lost(error.to_string()),
        SpdkError::Failed(_) if options.transport.pci_address().is_none() => NvmeOpenError::Away(format!(
            "{error}; check that the target listens there, has this subsystem, and admits the host {}",
            target.host_nqn
        )),
        _ => NvmeOpenError::Away(error.to_string()),
    })?;
    ensure_usable(controller.identity(), options)?;
    Ok(Arc::new(controller))
}

fn ensure_usable(identity: &NvmeIdentity, options: &SpdkOptions) -> Result<(), NvmeOpenError> {
    let unusable =
        |reason| NvmeOpenError::Unusable { reason, next: Some(identity.next_namespace_id).filter(|id| *id > 0) };
    if !identity.is_conventional {
        Err(unusable("it is zoned, or has another special command set; choose a conventional namespace".to_owned()))
    } else if ![512, 4096].contains(&identity.sector_bytes) || identity.metadata_bytes > 0 {
        Err(unusable(format!(
            "its blocks have {} bytes and {} bytes of metadata, and Pollux needs 512 or 4096 bytes without metadata; \
             `nvme format` changes that, and erases the data. It needs the drive on the kernel's driver",
            identity.sector_bytes, identity.metadata_bytes
        )))
    } else if identity.queue_pairs < options.queues.into() {
        Err(NvmeOpenError::TooFewQueues { offered: identity.queue_pairs, wanted: options.queues })
    } else if needs_reservation(options) && !identity.reservations {
        Err(NvmeOpenError::NoReservations)
    } else {
        Ok(())
    }
}

/// Counts the request objects that SPDK needs for the largest transfer. SPDK splits it first at the namespace's
/// boundaries (NOIOB), and then by the controller's limit (MDTS). The transfer and each result of a split take one.
fn requests_per_transfer(identity: &NvmeIdentity) -> u32 {
    let bytes = TRANSFER_MAX * BLOCK_SIZE as u32;
    let pieces = bytes.checked_div(identity.boundary_bytes).map_or(0, |whole| whole + 2);
    1 + bytes.div_ceil(identity.transfer_bytes.max(identity.sector_bytes)) + 2 * pieces
}

/// SPDK registers memory for all controllers of the process, also for those that are opened later.
static REGISTERED: LazyLock<Arc<RegisteredRegions>> = LazyLock::new(Arc::default);

/// Registers memory for all drives. The memory stays registered when a drive fails or is closed.
#[derive(Debug)]
struct Memory {
    spdk: Spdk,
}

impl Dma for Memory {
    fn needs_hugepages(&self) -> bool {
        self.spdk.has_hugepages()
    }

    fn register(&self, addresses: Range<usize>) -> io::Result<()> {
        // SAFETY: the caller is a region of an arena. It is mapped, and unregisters itself before it is unmapped.
        unsafe { self.spdk.register_memory(addresses.clone()) }.map_err(io::Error::other)?;
        REGISTERED.register(addresses)
    }

    fn unregister(&self, addresses: Range<usize>) {
        REGISTERED.unregister(addresses.clone());
        self.spdk.unregister_memory(addresses);
    }
}
