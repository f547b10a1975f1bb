//! Opens the ports of a node, and gives each core its queues.

use crate::dpdk::device::{DpdkDevice, Driver};
use crate::dpdk::queue::{DpdkQueue, EXTERNAL_MIN, SharedDevice};
use crate::dpdk::watcher::{WatchedPort, start_watched};
use crate::interface::{Port, PortFacts, PortOptions};
use crate::owners::{Owners, address_bits, mix};
use crate::steering::Steering;
use crate::tap::{TAP_FRAME_MAX, TAP_OFFLOADS, TapQueue, attach_queues};
use arena::Dma;
use base::DmaAddresses;
use dpdk_sys::{CardMemory, Eal, EalError, IdleQueue, MemoryPlan};
use packet::{Mac, Offloads};
use std::fs::File;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use tracing::field::display;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the network device {device} cannot be used: {reason}")]
pub struct PortError {
    device: String,
    reason: String,
}

impl PortError {
    fn new(device: &str, reason: impl ToString) -> PortError {
        PortError { device: device.to_owned(), reason: reason.to_string() }
    }
}

/// The ports of a node, before the cores have taken their queues.
#[derive(Debug)]
pub struct OpenPorts {
    /// For each core, a seed of each port.
    seeds: Vec<Vec<PortSeed>>,
    /// None if no port can send from registered memory.
    memory: Option<Arc<CardMemory>>,
}

impl OpenPorts {
    /// Opens each port with one queue pair for each core. Call this before threads are pinned or SPDK starts.
    /// `drive` is the PCI address of the NVMe controller that SPDK will use: DPDK learns of all devices at once.
    /// Each port on DPDK gets a thread, which the caller moves off the data cores.
    pub fn open(
        ports: &[PortOptions],
        cores: usize,
        drive: Option<&str>,
        addresses: DmaAddresses,
    ) -> Result<OpenPorts, PortError> {
        let is_card = |options: &&PortOptions| matches!(Kind::of(&options.device), Kind::Dpdk(Driver::Pci(_)));
        let pci: Vec<&str> = ports.iter().filter(is_card).map(|options| options.device.as_str()).chain(drive).collect();
        let open = |options: &PortOptions| {
            Opened::new(options, cores, || Eal::start(&pci, addresses))
                .map_err(|reason| PortError::new(&options.device, reason))
        };
        let opened = ports.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let cards: Vec<&DpdkDevice> = opened.iter().filter_map(Opened::dpdk).filter(|dpdk| dpdk.is_card).collect();
        let memory = CardMemory::new(memory_plan(&cards, drive.is_some(), addresses));
        let is_used = opened.iter().filter_map(Opened::dpdk).any(can_send_in_place);
        let mut seeds: Vec<Vec<PortSeed>> = (0..cores).map(|_| Vec::new()).collect();
        for (options, opened) in ports.iter().zip(opened) {
            let (queues, steering) = opened.into_queues(&options.device, &memory);
            for (index, queue) in queues.into_iter().enumerate() {
                let (device, steering) = (options.device.clone(), Arc::clone(&steering));
                seeds[index].push(PortSeed { device, queue, index, steering });
            }
        }
        Ok(OpenPorts { seeds, memory: is_used.then_some(memory) })
    }

    /// Returns the `Dma` that registers the log's memory with the drive and the cards. `drive` is the `Dma` of the
    /// log's device.
    pub fn dma(&self, drive: Option<Arc<dyn Dma>>) -> Option<Arc<dyn Dma>> {
        match &self.memory {
            Some(memory) => Some(memory.dma(drive)),
            None => drive,
        }
    }

    /// For each core, a seed of each port, in the order of the options.
    pub fn into_seeds(self) -> Vec<Vec<PortSeed>> {
        self.seeds
    }
}

/// One core's queue pair of a port, on its way to the thread of that core.
#[derive(Debug)]
pub struct PortSeed {
    device: String,
    queue: QueueSeed,
    index: usize,
    steering: Arc<Steering>,
}

#[derive(Debug)]
enum QueueSeed {
    Tap(File, PortFacts),
    Dpdk { queue: IdleQueue, shared: SharedDevice },
}

impl PortSeed {
    /// Call this on the thread of the core, after the thread is pinned.
    pub fn start(self) -> Result<Box<dyn Port>, PortError> {
        Ok(match self.queue {
            QueueSeed::Tap(file, facts) => self.steering.port(self.index, TapQueue::new(file, facts)),
            QueueSeed::Dpdk { queue, shared } => {
                let queue = queue.attach().map_err(|error| PortError::new(&self.device, error))?;
                self.steering.port(self.index, DpdkQueue::new(queue, shared, self.index == 0))
            }
        })
    }
}

enum Kind<'a> {
    Tap(&'a str),
    Dpdk(Driver<'a>),
}

impl Kind<'_> {
    fn of(device: &str) -> Kind<'_> {
        device.strip_prefix("tap:").map_or_else(|| Kind::Dpdk(Driver::of(device)), Kind::Tap)
    }
}

enum Opened {
    Tap(Vec<File>, PortFacts),
    Dpdk(WatchedPort),
}

impl Opened {
    /// An error says what to do.
    fn new(
        options: &PortOptions,
        queues: usize,
        eal: impl FnOnce() -> Result<Eal, EalError>,
    ) -> Result<Opened, String> {
        refuse_addresses_of_kernel(options)?;
        match Kind::of(&options.device) {
            Kind::Tap(interface) => {
                let [a, b, c, d, e, ..] = mix(options.addresses.first().copied().map_or(0, address_bits)).to_be_bytes();
                // The first byte means: a single interface, and no manufacturer has assigned the address.
                let facts = PortFacts { mac: Mac([2, a, b, c, d, e]), mtu: options.mtu, offloads: TAP_OFFLOADS };
                Ok(Opened::Tap(attach_queues(interface, queues)?, facts))
            }
            Kind::Dpdk(_) => {
                let eal = eal().map_err(|error| error.to_string())?;
                start_watched(eal, options.clone(), queues).map(Opened::Dpdk)
            }
        }
    }

    fn dpdk(&self) -> Option<&DpdkDevice> {
        match self {
            Opened::Tap(..) => None,
            Opened::Dpdk(port) => Some(&port.device),
        }
    }

    fn into_queues(self, device: &str, memory: &Arc<CardMemory>) -> (Vec<QueueSeed>, Arc<Steering>) {
        let (seeds, facts, frame_max, rss): (Vec<_>, _, _, _) = match self {
            Opened::Tap(files, facts) => {
                (files.into_iter().map(|file| QueueSeed::Tap(file, facts)).collect(), facts, TAP_FRAME_MAX, None)
            }
            Opened::Dpdk(WatchedPort { device, queues, owners, health }) => {
                let shared = SharedDevice { device, memory: Arc::clone(memory), health };
                let seeds = queues.into_iter().map(|queue| QueueSeed::Dpdk { queue, shared: shared.clone() });
                (seeds.collect(), device.facts, device.frame_max, owners)
            }
        };
        let (queues, Offloads { checksum, segmentation }) = (seeds.len(), facts.offloads);
        let mac = display(facts.mac);
        tracing::debug!(device, mac, queues, rss = rss.is_some(), checksum, segmentation, "the network device is open");
        (seeds, Steering::new(rss.unwrap_or(Owners::Hashed { queues }), queues, frame_max))
    }
}

/// The devices on vfio-pci share one address space in the IOMMU, and SPDK fills it if it has a drive. Physical
/// addresses need no mapping. A card that stays on its kernel driver has an address space of its own in any case.
fn memory_plan(cards: &[&DpdkDevice], has_drive: bool, addresses: DmaAddresses) -> MemoryPlan {
    let fills_iommu = addresses == DmaAddresses::Virtual && !has_drive;
    let mapped_for = cards.iter().filter(|card| fills_iommu || card.family.kernel_driver.is_some());
    MemoryPlan {
        addresses: (!cards.is_empty()).then_some(addresses),
        mapped_for: mapped_for.map(|card| card.device).collect(),
    }
}

/// Without segmentation offload, a piece is at most as long as the MTU allows.
fn can_send_in_place(dpdk: &DpdkDevice) -> bool {
    dpdk.limits.frame_buffers > 1 && (dpdk.facts.offloads.segmentation || usize::from(dpdk.facts.mtu) > EXTERNAL_MIN)
}

/// The kernel sees the frames of its interfaces too. It would answer those for an address of its own with a reset.
fn refuse_addresses_of_kernel(options: &PortOptions) -> Result<(), String> {
    let is_local = |address: &&IpAddr| {
        let setting = format!("/proc/sys/net/ipv{}/ip_nonlocal_bind", if address.is_ipv4() { 4 } else { 6 });
        let binds_only_local = std::fs::read(setting).is_ok_and(|value| value.starts_with(b"0"));
        // Without any IPv4 address, not even that of the loopback interface, Linux lets a socket bind to every address.
        let has_route = |socket: UdpSocket| socket.connect((**address, 1)).is_ok();
        binds_only_local && UdpSocket::bind((**address, 0)).is_ok_and(has_route)
    };
    options.addresses.iter().find(is_local).map_or(Ok(()), |address| {
        Err(format!("the kernel has the address {address} too; remove it with `ip address del`, or choose another one"))
    })
}
